//! Startup options and Raft status.

use crate::endpoint::Endpoint;
use crate::mesh::Relay;
use crate::placement::ReplicationPolicy;
use crate::sealing::SealingKey;
use crate::ticket::Ticket;
use crate::types::{FOUNDER, Member};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_block::BlockStore;
use stead_event::NodeId;
use stead_log::Tail;
use stead_placement::Facts;
use stead_runtime::{Adjustable, Clock, Mirror, Rng, Space, Tasks};

/// Settings and capabilities of this node's consensus.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Where the write-ahead log and the vote live (`<data>/raft`); made if absent.
    pub dir: PathBuf,
    /// This node's name.
    pub node: NodeId,
    /// Time.
    pub clock: Clock,
    /// Randomness.
    pub rng: Rng,
    /// Where threads and tasks come from.
    pub tasks: Tasks,
    /// Asked before a client's append is accepted.
    pub space: Space,
    /// Copies changes below `dir` to the disk pool.
    pub mirror: Mirror,
    /// A checkpoint is made this long after the last one, if something new was applied (30 s). While writes only
    /// trickle in, it is up to 30 times as long.
    pub checkpoint_every: Duration,
    /// A checkpoint is made after this many bytes of write-ahead log (64 MiB).
    pub checkpoint_bytes: u64,
    /// This node's number among the members.
    pub number: u64,
    /// Options for running with peers. Without them the node cannot form a cluster.
    pub peers: Option<PeerOptions>,
}

/// Options for running with peers.
#[derive(Clone)]
pub struct PeerOptions {
    /// The node's secret key: its identity in the mesh.
    pub secret: [u8; 32],
    /// Hides the content of entries from witnesses. A witness has none.
    pub sealing_key: Option<SealingKey>,
    /// The UDP address of the mesh. Port zero picks a free port.
    pub listen: SocketAddr,
    /// The relay server for peers without a direct path.
    pub relay: Option<Relay>,
    /// Whether this node has peers, and so opens the mesh at startup.
    pub member: bool,
    /// The log's read side.
    pub tail: Tail,
    /// The block store.
    pub store: BlockStore,
    /// Display name.
    pub label: String,
    /// Failure domains and capacity. Changes are published to the cluster.
    pub facts: Adjustable<Facts>,
    /// Repair settings.
    pub repair: Adjustable<RepairOptions>,
    /// The source of non-default replication policies.
    pub policy: Option<Arc<dyn ReplicationPolicy>>,
    /// The members in the join grant. Used until the log has a membership.
    pub known: Vec<(NodeId, Vec<SocketAddr>)>,
    /// The endpoint that this node has just joined through.
    pub endpoint: Option<Endpoint>,
    /// Whether to enable discovery by mDNS and TCP.
    pub announce: bool,
    /// A hint with a member's current addresses.
    pub hint: Option<Ticket>,
}

impl fmt::Debug for PeerOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerOptions")
            .field("listen", &self.listen)
            .field("label", &self.label)
            .finish_non_exhaustive()
    }
}

impl ClusterOptions {
    /// The usual checkpoint policy: every 30 s or 64 MiB.
    pub fn new(
        dir: PathBuf,
        node: NodeId,
        clock: Clock,
        rng: Rng,
        tasks: Tasks,
        space: Space,
        mirror: Mirror,
    ) -> Self {
        Self {
            dir,
            node,
            clock,
            rng,
            tasks,
            space,
            mirror,
            checkpoint_every: Duration::from_secs(30),
            checkpoint_bytes: 64 * 1024 * 1024,
            number: FOUNDER,
            peers: None,
        }
    }

    /// This node's member record, without addresses.
    pub(crate) fn member(&self) -> Member {
        let description = self.peers.as_ref().map(|peers| (peers.label.clone(), peers.facts.get()));
        let (label, facts) = description.unwrap_or_default();
        Member { name: self.node.to_string(), label, facts, ..Member::default() }
    }
}

/// The state of Raft and the WAL. Indexes count Raft entries, not events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The Raft term.
    pub term: u64,
    /// The leader's Raft number, where one is known.
    pub leader: Option<u64>,
    /// The voters' Raft numbers.
    pub voters: Vec<u64>,
    /// Index of the last entry in the write-ahead log.
    pub last_log: Option<u64>,
    /// Index of the last applied entry.
    pub applied: Option<u64>,
    /// Index of the last entry whose effects are durable outside the write-ahead log.
    pub durable: Option<u64>,
    /// Index of the last entry that the write-ahead log no longer holds.
    pub purged: Option<u64>,
    /// Bytes of write-ahead log files, including room set aside.
    pub wal_bytes: u64,
    /// How often the write-ahead log was synced since the start.
    pub wal_syncs: u64,
    /// Microseconds spent writing and syncing it since the start.
    pub wal_sync_micros: u64,
    /// Raft entries written since the start.
    pub wal_entries: u64,
    /// The disk is full and consensus waits for room.
    pub wal_stalled: bool,
}

/// A peer request that is sent periodically to the source of a snapshot while its blocks are fetched.
pub struct SnapshotPoll {
    /// The payload for the source's peer handler.
    pub request: bytes::Bytes,
    /// Receives each reply. It must not block.
    pub on_reply: Box<dyn Fn(bytes::Bytes) + Send + Sync>,
}

/// Repair settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairOptions {
    /// Interval between full comparisons with peers.
    pub every: Duration,
    /// Fetch rate limit.
    pub bytes_per_second: u64,
    /// Time offline after which a member's replicas are reassigned.
    pub out_after: Duration,
    /// Minimum age of a surplus replica before eviction.
    pub surplus_after: Duration,
}

impl Default for RepairOptions {
    fn default() -> Self {
        Self {
            every: Duration::from_secs(600),
            bytes_per_second: 200 * 1024 * 1024,
            out_after: Duration::from_secs(600),
            surplus_after: Duration::from_secs(3600),
        }
    }
}
