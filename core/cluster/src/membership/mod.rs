//! Membership changes: joining, removal, draining, sleep and the choice of voters.
//!
//! The leader makes one change at a time, and keeps the number of voters odd. Uses [`Consensus`] to commit changes and
//! [`Replication`] to check that they are safe.

mod admit;
mod approve;
mod catch_up;
mod connections;
mod describe;
mod drain;
mod drill;
mod extension;
mod features;
mod health;
mod heartbeat;
mod join_progress;
mod nearby;
mod sleep;
mod space;
mod survive;
mod voters;

pub use connections::CONNECT_STEP;
pub use extension::PeerHandler;
pub use features::RequiredFeatures;
pub use health::NodeStatus;
pub use join_progress::StalledJoin;
pub use survive::Survival;

use crate::consensus::Consensus;
use crate::discovery::Announced;
use crate::join::Joins;
use crate::lifecycle::Hook;
use crate::options::{PeerOptions, SnapshotPoll};
use crate::replication::Replication;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::time::Instant;

pub(crate) struct Membership {
    pub consensus: Arc<Consensus>,
    pub replication: Arc<Replication>,
    /// Serializes membership changes.
    pub change_lock: tokio::sync::Mutex<()>,
    pub joins: Joins,
    /// The new members that were just approved on this node, and when.
    newcomers: Mutex<BTreeMap<NodeId, Instant>>,
    pub features: features::Features,
    /// Block and append requests served, for idle detection.
    pub request_count: AtomicU64,
    /// The secrets that a new member receives.
    shared: OnceLock<JoinSecrets>,
    announced: Mutex<Option<Announced>>,
    sets: Mutex<Option<survive::Sets>>,
    sleep: sleep::SleepState,
    peer_handler: Hook<PeerHandler>,
    pub snapshot_poll: Hook<SnapshotPoll>,
}

/// Returns the secrets for a new member. Its argument is whether that is a witness.
pub(crate) type JoinSecrets = Box<dyn Fn(bool) -> Result<Bytes, String> + Send + Sync>;

impl Membership {
    pub(crate) fn new(consensus: Arc<Consensus>, replication: Arc<Replication>) -> Arc<Self> {
        Arc::new(Self {
            consensus,
            replication,
            change_lock: Default::default(),
            joins: Default::default(),
            newcomers: Default::default(),
            features: Default::default(),
            request_count: Default::default(),
            shared: Default::default(),
            announced: Default::default(),
            sets: Default::default(),
            sleep: Default::default(),
            peer_handler: Default::default(),
            snapshot_poll: Default::default(),
        })
    }

    /// Starts the background tasks.
    pub(crate) fn start(self: &Arc<Self>, options: &PeerOptions) {
        let voters = voters::maintain(Arc::downgrade(self), options.repair.clone());
        self.consensus.tasks.spawn(TaskKind::Core, "voters", voters);
        self.consensus.tasks.spawn(TaskKind::Core, "hello", heartbeat::run(Arc::downgrade(self)));

        let connections = connections::maintain(Arc::downgrade(&self.consensus));
        self.consensus.tasks.spawn(TaskKind::Core, "connections", connections);
    }

    /// Ends the mDNS announcement.
    pub(crate) fn withdraw(&self) {
        drop(self.announced.lock().take());
    }

    /// Drops the callbacks.
    pub(crate) fn release(&self) {
        self.peer_handler.clear();
        self.snapshot_poll.clear();
        self.features.required.clear();
    }
}
