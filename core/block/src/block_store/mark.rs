//! The mark phase of GC: finds the blocks that roots and pins reach.

use super::marks::{Mark, MarkWriter, Marks};
use super::{BlockStore, CollectOptions, InUse};
use crate::key::Key;
use crate::{BlockError, extents, ipld};
use bytes::Bytes;
use std::collections::HashMap;
use stead_event::{Cid, cids};

/// Inner nodes that are remembered to avoid a second visit.
const MAX_VISITED: usize = 50_000;

/// Decides on the data blocks below one root. Inner nodes are always kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RequiredCopy {
    /// [`Mark::Keep`].
    Local,
    /// [`Mark::AnyCopy`].
    AnyCopy,
    /// [`Mark::InOtherStore`] for the blocks that the store with this id holds, and [`Mark::Keep`] for the others.
    Store(u64),
}

/// Tells whether the store with an id holds a block.
pub type StoreContains<'a> = &'a dyn Fn(u64, &Key) -> Result<bool, BlockError>;

/// The handling of an inner node that this node cannot read.
#[derive(PartialEq)]
enum Missing {
    FetchOrFail,
    FetchOrSkip,
    Skip,
}

struct Marker<'a> {
    store: &'a BlockStore,
    options: &'a CollectOptions,
    holds: StoreContains<'a>,
    marks: MarkWriter,
    /// Full keys, because a collision would lose data. The value tells whether the node links to other inner nodes.
    visited: HashMap<(Key, RequiredCopy), bool>,
    /// The most nodes that one tree has added to `visited`.
    largest: usize,
    missing: Missing,
    unreadable: u64,
}

impl BlockStore {
    /// Marks the blocks that roots and pins reach. Also returns the number of unreadable inner nodes: if there are
    /// any, the marks are incomplete. Blocking.
    pub fn mark(
        &self,
        roots: impl IntoIterator<Item = Result<(Cid, RequiredCopy), BlockError>>,
        holds: StoreContains<'_>,
        options: &CollectOptions,
    ) -> Result<(Marks, u64), BlockError> {
        self.mark_with(roots, &InUse::default(), holds, options)
    }

    /// Marks the blocks that this node's inner nodes lead to.
    pub(super) fn mark_local(&self, roots: &[Cid]) -> Result<Marks, BlockError> {
        let options = CollectOptions::default();
        let mut marker = Marker::new(self, &|_, _| Ok(false), &options);
        marker.missing = Missing::Skip;
        roots.iter().try_for_each(|root| marker.mark_tree(*root, RequiredCopy::Local))?;
        marker.marks.finish()
    }

    /// Like [`Self::mark`], and also marks whatever it finds of the data that is in use.
    pub fn mark_with(
        &self,
        roots: impl IntoIterator<Item = Result<(Cid, RequiredCopy), BlockError>>,
        in_use: &InUse,
        holds: StoreContains<'_>,
        options: &CollectOptions,
    ) -> Result<(Marks, u64), BlockError> {
        let mut marker = Marker::new(self, holds, options);
        for root in roots {
            let (root, need) = root?;
            marker.mark_tree(root, need)?;
        }
        // Pins come last: any pin that is not in this list was taken after the roots were read.
        for key in self.0.pins.protected() {
            let cid = key.cid();
            // A pinned node may not be stored yet. Its writer then pins its children too.
            if cid.codec() != cids::RAW
                && self.0.backend.stored_at(&key)?.is_some()
                && self.is_file_node(&cid)
            {
                marker.mark_tree(cid, RequiredCopy::Local)?;
            }
        }
        // These follow the roots, which must not find a skipped node already visited.
        marker.missing = Missing::FetchOrSkip;
        for root in &in_use.trees {
            marker.mark_tree(*root, RequiredCopy::Local)?;
        }
        for prefix in &in_use.blocks {
            marker.marks.add_prefix(*prefix, Mark::Keep);
        }
        Ok((marker.marks.finish()?, marker.unreadable))
    }

    /// Whether a block is an inner node of a file. One that cannot be read here may be an extent node, so it counts.
    pub fn is_file_node(&self, cid: &Cid) -> bool {
        let is_other = || self.read_local(cid).is_ok_and(|bytes| !extents::is_node(cid, &bytes));
        cid.codec() == cids::DAG_PB || extents::is_tree(cid) && !is_other()
    }

    /// The blocks that running reads and writes have pinned.
    pub fn pinned(&self) -> Vec<Cid> {
        self.0.pins.protected().iter().map(Key::cid).collect()
    }
}

impl<'a> Marker<'a> {
    fn new(store: &'a BlockStore, holds: StoreContains<'a>, options: &'a CollectOptions) -> Self {
        let directory = store.packs().map_or_else(std::env::temp_dir, |packs| packs.index_directory());
        Self {
            store,
            options,
            holds,
            marks: MarkWriter::new(directory),
            visited: HashMap::new(),
            largest: 0,
            missing: Missing::FetchOrFail,
            unreadable: 0,
        }
    }

    fn mark_tree(&mut self, root: Cid, need: RequiredCopy) -> Result<(), BlockError> {
        if self.visited.len() >= MAX_VISITED + 2 * self.largest {
            // Versions of a large image or file share most of their branches, so the limit leaves room for a whole tree.
            self.visited.retain(|_, is_branch| *is_branch);
            if self.visited.len() >= MAX_VISITED / 2 + self.largest {
                self.visited.clear();
            }
        }
        let (mut pending, before) = (vec![root], self.visited.len());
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
                RequiredCopy::AnyCopy => Mark::AnyCopy,
                RequiredCopy::Store(store) if (self.holds)(store, &key)? => Mark::InOtherStore,
                _ => Mark::Keep,
            };
            self.marks.add(&key, mark);
            if cid.codec() == cids::RAW || self.visited.contains_key(&(key, need)) {
                continue;
            }
            let links = self.links(&cid)?;
            // Revisiting a node that links only to data is cheap. Revisiting others could take exponential time.
            let is_branch = links.iter().any(|link| link.codec() != cids::RAW);
            if self.visited.len() < MAX_VISITED || is_branch {
                self.visited.insert((key, need), is_branch);
            }
            pending.extend(links);
        }
        self.largest = self.largest.max(self.visited.len() - before);
        Ok(())
    }

    fn links(&mut self, cid: &Cid) -> Result<Vec<Cid>, BlockError> {
        match self.read_node(cid).and_then(|bytes| ipld::links(cid, &bytes)) {
            Ok(links) => return Ok(links),
            Err(BlockError::NotFound(_)) if self.options.absent.contains(cid) => {}
            Err(error @ (BlockError::Io { .. } | BlockError::IndexRebuilding)) => return Err(error),
            Err(_) if self.missing != Missing::FetchOrFail => {}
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
            (Err(BlockError::NotFound(_) | BlockError::Damaged { .. }), Some(peers))
                if self.missing != Missing::Skip =>
            {
                peers.fetch(cid).map_or(local, |fetched| Ok(fetched.bytes))
            }
            _ => local,
        }
    }
}
