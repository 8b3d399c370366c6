//! Selects the history that a period or a budget discards. Everything here blocks.
#![allow(clippy::result_large_err)] // the views' own error type

use std::collections::HashSet;
use stead_block::extents::{Extent, is_tree};
use stead_block::{BlockError, BlockStore};
use stead_event::{Cid, Position, Timestamp};
use stead_view::names::internal::{Discard, PastState, live_roots, past_states};
use stead_view::{Names, ViewError};

/// A part of one bucket's history, oldest first.
pub(super) struct Selection {
    bucket: u64,
    exempt: Position,
    states: Vec<PastState>,
}

impl Selection {
    fn all(names: &Names, bucket: u64, exempt: Position) -> Result<Self, ViewError> {
        let mut states = past_states(names, bucket, exempt)?.collect::<Result<Vec<_>, _>>()?;
        states.sort_by_key(|state| state.ended);
        Ok(Self {
            bucket,
            exempt,
            states,
        })
    }

    /// The states up to the first one that ended at or after `cutoff`.
    pub fn before(names: &Names, bucket: u64, cutoff: Timestamp) -> Result<Self, ViewError> {
        let mut selection = Self::all(names, bucket, 0)?;
        if let Some(first_kept) = selection.states.iter().position(|state| state.ended_at >= cutoff) {
            selection.states.truncate(first_kept);
        }
        Ok(selection)
    }

    /// The oldest states that do not fit into `budget` bytes.
    pub fn beyond(
        names: &Names,
        store: &BlockStore,
        bucket: u64,
        exempt: Position,
        budget: u64,
    ) -> Result<Self, ViewError> {
        let mut selection = Self::all(names, bucket, exempt)?;
        // The sum of the sizes is an estimate that reads no blocks.
        if selection.total().bytes <= budget {
            selection.states.clear();
            return Ok(selection);
        }
        // A rename or a change of attributes leaves a state whose content is still in use.
        let mut unshared: HashSet<Cid> = selection.states.iter().filter_map(|state| state.root).collect();
        for root in live_roots(names, bucket)? {
            unshared.remove(&root?);
        }
        let mut meter = Meter {
            store,
            seen: HashSet::new(),
        };
        let mut used = 0_u64;
        while let Some(state) = selection.states.last() {
            if let Some(root) = state.root.filter(|root| unshared.contains(root)) {
                if is_tree(&root)
                    && let Some((current, size)) = state.successor(names)?
                {
                    meter.add_file(current, size);
                }
                used = used.saturating_add(meter.add_file(root, state.size));
            }
            if used > budget {
                break;
            }
            selection.states.pop();
        }
        Ok(selection)
    }

    pub fn total(&self) -> Total {
        self.states.iter().fold(Total::default(), Total::with)
    }

    /// The event that discards the selection, unless it is empty.
    pub fn event(&self) -> Option<Discard> {
        Some(Discard {
            bucket: self.bucket,
            exempt: self.exempt,
            through: self.states.last()?.ended,
        })
    }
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
