//! Raft consensus, cluster membership and block replication.
//!
//! [`RaftLog`] is a facade over three components. `membership` depends on `replication`, and both depend on
//! `consensus`, which owns the write-ahead log (WAL) in `<data>/raft`, the mesh, and the thread that applies entries
//! to a [`stead_log::Machine`].
//!
//! An acknowledged append is durable on a quorum of voters. Concurrent appends share one Raft entry and one
//! `fdatasync`. Entries are purged only after a checkpoint covers them. Nodes join only with approval. This crate
//! does not interpret events or views.

mod awake;
mod batch;
mod coalesce;
mod code;
mod consensus;
mod convert;
mod discovery;
mod endpoint;
mod error;
#[cfg(test)]
mod format_tests;
mod inspect;
mod integrity;
mod introduction;
mod io_timer;
mod join;
mod last_known;
#[cfg(test)]
mod layer_tests;
mod lifecycle;
mod machine;
mod members;
mod membership;
mod mesh;
mod network;
mod options;
mod placement;
mod proposer;
mod raft_log;
mod recover;
mod replication;
mod reports;
mod rpc;
mod sealing;
mod store;
#[cfg(test)]
mod suite_tests;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod ticket;
mod types;
mod wal;
mod wal_coverage;

pub use discovery::{Nearby, find_nearby};
pub use endpoint::Endpoint;
pub use error::{ClusterError, Damage};
pub use inspect::{BlockPlacement, StoppedNode};
pub use integrity::Quarantine;
pub use introduction::{NotFound, find_at};
pub use join::{JoinOptions, Joined, PendingJoin, join};
pub use last_known::{KnownMember, LastKnown, UnappliedWal, last_known, last_wal_event};
pub use membership::{CONNECT_STEP, NodeStatus, PeerHandler, RequiredFeatures, StalledJoin, Survival};
pub use mesh::{
    Adapter, AdapterSource, Guest, GuestHandler, GuestStream, LinkState, LinkStatus, Relay, RelayError,
    Traffic, UPGRADE_STEP,
};
pub use options::{ClusterOptions, PeerOptions, RepairOptions, SnapshotPoll, Status};
pub use placement::{Classes, DEFAULT_REPLICAS, MAX_COPIES, ReplicationPolicy};
pub use raft_log::{RaftLog, StartHooks, start};
pub use recover::decide_to_recover;
pub use replication::WakeHandler;
pub use reports::{QuarantineKind, RepairProgress};
pub use sealing::{SEALING_FEATURE, SealingKey};
pub use ticket::{Ticket, TicketError};
pub use types::FOUNDER;
pub use wal::intact_wal_bytes;
pub use wal_coverage::WalCoverage;

/// The default log filter for dependencies. `openraft` warns about an offline node on every heartbeat, and `iroh`
/// traces every datagram.
pub const LOG: &str = "openraft=error,iroh=warn";
