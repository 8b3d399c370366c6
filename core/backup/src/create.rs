//! Creates a snapshot of a running cluster.
//!
//! A backup protects only module data, so garbage collection may delete other blocks before it copies them. The backup then
//! repeats at a newer position, which no longer refers to that block, and copies only the difference. A block that is
//! referenced and unreadable in two consecutive passes is reported as missing.

use crate::log::PAGE_LINES;
use crate::snapshot::LogPage;
use crate::walk::{Copier, probe, read, verified, walk};
use crate::{BackupError, Missing, Progress, Repository, Result, Root, Snapshot, Totals};
use bytes::Bytes;
use std::collections::BTreeMap;
use stead_event::event::line_cid;
use stead_event::{ChainHead, Cid, Position, Tenant, Timestamp};
use stead_log::archive::Record;
use stead_log::purge::Purge;

const MAX_PASSES: usize = 10;

/// The cluster to back up.
pub trait Source {
    /// Captures a state that includes every acknowledged write, and returns the head of each log in it.
    fn begin(&mut self) -> Result<BTreeMap<Tenant, ChainHead>>;

    /// The next root of the captured state; `None` after the last one.
    fn next_root(&mut self) -> Result<Option<Root>>;

    /// Up to `limit` log lines, without line feeds; none beyond the end of the log.
    fn lines(&mut self, tenant: &Tenant, from: Position, limit: usize) -> Result<Vec<Bytes>>;

    /// The blocks, in order; `None` for one that no node can provide.
    fn blocks(&mut self, cids: &[Cid]) -> Result<Vec<Option<Bytes>>>;

    /// Key files that grow with the log, and so must be read after [`Self::begin`].
    fn growing_files(&mut self) -> Result<BTreeMap<String, String>> {
        Ok(BTreeMap::new())
    }
}

/// The result of a backup.
pub struct Created {
    /// The new snapshot.
    pub snapshot: Snapshot,
    /// Content that was not in the backup before.
    pub copied: Totals,
    /// Content that the cluster could not read. The snapshot holds everything else.
    pub missing: Missing,
}

/// Whether the cluster's system log continues from `head`, and then purges the tenant or archives a position of its log.
fn is_removed_after(
    source: &mut dyn Source,
    tenant: &Tenant,
    position: Position,
    mut head: ChainHead,
) -> Result<bool> {
    let system = Tenant::system();
    if *tenant == system {
        return Ok(false);
    }
    loop {
        let lines = source.lines(&system, head.seq + 1, PAGE_LINES as usize)?;
        if lines.is_empty() {
            return Ok(false);
        }
        for line in lines {
            // A broken chain belongs to another cluster, which the caller reports.
            let Ok(event) = head.follow(&line) else {
                return Ok(false);
            };
            let archived = Record::decode(&event.body).map_or(0, |record| record.span(tenant).archived.seq);
            if archived >= position
                || Purge::decode(&system, &event.body).is_some_and(|purge| purge.tenant == *tenant)
            {
                return Ok(true);
            }
        }
    }
}

impl Repository {
    /// Adds a snapshot of `source`, together with key and settings `files`.
    pub fn create(
        &self,
        source: &mut dyn Source,
        files: BTreeMap<String, String>,
        now: Timestamp,
        progress: Progress,
    ) -> Result<Created> {
        let numbers = self.numbers()?;
        let readable = |number: &u64| match self.snapshot(*number) {
            // Without the last manifest, a diverged cluster would go unnoticed.
            Err(BackupError::Storage(error)) if error.is_unavailable() => Some(Err(error)),
            Err(error) => {
                tracing::warn!(snapshot = *number, %error, "cannot read a snapshot; trying an earlier one as the base");
                None
            }
            Ok(snapshot) => Some(Ok(snapshot)),
        };
        let previous = numbers.iter().rev().find_map(readable).transpose()?;
        let mut snapshot = Snapshot {
            created: now,
            files,
            number: numbers.last().map_or(0, |last| *last).max(self.catalog.last_used()) + 1,
            ..previous.unwrap_or_default()
        };
        if self.catalog.accepts_other_log() {
            snapshot.logs.clear();
            snapshot.checkpoint = None;
        }
        let recheck = self.catalog.needs_recheck();
        let mut copier = Copier {
            target: &self.store,
            lookup: if recheck { read } else { probe },
            copied: Totals::default(),
            progress,
            pending: Vec::new(),
        };
        let mut missing = Missing::default();
        for _ in 0..MAX_PASSES {
            self.check_same_cluster(source, &snapshot)?;
            let before = std::mem::replace(&mut missing, self.pass(source, &mut snapshot, &mut copier)?);
            if missing.blocks.is_subset(&before.blocks) {
                break;
            }
            copier.lookup = probe;
        }
        snapshot.complete = missing.blocks.is_empty();
        self.commit(&snapshot)?;
        if recheck {
            self.catalog.set_recheck(false);
        }
        Ok(Created { snapshot, copied: copier.copied, missing })
    }

