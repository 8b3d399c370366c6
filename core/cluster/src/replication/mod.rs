//! Block replication: quorum writes, remote reads, hinted handoff and repair.
//!
//! Reads the membership from [`Consensus`] and never changes it.

mod digests;
mod epoch;
mod fetch;
mod handoff;
mod progress;
mod readback;
mod repair;
mod replicator;
mod status;
mod stripes;
mod surplus;
mod transfer;
mod uploads;
mod write;

pub(crate) use digests::root;
pub(crate) use fetch::fetch_all;
pub(crate) use surplus::promise;
pub(crate) use transfer::{RPC_THREADS, keep, others, read_some};

use crate::consensus::Consensus;
use crate::error::ClusterError;
use crate::lifecycle::Hook;
use crate::options::PeerOptions;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use stead_runtime::TaskKind;
use transfer::{REQUEST_TIMEOUT, send, write_verified};

/// Wakes the machines with these MAC addresses.
pub type WakeHandler = Box<dyn Fn(Vec<String>) -> BoxFuture<'static, ()> + Send + Sync>;

pub(crate) struct Replication {
    consensus: Arc<Consensus>,
    hints: handoff::HintedHandoff,
    queues: write::SendQueues,
    stripes: stripes::StripeIndex,
    epochs: epoch::Epochs,
    digests: Arc<digests::Digests>,
    pub progress: progress::Progress,
    /// An interrupted fetch may have left blocks that are stored, but not durable.
    needs_sync: AtomicBool,
    last_pass: readback::LastPass,
    waker: Hook<WakeHandler>,
}

impl Replication {
    pub(crate) fn new(consensus: Arc<Consensus>) -> Arc<Self> {
        Arc::new(Self {
            consensus,
            hints: Default::default(),
            queues: Default::default(),
            stripes: Default::default(),
            epochs: Default::default(),
            digests: Default::default(),
            progress: Default::default(),
            needs_sync: Default::default(),
            last_pass: Default::default(),
            waker: Default::default(),
        })
    }

    /// Attaches to the block store and starts the repair task.
    pub(crate) fn start(self: &Arc<Self>, options: &PeerOptions) {
        let replicator =
            replicator::MeshReplicator::new(Arc::downgrade(self), tokio::runtime::Handle::current());
        options.store.set_replicator(Arc::new(replicator));
        let repair = repair::run(
            Arc::downgrade(self),
            options.store.clone(),
            options.repair.clone(),
            options.policy.clone(),
        );
        self.consensus.tasks.spawn(TaskKind::Core, "copies", repair);
    }

    /// Drops the wake handler.
    pub(crate) fn release(&self) {
        self.waker.clear();
    }

    pub(crate) fn on_wake(&self, call: WakeHandler) {
        self.waker.set(call);
    }

    /// Calls the wake handler.
    pub(crate) async fn call(&self, cards: Vec<String>) {
        if let Some(call) = self.waker.get().filter(|_| !cards.is_empty()) {
            call(cards).await;
        }
    }

    /// Fails while replicas are undelivered. This node may have the only replica of an acknowledged write, so it must
    /// not sleep.
    pub(crate) fn ensure_handoff_done(&self) -> Result<(), ClusterError> {
        let mut others = self.consensus.sleeping();
        others.extend(self.consensus.out());
        match self.queues.are_idle() && self.hints.is_settled(&others) {
            true => Ok(()),
            false => Err(ClusterError::Refused("some replicas have not reached their peers yet".into())),
        }
    }
}
