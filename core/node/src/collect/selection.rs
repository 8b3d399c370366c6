//! Selects the history that a period or a budget discards. Everything here blocks.
#![allow(clippy::result_large_err)] // the views' own error type

use std::collections::{BTreeMap, HashSet};
use stead_block::extents::{Extent, is_tree};
use stead_block::{BlockError, BlockStore};
use stead_event::{Cid, Position, Timestamp};
use stead_view::names::{Discard, PastState, live_roots, past_states};
use stead_view::{Names, ViewError};

/// The most states that are held in memory. Each further batch costs another scan of the bucket.
const BATCH_STATES: usize = 100_000;

/// Orders states by their end. The index in the scan separates those that one event ended.
type Rank = (Position, usize);

/// The oldest part of one bucket's history.
#[derive(Default)]
pub(super) struct Selection {
    event: Option<Discard>,
    total: Total,
}

impl Selection {
    /// The states that ended before the position `end`.
    fn until(names: &Names, bucket: u64, exempt: Position, end: Position) -> Result<Self, ViewError> {
        let mut total = Total::default();
        let mut through = None;
        for state in past_states(names, bucket, exempt)? {
            let state = state?;
            if state.ended < end {
                total = total.with(&state);
                through = through.max(Some(state.ended));
            }
        }
        let event = through.map(|through| Discard { bucket, exempt, through });
        Ok(Self { event, total })
    }

    /// The states up to the first one that ended at or after `cutoff`.
    pub fn before(names: &Names, bucket: u64, cutoff: Timestamp) -> Result<Self, ViewError> {
        let mut first_kept = Position::MAX;
        for state in past_states(names, bucket, 0)? {
            let state = state?;
            if state.ended_at >= cutoff {
                first_kept = first_kept.min(state.ended);
            }
        }
        Self::until(names, bucket, 0, first_kept)
    }

    /// The oldest states that do not fit into `budget` bytes.
    pub fn beyond(
        names: &Names,
        store: &BlockStore,
        bucket: u64,
        exempt: Position,
        budget: u64,
    ) -> Result<Self, ViewError> {
        // The sum of the sizes is an estimate that reads no blocks.
        if Self::until(names, bucket, exempt, Position::MAX)?.total.bytes <= budget {
            return Ok(Self::default());
        }
        let mut meter = Meter { store, seen: HashSet::new() };
        let mut used = 0_u64;
        let mut below = (Position::MAX, 0);
        loop {
            let batch = newest_states(names, bucket, exempt, below)?;
            // A rename or a change of attributes leaves a state whose content is still in use.
            let mut unshared: HashSet<Cid> = batch.values().filter_map(|state| state.root).collect();
            for root in live_roots(names, bucket)? {
                unshared.remove(&root?);
            }
            for (rank, state) in batch.iter().rev() {
                below = *rank;
                let Some(root) = state.root.filter(|root| unshared.contains(root)) else {
                    continue;
                };
                if is_tree(&root)
                    && let Some((current, size)) = state.successor(names)?
                {
                    meter.add_file(current, size);
                }
                used = used.saturating_add(meter.add_file(root, state.size));
                if used > budget {
                    return Self::until(names, bucket, exempt, state.ended + 1);
                }
            }
            if batch.len() < BATCH_STATES {
                return Ok(Self::default());
            }
        }
    }

    pub fn total(&self) -> Total {
        self.total
    }

    /// The event that discards the selection, unless it is empty.
    pub fn event(&self) -> Option<Discard> {
        self.event
    }
}

/// One batch of the newest states below a rank.
fn newest_states(
    names: &Names,
    bucket: u64,
    exempt: Position,
    below: Rank,
) -> Result<BTreeMap<Rank, PastState>, ViewError> {
    let mut batch = BTreeMap::new();
    for (index, state) in past_states(names, bucket, exempt)?.enumerate() {
        let state = state?;
        let rank = (state.ended, index);
        if rank < below {
            batch.insert(rank, state);
        }
        if batch.len() > BATCH_STATES {
            batch.pop_first();
        }
    }
    Ok(batch)
}

/// The number and size of past objects.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Total {
    pub objects: u64,
    pub bytes: u64,
}

impl Total {
    pub fn with(self, state: &PastState) -> Self {
        Self {
            objects: self.objects + u64::from(state.root.is_some()),
            bytes: self.bytes.saturating_add(state.size),
        }
    }
}

/// Counts shared content once, so that a small write to a large file uses little of the budget.
struct Meter<'a> {
    store: &'a BlockStore,
    seen: HashSet<Cid>,
}

impl Meter<'_> {
    /// Returns the bytes that no earlier file had.
    fn add_file(&mut self, root: Cid, size: u64) -> u64 {
        if !is_tree(&root) {
            return if self.seen.insert(root) { size } else { 0 };
        }
        self.add_tree(root, size).unwrap_or_else(|error| {
            // A guess could discard history that fits.
            tracing::warn!(%error, "cannot measure a file for the history budget");
            0
        })
    }

    fn add_tree(&mut self, root: Cid, size: u64) -> Result<u64, BlockError> {
        let mut pending = vec![Extent::tree(&root, size)?];
        let mut bytes = 0;
        while let Some(extent) = pending.pop() {
            if let Some(slice) = extent.slice()
                && self.seen.insert(slice.cid())
            {
                bytes += u64::from(slice.size);
            } else if let Some(node) = extent.node()
                && self.seen.insert(node)
            {
                let block = self.store.read(&node)?;
                bytes += block.len() as u64;
                pending.extend(extent.children(&block)?);
            }
        }
        Ok(bytes)
    }
}
