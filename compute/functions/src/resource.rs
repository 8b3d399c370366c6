//! Functions as resources. A file cannot declare their code.

use crate::state::{Deployed, FUNCTIONS};
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::api::ApiError;
use stead_module::resources::{Item, Kind, Resource, Restore, Result, Retained, Scope, Stage, View};

pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(
            Kind::new("fn", Stage::Consumer, FunctionKind)
                .actions("functions")
                .tables(&[("functions", Retained::Live)]),
        )
        .declare(Confirmation::destroys("fn rm", "This permanently deletes function {name}."))
        .sentences(
            "fn/{subject}",
            &[
                ("deployed", "deployed function {subject} ({code.size:size})"),
                ("delivered", "~passed the events up to position {cursor} to function {subject}"),
                ("scheduled", "~called function {subject} on its schedule"),
                ("deleted", "deleted function {subject}"),
            ],
        )
}

struct FunctionKind;

#[stead_module::async_trait]
impl Resource for FunctionKind {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        Ok(view.rows(&FUNCTIONS)?.into_iter().map(|(name, _)| Item::named(name)).collect())
    }

    fn first_at_or_below(&self, view: &View, name: &str) -> Result<Option<Item>> {
        view.first_at_or_below(&FUNCTIONS, name)
    }

    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        stead_workload::check_name(name).map_err(ApiError::invalid)?;
        let (old, mut transaction) = (backup.view(scope).row(&FUNCTIONS, &item.name)?, scope.transaction());
        backup.copy(scope, vec![old.code.cid]).await?;
        transaction.reuse(name, scope.view().tables()?.revision(name)?, [old.code.cid]);
        transaction.append(name, &Deployed { code: old.code, settings: old.settings })?;
        backup.stage(transaction).await
    }
}
