//! Models as resources. A file cannot declare them.

use crate::service::Models;
use crate::state::{Added, MODELS, Source};
use std::sync::Arc;
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::resources::{
    Item, Kind, Resource, Restore, Result, Retained, Scope, Stage, View, name_taken, trash,
};

pub const KIND: &str = "model";

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new(KIND, Stage::Data, ModelKind).reversible().tables(&[("models", Retained::Live)]))
        .declare(Confirmation::trashes("model delete", KIND))
        .sentences(
            "model/{subject}",
            &[
                ("added?source.file", "added model {subject} ({source.file.blob.size:size})"),
                ("added", "added model {subject} at {source.external.url}"),
                ("changed", "changed the settings of model {subject}"),
                ("deleted", "deleted model {subject}"),
            ],
        )
}

struct ModelKind;

fn service(scope: &Scope) -> Result<Arc<Models>> {
    Ok(scope.host.require()?)
}

/// The revision of a name that no model has.
fn free_name(scope: &Scope, name: &str) -> Result<u64> {
    let models = service(scope)?;
    match models.lookup(name)? {
        (Some(_), _) => Err(name_taken(KIND, name)),
        (None, _) => Ok(models.slot(name, false)?.revision),
    }
}

#[stead_module::async_trait]
impl Resource for ModelKind {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let items = view.rows(&MODELS)?.into_iter().map(|(name, model)| {
            let mut item = Item::named(name);
            item.bytes = model.size_bytes();
            item
        });
        Ok(items.collect())
    }

    fn first_at_or_below(&self, view: &View, name: &str) -> Result<Option<Item>> {
        view.first_at_or_below(&MODELS, name)
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        service(scope)?.delete(&scope.caller, name).await
    }

    async fn check_untrash(&self, scope: &Scope, _: &trash::Entry, name: &str) -> Result {
        free_name(scope, name).map(drop)
    }

    async fn untrash(&self, scope: &Scope, entry: &trash::Entry, name: &str) -> Result {
        while !trash::restore(scope, entry, name, (name, free_name(scope, name)?)).await? {}
        Ok(())
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let (old, revision) = (backup.view(scope).row(&MODELS, &item.name)?, free_name(scope, name)?);
        let blocks = Vec::from_iter(old.file().map(|file| file.blob.cid));
        backup.copy(scope, blocks.clone()).await?;
        if let Source::External(server) = &old.source
            && let Err(failure) = service(scope)?.check_external(server)
        {
            backup.note(format!("model/{name} cannot be used yet: {}", failure.message));
        }
        let (mut transaction, source, settings) = (scope.transaction(), old.source, old.settings);
        transaction.reuse(name, revision, blocks);
        transaction.append(name, &Added { source, settings })?;
        backup.stage(transaction).await
    }
}
