//! Finds the missing files that only older snapshots have.
//!
//! Many of them were deleted on purpose, and a backup cannot tell which. They are therefore restored only on request.

use super::files::{FilesRestored, RestoreFiles};
use super::{BucketRestore, BucketRestored, MAX_LISTED};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use stead_module::resources::Result;
use stead_view::ListQuery;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OlderSnapshots {
    /// Lists them. If the snapshot lacks the whole path, it is restored from the newest one that has it.
    List,
    /// Restores each from the newest snapshot that has it.
    Restore,
}

/// The missing files whose last backup is one older snapshot.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct OlderFiles {
    pub snapshot: u64,
    /// RFC 3339.
    pub created: String,
    pub missing: u64,
    /// The first 100 of those.
    pub keys: Vec<String>,
}

/// A pass over snapshots, newest first.
#[derive(Default)]
pub struct Search {
    /// The missing keys of the snapshots so far.
    seen: HashSet<String>,
    /// Set once a snapshot has had the path.
    pub report: Option<FilesRestored>,
}

impl BucketRestored {
    fn merge(&mut self, other: Self) {
        self.restored += other.restored;
        self.bytes += other.bytes;
        self.failed += other.failed;
        self.closed += other.closed;

        for (list, more) in [
            (&mut self.failed_keys, other.failed_keys),
            (&mut self.refusals, other.refusals),
            (&mut self.closed_keys, other.closed_keys),
            (&mut self.notes, other.notes),
        ] {
            list.extend(more);
            list.truncate(MAX_LISTED);
        }
    }
}

impl BucketRestore<'_> {
    /// Continues a search with this snapshot.
    pub async fn search(&self, snapshot: u64, request: &RestoreFiles, search: &mut Search) -> Result {
        let Some(mut keys) = self.missing_keys(request, &mut search.seen).await? else {
            return Ok(());
        };
        let Some(report) = &mut search.report else {
            search.report = Some(self.restore_files(snapshot, request, None).await?);
            return Ok(());
        };

        // A folder returns only with its files.
        if keys.iter().all(|key| key.ends_with('/')) {
            for key in &keys {
                search.seen.remove(key);
            }
            return Ok(());
        }
        if request.older == Some(OlderSnapshots::Restore) {
            let only = HashSet::from_iter(keys.iter().cloned());
            report.written.merge(self.restore_files(snapshot, request, Some(&only)).await?.written);
        }

        keys.retain(|key| !key.ends_with('/'));
        let missing = keys.len() as u64;
        keys.truncate(MAX_LISTED);
        report.missing += missing;
        report.older.push(OlderFiles { snapshot, created: self.created.to_string(), missing, keys });
        Ok(())
    }

    /// The keys of the path that the bucket lacks, and that were not seen before. `None` if the snapshot lacks the path.
    async fn missing_keys(
        &self,
        request: &RestoreFiles,
        seen: &mut HashSet<String>,
    ) -> Result<Option<Vec<String>>> {
        let saved = self.backup.context.views.names()?;
        let is_folder = request.is_folder();
        let max = if is_folder { 1000 } else { 1 };
        let mut query = ListQuery { prefix: request.path.clone(), max, ..ListQuery::default() };

        let mut missing: Option<Vec<String>> = None;
        loop {
            let page = saved.list(self.bucket, &query)?;
            let current = self.scope.host.context().views.names()?;
            for (key, _) in page.objects.into_iter().filter(|(key, _)| is_folder || *key == request.path) {
                let missing = missing.get_or_insert_default();
                if current.object(self.into, &key)?.is_none_or(|state| state.marker)
                    && seen.insert(key.clone())
                {
                    missing.push(key);
                }
            }

            query.after = page.next.filter(|_| is_folder);
            if query.after.is_none() {
                return Ok(missing);
            }
            tokio::task::yield_now().await;
        }
    }
}
