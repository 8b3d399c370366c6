//! Consensus: Raft, its storage, appends, linearizable reads and checkpoints.
//!
//! The lowest of the three components. It stores the membership, but neither decides changes nor places blocks.

mod append;
mod checkpoint;
mod forward;
mod forwarder;
mod gossip;
mod peers;
mod quarantine;
mod read;
mod stall;
mod start;
mod status;
mod stop;
mod verify;
mod view;

pub(crate) use forward::{REMOVED, TICK};
pub(crate) use peers::{PEER_TIMEOUT, is_up};
pub(crate) use start::{START_WAIT, open};
#[cfg(test)]
pub(crate) use start::{begin, open_wal};

use crate::awake::Awake;
use crate::coalesce::Coalesced;
use crate::lifecycle::TaskScope;
use crate::machine::MachineThread;
use crate::network::Link;
use crate::options::PeerOptions;
use crate::proposer::Proposal;
use crate::types::TypeConfig;
use crate::wal::Wal;
use openraft::Raft;
use std::path::PathBuf;
use std::sync::{OnceLock, Weak};
use stead_event::NodeId;
use stead_log::Leases;
use stead_runtime::Mirror;
use stead_runtime::{Opaque, Rng, Space};
use tokio::sync::mpsc;
use tokio::time::Instant;

pub(crate) struct Consensus {
    pub node: NodeId,
    /// This node's Raft id.
    pub number: u64,
    /// The Raft directory.
    pub dir: PathBuf,
    pub mirror: Mirror,
    pub peer_options: Option<PeerOptions>,
    pub rng: Rng,
    pub tasks: TaskScope,
    pub raft: Opaque<Raft<TypeConfig, MachineThread>>,
    pub machine: MachineThread,
    pub wal: Wal,
    pub link: Link,
    pub gossip: gossip::Gossip,
    pub awake: Awake,
    pub stop: stop::StopState,
    space: Space,
    /// Distinguishes this run from other runs of the same node.
    run_id: u64,
    queue: mpsc::Sender<Proposal>,
    forward_queue: mpsc::Sender<forwarder::ForwardedProposal>,
    /// Concurrent reads share one read index request.
    barriers: Coalesced<u64>,
    leases: OnceLock<Weak<dyn Leases>>,
    checkpoints: checkpoint::Checkpoints,
    /// The node does not vote before this time, because it may have granted a leader lease before it restarted.
    no_vote_until: Option<Instant>,
}
