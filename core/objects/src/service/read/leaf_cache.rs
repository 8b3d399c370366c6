//! Caches the next leaves of a UnixFS file. An inner node has up to 1,024 links, and parsing it costs about as much as
//! reading a leaf.

use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use stead_block::BlockStore;
use stead_block::extents::{Extent, Extents};
use stead_event::{Cid, cids};

/// The most leaves that one lookup adds.
const MAX_LEAVES: usize = 64;

/// The position of one sequential reader in its file's tree. Clones share it.
#[derive(Clone, Default)]
pub struct LeafCache(Arc<Mutex<Option<Leaves>>>);

/// Consecutive leaves of a file.
struct Leaves {
    root: Cid,
    extents: Vec<Extent>,
}

impl Leaves {
    fn covering(&self, root: Cid, range: &Range<u64>) -> Option<Vec<Extent>> {
        let (first, last) = (self.extents.first()?, self.extents.last()?);
        let overlapping = self.extents.iter().filter(|extent| extent.overlaps(range));
        (self.root == root && first.start <= range.start && range.end <= last.end())
            .then(|| overlapping.map(|extent| extent.clip(range)).collect())
    }
}

impl LeafCache {
    /// The leaves of a range, clipped to it. After `None`, the caller must walk the tree, which also reports any error.
    /// Blocking.
    pub(super) fn leaves(
        &self,
        store: &BlockStore,
        root: Cid,
        size: u64,
        range: &Range<u64>,
    ) -> Option<Vec<Extent>> {
        if root.codec() != cids::DAG_PB {
            return None;
        }
        let range = range.start..range.end.min(size);
        if let Some(cached) = &*self.0.lock()
            && let Some(found) = cached.covering(root, &range)
        {
            return Some(found);
        }
        // Only local nodes are read, so that a missing one further on cannot delay this range.
        let following = Extents::new(|cid: &Cid| store.read_local(cid), root, size, range.start..size);
        let extents = following.take(MAX_LEAVES).map_while(Result::ok).collect();
        self.0.lock().insert(Leaves { root, extents }).covering(root, &range)
    }
}
