//! Block placement for health checks, on a running or a stopped node.

use crate::error::ClusterError;
use crate::placement::{Classes, Placement, PlacementEpoch};
use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use stead_event::{Cid, NodeId};
use stead_log::Marker;

/// A snapshot of the assignment of blocks to members.
pub struct BlockPlacement(pub(crate) Arc<PlacementEpoch>);

impl BlockPlacement {
    /// The members that should store a block.
    pub fn owners(&self, cid: &Cid) -> Vec<NodeId> {
        self.0.owners(cid)
    }

    /// Whether a block belongs to a stripe, from which parity can rebuild it.
    pub fn is_shard(&self, cid: &Cid) -> bool {
        self.0.classes.is_piece(cid)
    }
}

/// The block-related state in the Raft directory of a stopped node.
#[non_exhaustive]
pub struct StoppedNode {
    /// Placement under the last known membership; `None` if the node is the only member.
    pub placement: Option<BlockPlacement>,
    /// Blocks in the write-ahead log, which the next start writes to packs.
    pub wal_blocks: HashSet<Cid>,
}

impl StoppedNode {
    /// Reads the Raft directory without changing it. Blocking.
    ///
    /// # Errors
    /// If the write-ahead log is unreadable or damaged.
    pub fn read(
        dir: &Path,
        own: &NodeId,
        applied: &Marker,
        classes: impl FnOnce() -> Classes,
    ) -> Result<Self, ClusterError> {
        let (known, members) = crate::last_known::with_members(dir, own, applied, &BTreeMap::new())?;
        let placement = (members.len() > 1).then(|| {
            BlockPlacement(Arc::new(PlacementEpoch {
                number: 0,
                membership: (0, 0),
                placement: Placement::new(&members),
                classes: Arc::new(classes()),
            }))
        });
        Ok(Self { placement, wal_blocks: known.unapplied.blocks })
    }
}
