//! Restores one file or folder into its bucket. It never deletes a key, and changes none outside the path.

use super::repair::Condition;
use super::{BucketRestore, BucketRestored, MAX_LISTED};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_log::Expect;
use stead_module::resources::{Result, not_found};
use stead_view::{ListQuery, ObjectRecord};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreFiles {
    pub bucket: String,
    /// A key, or a folder with its trailing slash. An empty path is the whole bucket.
    pub path: String,
    /// Also replaces the files that differ from the snapshot. By default, only missing files are restored.
    #[serde(default)]
    pub replace: bool,
    /// Only counts the files.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Default, Serialize, JsonSchema)]
pub struct FilesRestored {
    /// Files of the snapshot that the bucket lacked, or could not read.
    missing: u64,
    /// Files whose content differed from the snapshot.
    changed: u64,
    /// The first 100 of those.
    changed_keys: Vec<String>,
    unchanged: u64,
    /// The files that were written, kept or damaged.
    #[serde(flatten)]
    written: BucketRestored,
}

/// Encrypting an object again changes its CID, but not its ETag.
fn has_same_content(a: &ObjectRecord, b: &ObjectRecord) -> bool {
    a.cid == b.cid || !a.etag.is_empty() && (a.size, &a.etag) == (b.size, &b.etag)
}

impl BucketRestore<'_> {
    pub async fn restore_files(&self, snapshot: u64, request: &RestoreFiles) -> Result<FilesRestored> {
        let (views, path) = (&self.scope.host.context().views, &request.path);
        if views.names()?.bucket(self.into)?.is_none() {
            return Err(not_found(format!("bucket {} does not exist", self.into))
                .next("restore the whole bucket, or create it first"));
        }
        let (names, is_folder) = (
            self.backup.context.views.names()?,
            path.is_empty() || path.ends_with('/'),
        );
        let (mut report, mut batch) = (FilesRestored::default(), self.batch());
        let mut query = ListQuery {
            prefix: path.clone(),
            // A key sorts before all others that start with it.
            max: if is_folder { 1000 } else { 1 },
            ..ListQuery::default()
        };
        loop {
            let page = names.list(self.bucket, &query)?;
            for (key, record) in page
                .objects
                .into_iter()
                .filter(|(key, _)| is_folder || key == path)
            {
                let current = views.names()?.object(self.into, &key)?;
                let expect = self
                    .compare_and_repair(&key, &record, current, request, &mut report)
                    .await?;
                if let Some(expect) = expect.filter(|_| !request.dry_run) {
                    self.add_versions(&key, vec![record], expect, &mut batch, &mut report.written)
                        .await?;
                }
            }
            query.after = page.next.filter(|_| is_folder);
            if query.after.is_none() {
                break;
            }
            tokio::task::yield_now().await;
        }
        if report.missing + report.changed + report.unchanged == 0 {
            return Err(
                not_found(format!("snapshot {snapshot} has no {}/{path:.200}", self.bucket))
                    .next("end a folder with a slash, or choose another snapshot"),
            );
        }
        self.commit(batch).await?;
        report.written.snapshot = snapshot;
        Ok(report)
    }

    /// Counts a file, and repairs it if it stays. If it must be written, returns the precondition that protects a
    /// concurrent change.
    async fn compare_and_repair(
        &self,
        key: &str,
        saved: &ObjectRecord,
        current: Option<ObjectRecord>,
        request: &RestoreFiles,
        report: &mut FilesRestored,
    ) -> Result<Option<Expect>> {
        let Some(current) = current.filter(|current| !current.marker) else {
            report.missing += 1;
            return Ok(Some(Expect::Absent));
        };
        let is_same = has_same_content(saved, &current);
        if is_same || !request.replace {
            let condition = self.repair(&current, saved, request.dry_run).await?;
            // Equal content that was encrypted again has other blocks, so it can only be replaced.
            let needs_replacement = condition == Condition::NotInBackup;
            let stays = !(needs_replacement && request.replace);
            if stays && !request.dry_run {
                report.written.add_repair(key, current.size, condition);
            }
            if is_same && !needs_replacement {
                match condition {
                    Condition::Readable => report.unchanged += 1,
                    _ => report.missing += 1,
                }
                return Ok(None);
            }
        }
        report.changed += 1;
        report.written.skipped += u64::from(!request.replace);
        if report.changed_keys.len() < MAX_LISTED {
            report.changed_keys.push(key.to_owned());
        }
        Ok(request.replace.then_some(Expect::Event(current.event)))
    }
}
