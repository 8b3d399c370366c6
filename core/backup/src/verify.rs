//! Reads snapshots back and checks them against their hashes.

use crate::walk::{is_leaf, probe, read_all, walk};
use crate::{BackupError, Missing, Progress, Repository, Result, Snapshot, Totals};
use bytes::Bytes;
use std::collections::HashSet;
use stead_event::{Cid, cids};

/// Checks snapshots one by one, reading the blocks that they share only once.
pub struct Verification<'a> {
    repository: &'a Repository,
    progress: Progress<'a>,
    /// Pages of the log and of roots that were intact.
    pages: HashSet<Cid>,
    /// Digest prefixes of intact leaves.
    leaves: HashSet<[u8; 16]>,
    /// Content read so far.
    pub checked: Totals,
}

impl<'a> Verification<'a> {
    /// Starts with nothing checked.
    pub fn new(repository: &'a Repository, progress: Progress<'a>) -> Self {
        Self {
            repository,
            progress,
            pages: HashSet::new(),
            leaves: HashSet::new(),
            checked: Totals::default(),
        }
    }

    /// Returns the content that a restore would lack. [`BackupError::Damaged`] means that it would fail altogether.
    pub fn check(&mut self, snapshot: &Snapshot) -> Result<Missing> {
        let result = self.check_log(snapshot).and_then(|()| self.check_content(snapshot));
        let offline = matches!(&result, Err(BackupError::Storage(error)) if error.is_unavailable());
        if !offline && !result.as_ref().is_ok_and(|missing| missing.blocks.is_empty()) {
            self.repository.catalog.set_recheck(true);
        }
        result
    }

    fn check_log(&mut self, snapshot: &Snapshot) -> Result<()> {
        for (tenant, pages) in &snapshot.logs {
            let mut head = snapshot.start(tenant);
            for page in pages {
                if !page.blocks.iter().all(|cid| self.pages.contains(cid)) {
                    self.repository.replay(head, page, |_| Ok(()))?;
                    self.pages.extend(&page.blocks);
                }
                head = page.end;
            }
        }
        Ok(())
    }

    fn check_content(&mut self, snapshot: &Snapshot) -> Result<Missing> {
        if let Some(root) = snapshot.required_checkpoint()
            && !self.repository.read_tree(root, |_| Ok(()))?
        {
            return Err(BackupError::damaged("the state checkpoint is missing or damaged"));
        }
        let mut missing = Missing::default();
        for page in &snapshot.roots {
            if self.pages.contains(page) {
                continue;
            }
            let roots = self.repository.roots(page)?;
            let gaps = walk(&roots, |batch| self.load(batch))?;
            if gaps.is_empty() {
                self.pages.insert(*page);
            }
            missing.add(gaps, &snapshot.absent);
        }
        Ok(missing)
    }

    /// Leaves that were already checked are not read again.
    fn load(&mut self, batch: &[Cid]) -> Result<Vec<Option<Bytes>>> {
        let leaf = |cid: &Cid| cids::digest(cid).filter(|_| is_leaf(cid))?.first_chunk().copied();
        let mut loaded = vec![Some(Bytes::new()); batch.len()];
        let unchecked = batch.iter().zip(&mut loaded);
        let unchecked =
            unchecked.filter(|(cid, _)| !leaf(cid).is_some_and(|leaf| self.leaves.contains(&leaf)));
        let (wanted, slots): (Vec<Cid>, Vec<_>) = unchecked.unzip();
        let blocks = read_all(&self.repository.store, &wanted)?;
        for ((cid, slot), bytes) in wanted.iter().zip(slots).zip(blocks) {
            // A batch can name a leaf twice.
            if let Some(bytes) = &bytes
                && leaf(cid).is_none_or(|leaf| self.leaves.insert(leaf))
            {
                self.checked.add(bytes);
                (self.progress)(self.checked);
            }
            *slot = bytes;
        }
        Ok(loaded)
    }
}

impl Repository {
    /// Looks up every block of a snapshot in the index. It is quick, but does not detect corrupt leaves.
    pub fn find_missing(&self, snapshot: &Snapshot) -> Result<Missing> {
        self.look_up(snapshot, |_| {})
    }

    /// Like [`Self::find_missing`], and calls `visit` with each block of content, possibly more than once.
    pub(crate) fn look_up(&self, snapshot: &Snapshot, mut visit: impl FnMut(&Cid)) -> Result<Missing> {
        for cid in snapshot.log_blocks() {
            probe(&self.store, cid)?.ok_or_else(|| BackupError::damaged("part of the log is missing"))?;
        }

        let mut missing = Missing::default();
        for page in &snapshot.roots {
            let load = |batch: &[Cid]| {
                batch.iter().for_each(&mut visit);
                batch.iter().map(|cid| probe(&self.store, cid)).collect()
            };
            missing.add(walk(&self.roots(page)?, load)?, &snapshot.absent);
        }
        Ok(missing)
    }
}
