//! Restores one file or folder into its bucket. It never deletes a key. Outside the path, it only adds missing parents.

use super::older::{OlderFiles, OlderSnapshots};
use super::repair::Condition;
use super::{Batch, BucketRestore, BucketRestored, MAX_LISTED};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use stead_files::root_matches_backup;
use stead_files::{Files, Share};
use stead_log::Expect;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::resources::{Result, not_found};
use stead_objects::restore::{has_attributes, missing_parents};
use stead_view::{ListQuery, ObjectRecord};

#[derive(Serialize, Deserialize, JsonSchema)]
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
    /// The action for missing files that only older snapshots have. By default, those are not read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older: Option<OlderSnapshots>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct FilesRestored {
    /// Files that the bucket lacked, or could not read. It includes those of `older`.
    pub missing: u64,
    /// Files whose content or attributes differed from the snapshot.
    pub changed: u64,
    /// The first 100 of those.
    pub changed_keys: Vec<String>,
    pub unchanged: u64,
    /// The missing files that only older snapshots have, newest snapshot first.
    #[serde(default)]
    pub older: Vec<OlderFiles>,
    /// The files that were written, kept or damaged.
    #[serde(flatten)]
    pub written: BucketRestored,
}

impl RestoreFiles {
    pub fn is_folder(&self) -> bool {
        self.path.is_empty() || self.path.ends_with('/')
    }

    /// `subject` is the start of the message, which ends with the path.
    pub fn not_found(&self, subject: &str) -> ApiError {
        let next =
            if self.is_folder() { "check the path" } else { "end a folder with a slash, or check the path" };
        not_found(format!("{subject} {}/{:.200}", self.bucket, self.path)).next(next)
    }
}

impl FilesRestored {
    fn is_empty(&self) -> bool {
        self.missing + self.changed + self.unchanged == 0
    }

    fn add_changed(&mut self, key: &str, request: &RestoreFiles) {
        self.changed += 1;
        self.written.skipped += u64::from(!request.replace);
        if self.changed_keys.len() < MAX_LISTED {
            self.changed_keys.push(key.to_owned());
        }
    }
}

impl BucketRestore<'_> {
    /// With `only`, it skips all other keys.
    pub async fn restore_files(
        &self,
        snapshot: u64,
        request: &RestoreFiles,
        only: Option<&HashSet<String>>,
    ) -> Result<FilesRestored> {
        let (views, path) = (&self.scope.host.context().views, &request.path);
        if views.names()?.bucket(self.into)?.is_none() {
            return Err(not_found(format!("bucket {} does not exist", self.into))
                .next("restore the whole bucket, or create it first"));
        }
        let (names, is_folder) = (self.backup.context.views.names()?, request.is_folder());
        let (mut report, mut batch) = (FilesRestored::default(), self.batch()?);
        let last_existing = views.names()?.position()?;
        // A node that embeds Stead may lack the module.
        let files = self.scope.host.registry().service::<Files>();
        let share = files.map(|files| files.share(self.into, self.scope.caller.clone()));
        if let Some(share) = &share
            && path.is_empty()
            && only.is_none()
            && names.bucket(self.bucket)?.is_some()
        {
            self.restore_root(share, request, &mut report).await?;
        }
        let mut query = ListQuery {
            prefix: path.clone(),
            // A key sorts before all others that start with it.
            max: if is_folder { 1000 } else { 1 },
            ..ListQuery::default()
        };
        loop {
            let page = names.list(self.bucket, &query)?;
            for (key, record) in page.objects.into_iter().filter(|(key, _)| is_folder || key == path) {
                if only.is_some_and(|keys| !keys.contains(&key)) {
                    continue;
                }
                // The first match proves that the snapshot has the path.
                if report.is_empty() {
                    self.add_parents(request, &mut batch, &mut report).await?;
                }
                let current = views.names()?.object(self.into, &key)?;
                let expect = self.compare_and_repair(&key, &record, current, request, &mut report).await?;
                if let Some(expect) = expect.filter(|_| !request.dry_run) {
                    self.add_versions(&key, vec![record], expect, &mut batch, &mut report.written).await?;
                }
            }
            query.after = page.next.filter(|_| is_folder);
            if query.after.is_none() {
                break;
            }
            tokio::task::yield_now().await;
        }
        if report.is_empty() {
            return Err(request.not_found(&format!("snapshot {snapshot} has no")));
        }
        self.commit(batch).await?;
        if let Some(share) = &share
            && report.written.restored > 1
        {
            let source = (&self.backup.context, self.bucket);
            share.restore_links_from(source, last_existing).await.map_err(Failure::from)?;
        }
        report.written.snapshot = snapshot;
        report.written.note_closed(self.into);
        Ok(report)
    }

    /// The root directory has no key, so the report calls it `/`.
    async fn restore_root(
        &self,
        share: &Share,
        request: &RestoreFiles,
        report: &mut FilesRestored,
    ) -> Result {
        let source = (&self.backup.context, self.bucket);
        if root_matches_backup(share, source).map_err(Failure::from)? {
            return Ok(());
        }
        report.add_changed("/", request);
        if request.replace && !request.dry_run {
            share.restore_root_from(source).await.map_err(Failure::from)?;
            match root_matches_backup(share, source).map_err(Failure::from)? {
                true => report.written.restored += 1,
                false => report.written.notes.push(format!(
                    "kept the root folder's narrower permissions; `stead reopen {}/` restores the saved ones",
                    self.into
                )),
            }
        }
        Ok(())
    }

    /// Adds the missing folders above the path. They precede its files in the log, so no file appears unprotected.
    async fn add_parents(
        &self,
        request: &RestoreFiles,
        batch: &mut Batch,
        report: &mut FilesRestored,
    ) -> Result {
        for folder in missing_parents(self.scope.host.context(), self.into, &request.path)? {
            let saved = self.backup.context.views.names()?.object(self.bucket, &folder)?;
            let Some(saved) = saved.filter(has_attributes) else {
                continue;
            };
            report.missing += 1;
            if !request.dry_run {
                self.add_versions(&folder, vec![saved], Expect::Absent, batch, &mut report.written).await?;
            }
        }
        Ok(())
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
        let is_same = self.is_unchanged(key, saved, &current)?;
        if is_same || !request.replace {
            let condition = self.repair(&current, saved, request.dry_run).await?;
            // Equal content that was encrypted again has other blocks, so it can only be replaced.
            let needs_replacement = condition == Condition::NotInBackup;
            let stays = !(needs_replacement && request.replace);
            if stays && (needs_replacement || !request.dry_run) {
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
        report.add_changed(key, request);
        Ok(request.replace.then_some(Expect::Event(current.event)))
    }
}
