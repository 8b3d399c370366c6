//! What collections deleted here lately. Other nodes collect at other times: what they still have of it would be fetched
//! back, be young again, and never go.
//!
//! Owns: that memory, which is bounded and does not outlast a stop. What is forgotten comes back once and is collected anew.
//! Promises: a block that something names again, though nobody stored it again, is missed until the next collection at most.

use super::{BlockStore, Marks};
use crate::key::Key;
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use stead_event::Cid;

/// Collections that are remembered, of those that deleted something.
const RUNS: usize = 8;
/// Blocks that are remembered, of all of them.
const BLOCKS: usize = 1 << 19;
/// Times are kept in whole seconds, at both ends.
const ROUNDED: u64 = 1;

#[derive(Default)]
pub(super) struct Collected(Mutex<VecDeque<Run>>);

struct Run {
    /// Since when nobody had used the blocks, in seconds since 1970.
    unused_since: u64,
    /// The first bytes of their digests.
    blocks: BTreeSet<u64>,
}

impl Collected {
    /// A collection begins.
    pub fn begin(&self, unused_since: u64) {
        let mut runs = self.0.lock();
        runs.retain(|run| !run.blocks.is_empty());
        if runs.len() >= RUNS {
            runs.pop_front();
        }
        runs.push_back(Run {
            unused_since,
            blocks: BTreeSet::new(),
        });
    }

    /// These are reached, by the first bytes of their digests: something names them that was there all the time elsewhere.
    pub fn forget(&self, reached: &mut Marks) {
        for run in self.0.lock().iter_mut() {
            run.blocks
                .retain(|block| !reached.has_prefix(*block).unwrap_or(true));
        }
    }

    /// It deletes a block.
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
    /// Whether a collection deleted the block here, and another node, where it is so old, has not had it used since either:
    /// that one only has not collected yet.
    pub fn has_collected(&self, cid: &Cid, age: Duration) -> bool {
        let Ok(key) = Key::of(cid) else { return false };
        let runs = self.0.collected.0.lock();
        // The last that deleted it: it may have been used in between.
        let run = runs.iter().rev().find(|run| run.blocks.contains(&key.prefix()));
        let unused = |run: &Run| self.now_seconds().saturating_sub(run.unused_since);
        run.is_some_and(|run| age.as_secs() > unused(run) + ROUNDED)
    }
}
