//! App repositories as resources. Applying a definition fetches the catalogue, whereas a restore copies it.

use super::fetch::Address;
use super::{REPOSITORIES, RepositoryFetched, SEAL, check_name, subject};
use crate::Scheduler;
use stead_module::Manifest;
use stead_module::resources::{
    Change, Item, Kind, Plan, Resource, Restore, Result, Retained, Scope, Stage, Value, View, decode, json,
};

pub(crate) fn declare(manifest: Manifest) -> Manifest {
    // A repository comes last, so that an unreachable server does not hold up the rest of an `apply`.
    let kind = Kind::new("app-repo", Stage::Consumer, Repositories)
        .tables(&[("app-repositories", Retained::Live)])
        .secrets(&["query"]);
    manifest.resource(kind).sentences(
        "{subject}",
        &[
            ("repository-fetched", "fetched app repository {name} from {repository.url}"),
            ("repository-removed", "removed app repository {name}"),
        ],
    )
}

struct Repositories;

#[stead_module::async_trait]
impl Resource for Repositories {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let mut items = Vec::new();
        for (name, repository) in view.rows(&REPOSITORIES)? {
            let query = repository.query.map(|sealed| view.unseal(SEAL, &sealed)).transpose()?;
            items.push(Item::defined(name, Address { url: repository.url, query }));
        }
        Ok(items)
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        let given: Address = decode(&definition)?;
        Ok(json!(Address::parse(&given.full_url())?))
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        Ok(check_name(&scope.view().tables()?, &change.name)?)
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        // The earlier changes of the same file count towards the limit.
        check_name(&scope.view().tables()?, &change.name)?;

        let address: Address = change.wanted()?;
        let revision = scope.view().tables()?.revision(&subject(&change.name))?;
        let scheduler = scope.host.require::<Scheduler>()?;
        scheduler.fetch_repository(&scope.caller, &change.name, &address, revision).await?;
        Ok(())
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        check_name(&scope.view().tables()?, name)?;

        let mut repository = backup.view(scope).row(&REPOSITORIES, &item.name)?;
        let blocks = [repository.index.cid, repository.entries.cid];
        backup.copy(scope, blocks.to_vec()).await?;

        // The backup may come from a cluster with another key.
        if let Some(sealed) = &mut repository.query {
            let context = scope.host.context();
            let query = backup.view(scope).unseal(SEAL, sealed)?;
            *sealed = context.secrets.seal(SEAL, &query, &context.rng);
        }

        let revision = scope.view().tables()?.revision(&subject(name))?;
        let mut transaction = scope.transaction();
        transaction.reuse(&subject(name), revision, blocks);
        transaction.append(&subject(name), &RepositoryFetched { name: name.to_owned(), repository })?;
        backup.stage(transaction).await
    }
}
