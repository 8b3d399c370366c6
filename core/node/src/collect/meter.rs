//! Measures the disk space of past content.
#![allow(clippy::result_large_err)] // the block store's own error type

use std::collections::HashSet;
use stead_block::extents::Extent;
use stead_block::{BlockError, BlockStore};
use stead_event::Cid;

/// Counts shared extents once, so that a small write to a large file uses little of a budget.
pub(super) struct Meter<'a> {
    store: &'a BlockStore,
    seen: HashSet<Cid>,
}

impl<'a> Meter<'a> {
    pub fn new(store: &'a BlockStore) -> Self {
        Self { store, seen: HashSet::new() }
    }

    /// Returns the bytes of an extent tree that no earlier one had. Blocking.
    pub fn add(&mut self, root: Cid, size: u64) -> u64 {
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
