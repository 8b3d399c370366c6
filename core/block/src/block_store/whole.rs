//! Checks whether a file is readable from this node's blocks alone. Leaves are looked up, not read.

use super::BlockStore;
use crate::extents::Extents;
use crate::key::Key;
use crate::{BlockError, stripe};
use std::collections::HashSet;
use stead_event::Cid;

/// Returns `None` for a block that is unreadable here, and an error while the index is being rebuilt.
fn found<T>(answer: Result<T, BlockError>) -> Result<Option<T>, BlockError> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(error @ BlockError::IndexRebuilding) => Err(error),
        Err(_) => Ok(None),
    }
}

impl BlockStore {
    /// Whether every leaf of a file is stored here, or can be restored from its stripe in `stripes`. It reads each
    /// inner node. Blocking.
    ///
    /// # Errors
    /// [`BlockError::IndexRebuilding`] if the result is unknown.
    pub fn has_file(&self, root: Cid, size: u64, stripes: Option<Cid>) -> Result<bool, BlockError> {
        // Beginnings of digests: a file may have millions of leaves.
        let mut missing = HashSet::new();
        for extent in Extents::new(|cid: &Cid| self.read_local(cid), root, size, 0..size) {
            let Some(extent) = found(extent)? else {
                return Ok(false);
            };
            let Some(leaf) = extent.slice().map(|slice| slice.cid()) else {
                continue;
            };
            if found(self.has_local(&leaf))? == Some(true) || self.external_size(&leaf)?.is_some() {
                continue;
            }
            match Key::of(&leaf) {
                Ok(key) if stripes.is_some() => missing.insert(key.prefix()),
                _ => return Ok(false),
            };
        }
        match stripes {
            Some(list) if !missing.is_empty() => self.can_restore(list, missing),
            _ => Ok(true),
        }
    }

    /// Whether the stripes of a list can restore all blocks with these digest prefixes.
    fn can_restore(&self, list: Cid, mut missing: HashSet<u64>) -> Result<bool, BlockError> {
        let mut unknown = None;
        let listed = stripe::each(list, &mut |cid| self.read_local(cid), &mut |_, stripe| {
            let here = stripe.pieces().filter(|(_, piece)| match found(self.has_local(piece)) {
                Ok(has) => has == Some(true),
                Err(error) => {
                    unknown = Some(error);
                    false
                }
            });
            if here.count() < stripe.needed() {
                return;
            }
            for key in stripe.data.iter().filter_map(|(cid, _)| Key::of(cid).ok()) {
                missing.remove(&key.prefix());
            }
        });
        match unknown {
            Some(error) => Err(error),
            None => Ok(found(listed)?.is_some() && missing.is_empty()),
        }
    }
}
