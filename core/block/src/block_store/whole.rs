//! What can be read from the blocks of this node alone. Other nodes are not asked, and leaves are looked up, not read.

use super::BlockStore;
use crate::extents::Extents;
use crate::key::Key;
use crate::{BlockError, stripe};
use std::collections::HashSet;
use stead_event::Cid;

/// What was found; `None` where it cannot be read here. An index that is being rebuilt does not know.
fn found<T>(answer: Result<T, BlockError>) -> Result<Option<T>, BlockError> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(error @ BlockError::IndexRebuilding) => Err(error),
        Err(_) => Ok(None),
    }
}

impl BlockStore {
    /// Whether a file can be read whole: each leaf is here, or enough other pieces of its stripe are. `stripes` is the
    /// list of those that it is in. Blocks the thread for a read of each inner node.
    ///
    /// # Errors
    /// [`BlockError::IndexRebuilding`], where it is not known.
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

    /// Whether the stripes of a list give back all blocks whose digests begin so.
    fn can_restore(&self, list: Cid, mut missing: HashSet<u64>) -> Result<bool, BlockError> {
        let mut unknown = None;
        let listed = stripe::each(list, &mut |cid| self.read_local(cid), &mut |_, stripe| {
            let here = stripe
                .pieces()
                .filter(|(_, piece)| match found(self.has_local(piece)) {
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
