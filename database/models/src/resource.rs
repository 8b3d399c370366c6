//! The state that a restored database needs outside its file: its attachments and its retention job.

use crate::Models;
use crate::attachments::{Catalog, PAGE};
use crate::state::{CONTENTS, ContentStored, RETENTION, retention_subject};
use stead_cli::Confirmation;
use stead_module::Manifest;
use stead_module::resources::trash;
use stead_module::resources::{Item, Kind, Resource, Restore, Result, Scope, Stage, View};

#[rustfmt::skip]
pub fn declare(manifest: Manifest) -> Manifest {
    manifest
        .resource(Kind::new("db.models", Stage::Data, ModelState).for_tenants())
        .declare(Confirmation::destroys("series retention --free_now",
            "This permanently deletes the points and rollups that the policy does not keep, without waiting for the trash period."))
        .declare(Confirmation::destroys("series retention --keep",
            "This permanently deletes the points that are older than {keep}. A shorter policy waits for the trash period."))
        .declare(Confirmation::destroys("series retention --keep_rollups",
            "This permanently deletes the rollups that are older than {keep_rollups}. A shorter policy waits for the trash period."))
        .declare(Confirmation::destroys("series retention --rollup",
            "This sets the width of rollups to {rollup}. Details that a rollup lacks are lost when the points expire."))
        .sentences("", &[
            ("content-stored", "stored attachment {subject} ({blob.size:size})"),
            ("content-marked?unused", "~found attachment {subject} unused"),
            ("content-marked", "~found attachment {subject} in use again"),
            ("content-released", "released the unused attachment {subject}"),
        ])
        .sentences("db/{subject:name}", &[
            ("retention-enabled", "~scheduled the expiry of time series in database {subject:name}"),
            ("retention-disabled", "~stopped the expiry of time series in database {subject:name}"),
        ])
}

/// Attachments per transaction.
const BATCH: usize = 200;

struct ModelState;

#[stead_module::async_trait]
impl Resource for ModelState {
    fn list(&self, _: &View) -> Result<Vec<Item>> {
        Ok(Vec::new())
    }

    /// The job drops a database without a policy at its next run.
    async fn untrash(&self, scope: &Scope, _: &trash::Entry, name: &str) -> Result {
        if scope.view().tables()?.has_kind("retention-enabled") {
            scope.host.require::<Models>()?.schedule_retention(name).await?;
        }
        Ok(())
    }

    /// Attachments are stored before the database is. If that then fails, the sweep releases them.
    async fn restore(&self, scope: &Scope, backup: &Restore, item: &Item, name: &str) -> Result {
        let (models, view) = (scope.host.require::<Models>()?, backup.view(scope));
        let (tables, mut signatures) = (view.tables()?, Vec::new());
        let mut after = tables.has_kind("content-stored").then(String::new);
        while let Some(previous) = after.take() {
            let page = models
                .databases
                .open_restored(&view, &item.name)?
                .call(Catalog::List { after: previous.clone() })
                .await?;
            after = page.get(PAGE - 1).map(|last| last.cid.clone()).filter(|last| *last > previous);
            let mut blobs = Vec::new();
            for entry in page {
                let is_signed =
                    entry.signature == Some(Models::signature_with(&view.context.secrets, &entry.cid));
                let Some(content) = tables.get(&CONTENTS, &entry.cid)?.filter(|_| is_signed) else {
                    continue;
                };
                let signature = models.signature(&entry.cid);
                if entry.signature.as_ref() != Some(&signature) {
                    signatures.push(Catalog::Add {
                        cid: entry.cid,
                        size: content.blob.size as i64,
                        signature,
                    });
                }
                blobs.push(content.blob);
            }
            for batch in blobs.chunks(BATCH) {
                let (roots, mut transaction) =
                    (Vec::from_iter(batch.iter().map(|blob| blob.cid)), scope.transaction());
                backup.copy(scope, roots.clone()).await?;
                transaction.link_pinned(roots);
                batch.iter().try_for_each(|&blob| {
                    transaction.append(&blob.cid.to_string(), &ContentStored { blob })
                })?;
                transaction.commit().await?;
            }
        }
        let (has_policy, name) =
            (tables.get(&RETENTION, retention_subject(&item.name))?.is_some(), name.to_owned());
        backup.after_commit(Box::pin(async move {
            let mut session = models.connect(&models.system, &name, None).await?;
            for signature in signatures {
                session.call(signature).await?;
            }
            if has_policy {
                models.schedule_retention(&name).await?;
            }
            Ok(())
        }));
        Ok(())
    }
}
