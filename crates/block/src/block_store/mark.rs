//! The mark phase of GC: finds the blocks that roots and pins reach.

use super::{BlockStore, CollectOptions};
use crate::key::Key;
use crate::{BlockError, ipld};
use bytes::Bytes;
use std::collections::HashSet;
use stead_event::{Cid, cids};

pub(super) struct Marker<'a> {
    store: &'a BlockStore,
    options: &'a CollectOptions,
    /// Digest prefixes of reachable blocks. A collision only retains garbage.
    reachable: HashSet<u64>,
    /// Full keys of visited inner nodes, where a collision would lose data.
    visited: HashSet<Key>,
    unreadable: u64,
}

impl<'a> Marker<'a> {
    /// Returns the digest prefixes of reachable blocks, and the number of unreadable inner nodes.
    pub fn run(
        store: &'a BlockStore,
        options: &'a CollectOptions,
        roots: impl IntoIterator<Item = Result<Cid, BlockError>>,
    ) -> Result<(HashSet<u64>, u64), BlockError> {
        let mut marker = Self {
            store,
            options,
            reachable: HashSet::new(),
            visited: HashSet::new(),
            unreadable: 0,
        };
        for root in roots {
            marker.mark_tree(root?)?;
        }
        // Pins come last: any pin that is not in this list was taken after the roots were read.
        for key in store.0.pins.protected() {
            let cid = key.cid();
            // A pinned node may not be stored yet. Its writer then pins its children too.
            if cid.codec() == cids::DAG_PB && store.0.backend.stored_at(&key)?.is_some() {
                marker.mark_tree(cid)?;
            }
        }
        Ok((marker.reachable, marker.unreadable))
    }

    fn mark_tree(&mut self, root: Cid) -> Result<(), BlockError> {
        let mut pending = vec![root];
        while let Some(cid) = pending.pop() {
            // An inline block is not stored, but may link to stored blocks.
            if let Some(bytes) = ipld::inline(&cid) {
                pending.extend(ipld::links(&cid, &bytes).unwrap_or_default());
                continue;
            }
            // A partial DAG may link to unsupported CIDs.
            let Ok(key) = Key::of(&cid) else { continue };
            self.reachable.insert(key.prefix());
            if cid.codec() == cids::RAW || !self.visited.insert(key) {
                continue;
            }
            match self.read_node(&cid).and_then(|bytes| ipld::links(&cid, &bytes)) {
                Ok(links) => pending.extend(links),
                Err(BlockError::NotFound(_)) if self.options.absent.contains(&cid) => {}
                Err(error @ (BlockError::Io { .. } | BlockError::IndexRebuilding)) => return Err(error),
                Err(error) => {
                    tracing::error!(%cid, %error, "cannot read an inner tree node; skipping garbage collection");
                    self.unreadable += 1;
                }
            }
        }
        Ok(())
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
