//! Remembers the blocks that recent GC runs deleted. Peers run GC at other times, so repair would otherwise fetch
//! those blocks back with a new timestamp, and they would never be freed.
//!
//! The record is bounded and not persistent. A forgotten block returns once and is collected again. If a deleted
//! block is referenced again without being stored again, it is missing until the next run at most.

use super::{BlockStore, Marks};
use crate::key::Key;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use stead_event::Cid;

/// The number of remembered runs that deleted blocks.
const RUNS: usize = 8;
/// The number of remembered blocks, over all runs.
const BLOCKS: usize = 1 << 19;
/// The rounding margin: both nodes keep times in whole seconds.
const ROUNDED: u64 = 1;

#[derive(Default)]
pub(super) struct Collected(Mutex<VecDeque<Run>>);

struct Run {
    /// The blocks were unused since this Unix time, in seconds.
    unused_since: u64,
    /// Their digest prefixes.
    blocks: BTreeSet<u64>,
}

impl Collected {
    /// Starts recording a run.
    pub fn begin(&self, unused_since: u64) {
        let mut runs = self.0.lock();
        runs.retain(|run| !run.blocks.is_empty());
        if runs.len() >= RUNS {
            runs.pop_front();
        }
        runs.push_back(Run { unused_since, blocks: BTreeSet::new() });
    }

    /// Forgets the blocks that are reachable again.
    pub fn forget(&self, reached: &mut Marks) {
        for run in self.0.lock().iter_mut() {
            run.blocks.retain(|block| !reached.has_prefix(*block).unwrap_or(true));
        }
    }

    /// Records a deletion.
    pub fn note(&self, key: &Key) {
        let mut runs = self.0.lock();
        while runs.len() > 1 && runs.iter().map(|run| run.blocks.len()).sum::<usize>() >= BLOCKS {
            runs.pop_front();
        }
        if let Some(run) = runs.back_mut().filter(|run| run.blocks.len() < BLOCKS) {
            run.blocks.insert(key.prefix());
        }
    }
}

impl BlockStore {
    /// Whether GC deleted the block here, and a peer's copy of this `age` has not been used since. That peer has then
    /// only not run GC yet.
    pub fn has_collected(&self, cid: &Cid, age: Duration) -> bool {
        let Ok(key) = Key::of(cid) else { return false };
        let runs = self.0.collected.0.lock();
        // The last that deleted it: it may have been used in between.
        let run = runs.iter().rev().find(|run| run.blocks.contains(&key.prefix()));
        let unused = |run: &Run| self.now_seconds().saturating_sub(run.unused_since);
        run.is_some_and(|run| age.as_secs() > unused(run) + ROUNDED)
    }
}
