//! Removes old snapshots and frees the blocks that only they use.

use crate::{BackupError, Repository, Result, Verification};
use serde::Serialize;
use std::collections::HashSet;
use std::io;
use std::time::Duration;
use stead_block::{BlockError, CollectOptions};
use stead_cron::Retention;

/// The result of pruning.
#[derive(Debug, Serialize)]
pub struct Pruned {
    /// Numbers of the removed snapshots.
    pub removed: Vec<u64>,
    /// Disk space returned.
    pub freed_bytes: u64,
}

impl Repository {
    /// Removes the snapshots that `retention` does not keep, and rewrites the packs with more than `compact_percent` of
    /// garbage. An incomplete snapshot never takes the place of a complete one. A snapshot with a damaged manifest cannot be
    /// restored, and is removed once a later one is complete.
    pub fn retain(&self, mut retention: Retention, compact_percent: u8) -> Result<Pruned> {
        // After a failed verification, the index alone cannot show that a snapshot is complete.
        let mut verification = self.catalog.needs_recheck().then(|| Verification::new(self, &|_| {}));
        let mut removed = self.numbers()?;
        let (mut log_blocks, mut pages, mut absent) = (HashSet::new(), HashSet::new(), HashSet::new());
        let mut thinned = Vec::new();
        let mut has_complete = false;
        while !retention.is_satisfied()
            && let Some(number) = removed.pop()
        {
            // The second read keeps a garbled transfer from removing an intact snapshot.
            let snapshot = match self.snapshot(number).or_else(|_| self.snapshot(number)) {
                Err(BackupError::Damaged(why)) if has_complete => {
                    tracing::warn!(number, why, "removing a damaged snapshot");
                    thinned.push(number);
                    continue;
                }
                result => result?,
            };
            if !retention.wants(snapshot.created) {
                thinned.push(number);
                continue;
            }
            let missing = match &mut verification {
                Some(verification) => verification.check(&snapshot)?,
                None => self.find_missing(&snapshot)?,
            };
            if missing.blocks.is_empty() {
                retention.keep(snapshot.created);
                has_complete = true;
            }
            log_blocks.extend(snapshot.log_blocks().copied());
            pages.extend(snapshot.roots);
            absent.extend(missing.blocks.into_iter().chain(snapshot.absent));
        }
        removed.extend(thinned.into_iter().rev());
        removed.iter().try_for_each(|number| self.catalog.remove(*number))?;
        let content = pages.iter().flat_map(|page| match self.roots(page) {
            Ok(roots) => roots.into_iter().map(|root| Ok(root.cid)).collect(),
            Err(error) => vec![Err(BlockError::io("reading a snapshot", io::Error::other(error)))],
        });
        let live = log_blocks.iter().chain(&pages).copied().map(Ok).chain(content);
        let options =
            CollectOptions { grace: Duration::ZERO, absent, compact_percent, ..CollectOptions::default() };
        let report = self.store.collect(|| live, options)?;
        if report.unreadable > 0 {
            return Err(BackupError::damaged("a remaining snapshot is damaged, so no space was freed"));
        }
        self.store.close()?;
        Ok(Pruned { removed, freed_bytes: report.freed_bytes })
    }
}
