//! The reference counts of public blocks.
//!
//! A node is *opened*, which counts its children, when its count becomes positive, and *closed* when it returns to
//! zero. So a change costs only its changed nodes, and a node with many parents is visited once.

use crate::error::ViewError;
use redb::{ReadableTable, Table};
use std::collections::{HashMap, VecDeque};
use stead_block::unixfs::node::{Kind, PbNode};
use stead_block::{BlockError, BlockStore, ipld};
use stead_event::{Cid, cids};

/// The number of raw blocks that are counted in memory before a flush.
const LEAVES: usize = 100_000;

/// A block's codec and digest, which do not depend on the CID version.
pub(super) type Key = [u8; 34];

/// The key of a CID that can be stored.
pub(super) fn key_of(cid: &Cid) -> Option<Key> {
    let (codec, digest) = (u16::try_from(cid.codec()).ok()?, cids::digest(cid)?);
    let mut key = [0; 34];
    key[..2].copy_from_slice(&codec.to_be_bytes());
    key[2..].copy_from_slice(&digest);
    Some(key)
}

/// The CID (version 1) of a key.
pub(super) fn cid_of(key: &Key) -> Cid {
    let mut digest = [0; 32];
    digest.copy_from_slice(&key[2..]);
    cids::from_digest(u16::from_be_bytes([key[0], key[1]]).into(), digest)
}

/// Counts within one write transaction.
pub(super) struct References<'t, 'd> {
    /// Twice the count, plus one if the node is open.
    pub(super) counts: &'t mut Table<'d, &'static [u8], u64>,
    /// Directory nodes that are not current any more, and since when (microseconds).
    pub(super) retired: &'t mut Table<'d, &'static [u8], i64>,
    pub(super) store: &'t BlockStore,
    /// The time at which closed directory nodes are retired. `None` drops them.
    pub(super) retire: Option<i64>,
    pub(super) nodes: HashMap<Key, i64>,
    pub(super) queue: VecDeque<Key>,
    pub(super) leaves: HashMap<Key, i64>,
}

impl References<'_, '_> {
    /// Counts one more (or less) reference to a block.
    pub(super) fn add(&mut self, cid: &Cid, delta: i64) -> Result<(), ViewError> {
        let Some(key) = key_of(cid) else { return Ok(()) };
        if cid.codec() == cids::RAW {
            *self.leaves.entry(key).or_default() += delta;
            if self.leaves.len() > LEAVES {
                self.flush()?;
            }
            return Ok(());
        }
        if let Some(pending) = self.nodes.get_mut(&key) {
            *pending += delta;
            return Ok(());
        }
        self.nodes.insert(key, delta);
        self.queue.push_back(key);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), ViewError> {
        for (key, delta) in std::mem::take(&mut self.leaves) {
            if delta != 0 {
                self.count(&key, delta, |_| None)?;
            }
        }
        Ok(())
    }

    /// Applies the queued changes level by level, so that a node that is both added and removed is never opened.
    pub(super) fn run(&mut self) -> Result<(), ViewError> {
        while let Some(key) = self.queue.pop_front() {
            let delta = self.nodes.remove(&key).unwrap_or(0);
            if delta == 0 {
                continue;
            }
            let turn = self.count(&key, delta, |open| Some(!open))?;
            let Some(opens) = turn else { continue };
            let children = self.children(&key, opens)?;
            for child in &children {
                self.add(child, if opens { 1 } else { -1 })?;
            }
        }
        self.flush()
    }

    /// Changes a count. Returns whether the node must be opened (`true`) or closed (`false`).
    fn count(
        &mut self,
        key: &Key,
        delta: i64,
        turn: impl Fn(bool) -> Option<bool>,
    ) -> Result<Option<bool>, ViewError> {
        let stored = self.counts.get(key.as_slice())?.map_or(0, |value| value.value());
        let (count, open) = ((stored >> 1) as i64 + delta, stored & 1 == 1);
        if count < 0 {
            return Err(ViewError::Damaged(format!("negative reference count for {}", cid_of(key))));
        }
        let turns = if (count > 0) != open { turn(open) } else { None };
        let open = turns.unwrap_or(open);
        if count == 0 {
            self.counts.remove(key.as_slice())?;
        } else {
            self.counts.insert(key.as_slice(), (count as u64) << 1 | u64::from(open))?;
        }
        Ok(turns)
    }

    /// The children of a node that opens or closes. One that cannot be read has none, and stays closed.
    fn children(&mut self, key: &Key, opens: bool) -> Result<Vec<Cid>, ViewError> {
        let cid = cid_of(key);
        let bytes = match self.store.read(&cid) {
            Ok(bytes) => bytes,
            Err(error @ (BlockError::Io { .. } | BlockError::IndexRebuilding)) => {
                return Err(ViewError::Block(error));
            }
            Err(error) if opens => {
                tracing::warn!(%cid, %error, "cannot read a published block; its descendants are not served");
                let stored = self.counts.get(key.as_slice())?.map_or(0, |value| value.value());
                self.counts.insert(key.as_slice(), stored & !1)?;
                return Ok(Vec::new());
            }
            // Its children would stay counted forever, so the index must be rebuilt.
            Err(error) => return Err(ViewError::Damaged(error.to_string())),
        };
        self.note(key, &cid, &bytes, opens)?;
        Ok(ipld::links(&cid, &bytes).unwrap_or_default())
    }

    fn note(&mut self, key: &Key, cid: &Cid, bytes: &bytes::Bytes, opens: bool) -> Result<(), ViewError> {
        if opens {
            self.retired.remove(key.as_slice())?;
        } else if let Some(now) = self.retire
            && cid.codec() == cids::DAG_PB
            && let Some(unixfs) = PbNode::decode(bytes).and_then(|node| node.unixfs())
            && matches!(unixfs.kind, Kind::Directory | Kind::Shard)
        {
            self.retired.insert(key.as_slice(), now)?;
        }
        Ok(())
    }
}
