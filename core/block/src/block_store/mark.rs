//! The mark phase of GC: finds the blocks that roots and pins reach.

use super::marks::{Mark, MarkWriter, Marks};
use super::{BlockStore, CollectOptions};
use crate::key::Key;
use crate::{BlockError, ipld};
use bytes::Bytes;
use std::collections::HashSet;
use stead_event::{Cid, cids};

/// Inner nodes that are remembered to avoid a second visit.
const MAX_VISITED: usize = 50_000;

/// Decides on the data blocks below one root. Inner nodes are always kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Need {
    /// [`Mark::Keep`].
    Here,
    /// [`Mark::AnyCopy`].
    AnyCopy,
    /// [`Mark::Elsewhere`] for the blocks that the store with this id holds, and [`Mark::Keep`] for the others.
    Store(u64),
}

/// Tells whether the store with an id holds a block.
pub type Holds<'a> = &'a dyn Fn(u64, &Key) -> Result<bool, BlockError>;

struct Marker<'a> {
    store: &'a BlockStore,
    options: &'a CollectOptions,
    holds: Holds<'a>,
    marks: MarkWriter,
    /// Full keys, because a collision would lose data.
    visited: HashSet<(Key, Need)>,
    unreadable: u64,
}

impl BlockStore {
    /// Marks the blocks that roots and pins reach. Also returns the number of unreadable inner nodes: if there are
    /// any, the marks are incomplete. Blocking.
    pub fn mark(
        &self,
        roots: impl IntoIterator<Item = Result<(Cid, Need), BlockError>>,
        holds: Holds<'_>,
        options: &CollectOptions,
    ) -> Result<(Marks, u64), BlockError> {
        let directory = self
            .packs()
            .map_or_else(std::env::temp_dir, |packs| packs.index_directory());
        let mut marker = Marker {
            store: self,
            options,
            holds,
            marks: MarkWriter::new(directory),
            visited: HashSet::new(),
            unreadable: 0,
        };
        for root in roots {
            let (root, need) = root?;
            marker.mark_tree(root, need)?;
        }
        // Pins come last: any pin that is not in this list was taken after the roots were read.
        for key in self.0.pins.protected() {
            let cid = key.cid();
            // A pinned node may not be stored yet. Its writer then pins its children too.
            if cid.codec() == cids::DAG_PB && self.0.backend.stored_at(&key)?.is_some() {
                marker.mark_tree(cid, Need::Here)?;
            }
        }
        Ok((marker.marks.finish()?, marker.unreadable))
    }

    /// The blocks that running reads and writes have pinned.
    pub fn pinned(&self) -> Vec<Cid> {
        self.0.pins.protected().iter().map(Key::cid).collect()
    }
}

impl Marker<'_> {
    fn mark_tree(&mut self, root: Cid, need: Need) -> Result<(), BlockError> {
        if self.visited.len() >= MAX_VISITED {
            self.visited.clear();
        }
        let mut pending = vec![root];
        while let Some(cid) = pending.pop() {
            // An inline block is not stored, but may link to stored blocks.
            if let Some(bytes) = ipld::inline(&cid) {
                pending.extend(ipld::links(&cid, &bytes).unwrap_or_default());
                continue;
            }
            // A partial DAG may link to unsupported CIDs.
            let Ok(key) = Key::of(&cid) else { continue };
            let mark = match need {
                _ if cid.codec() != cids::RAW => Mark::Keep,
                Need::AnyCopy => Mark::AnyCopy,
                Need::Store(store) if (self.holds)(store, &key)? => Mark::Elsewhere,
                _ => Mark::Keep,
            };
            self.marks.add(&key, mark);
            if cid.codec() == cids::RAW || self.visited.contains(&(key, need)) {
                continue;
            }
            let links = self.links(&cid)?;
            // Revisiting a node that links only to data is cheap. Revisiting others could take exponential time.
            if self.visited.len() < MAX_VISITED || links.iter().any(|link| link.codec() != cids::RAW) {
                self.visited.insert((key, need));
            }
            pending.extend(links);
        }
        Ok(())
    }

    fn links(&mut self, cid: &Cid) -> Result<Vec<Cid>, BlockError> {
        match self.read_node(cid).and_then(|bytes| ipld::links(cid, &bytes)) {
            Ok(links) => return Ok(links),
            Err(BlockError::NotFound(_)) if self.options.absent.contains(cid) => {}
            Err(error @ (BlockError::Io { .. } | BlockError::IndexRebuilding)) => return Err(error),
            Err(error) => {
                tracing::error!(%cid, %error, "cannot read an inner tree node; skipping garbage collection");
                self.unreadable += 1;
            }
        }
        Ok(Vec::new())
    }

    /// Reads an inner node. Falls back to a peer if it is damaged or missing, as on a witness.
    fn read_node(&self, cid: &Cid) -> Result<Bytes, BlockError> {
        let local = self.store.read_local(cid);
        match (&local, self.store.0.replicator.get()) {
            (Err(BlockError::NotFound(_) | BlockError::Damaged { .. }), Some(peers)) => {
                peers.fetch(cid).map_or(local, |fetched| Ok(fetched.bytes))
            }
            _ => local,
        }
    }
}