    /// Keeps a new or rolled-back cluster from superseding good snapshots.
    fn check_same_cluster(&self, source: &mut dyn Source, previous: &Snapshot) -> Result<()> {
        for (tenant, _) in previous.positions().filter(|(_, position)| *position > 0) {
            let end = previous.head(tenant);
            let found =
                source.lines(tenant, end.seq, 1).map(|lines| lines.first().map(|line| line_cid(line)));
            let is_same = found.as_ref().is_ok_and(|found| *found == end.cid);
            if is_same || is_removed_after(source, tenant, end.seq, previous.head(&Tenant::system()))? {
                continue;
            }
            found?;
            return Err(BackupError::Refused(format!(
                "{} holds the backup of another cluster, or of a state that this cluster never reached: \
                 the log of {tenant} differs at position {}",
                self.name, end.seq
            )));
        }
        Ok(())
    }

    /// Captures the cluster's state, and copies its logs. It starts again if captured lines are removed meanwhile.
    fn capture(&self, source: &mut dyn Source, snapshot: &mut Snapshot, copier: &Copier) -> Result<()> {
        loop {
            let heads = source.begin()?;
            self.store_state(source, snapshot)?;
            if self.copy_logs(source, &heads, snapshot, copier)? {
                return Ok(());
            }
        }
    }

    /// Returns false if the cluster has purged or archived lines that were still to be copied.
    fn copy_logs(
        &self,
        source: &mut dyn Source,
        heads: &BTreeMap<Tenant, ChainHead>,
        snapshot: &mut Snapshot,
        copier: &Copier,
    ) -> Result<bool> {
        snapshot.logs.retain(|tenant, _| heads.contains_key(tenant));
        let stored = |cid: &Cid| matches!((copier.lookup)(&self.store, cid), Ok(Some(_)));
        let mut reusable = BTreeMap::new();
        for (tenant, pages) in &snapshot.logs {
            let is_reusable =
                |page: &&LogPage| page.end.seq.is_multiple_of(PAGE_LINES) && page.blocks.iter().all(stored);
            let count = pages.iter().take_while(is_reusable).count();
            reusable.insert(tenant.clone(), (snapshot.start(tenant), pages[..count].to_vec()));
        }
        snapshot.logs.clear();

        // The system log comes first, because its last checkpoint says where the others start.
        let system = Tenant::system();
        let mut logs = Vec::from_iter(heads);
        logs.sort_by_key(|(tenant, _)| **tenant != system);
        for (tenant, head) in logs {
            let start = snapshot.start(tenant);
            let pages = reusable.remove(tenant).filter(|(before, _)| *before == start);
            snapshot.logs.insert(tenant.clone(), pages.unwrap_or_default().1);
            if let Err(error) = self.copy_log(source, tenant, *head, snapshot) {
                let system = heads.get(&system).copied().unwrap_or_default();
                return match is_removed_after(source, tenant, start.seq + 1, system)? {
                    true => Ok(false),
                    false => Err(error),
                };
            }
        }
        Ok(true)
    }

    /// Stores the key files and the roots of the captured state.
    fn store_state(&self, source: &mut dyn Source, snapshot: &mut Snapshot) -> Result<()> {
        snapshot.files.extend(source.growing_files()?);
        let mut has_module_data = false;
        snapshot.roots = self.store_roots(|| {
            Ok(source.next_root()?.inspect(|root| has_module_data |= root.name.starts_with("module:")))
        })?;
        if has_module_data {
            self.catalog.require_module_support()?;
        }
        Ok(())
    }

    /// Advances `snapshot` to the current state of the cluster.
    fn pass(&self, source: &mut dyn Source, snapshot: &mut Snapshot, copier: &mut Copier) -> Result<Missing> {
        self.capture(source, snapshot, copier)?;
        let mut fetch = |wanted: &[Cid]| Ok(verified(wanted, source.blocks(wanted)?));
        let mut missing = Missing::default();
        snapshot.absent.clear();
        for page in &snapshot.roots {
            let roots = self.roots(page)?;
            let gaps = walk(&roots, |batch| copier.load(batch, &mut fetch))?;
            let expected = gaps.iter().filter(|(root, _)| root.partial);
            snapshot.absent.extend(expected.map(|(_, cid)| *cid));
            missing.add(gaps, &snapshot.absent);
        }
        copier.flush()?;
        Ok(missing)
    }
}
