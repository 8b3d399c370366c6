//! Stops containers and virtual machines before their node stops for longer than a restart.

use crate::Host;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The scheduler's implementation of [`Host::stop_workloads`].
#[crate::async_trait]
pub trait StopWorkloads: Send + Sync {
    /// Stops the workloads on these nodes, and gives each `grace` to exit.
    async fn stop(&self, nodes: BTreeSet<String>, grace: Duration);
}

impl Host {
    /// Stops the workloads on the nodes with these ids, and writes their volumes back. A workload is killed after `grace`.
    ///
    /// It also waits for other members that are stopping their workloads, because those need the quorum. Workloads start
    /// again with their node, or after `grace` plus a minute if the node does not stop.
    pub async fn stop_workloads(&self, nodes: BTreeSet<String>, grace: Duration) {
        if let Some(scheduler) = self.registry().service::<Arc<dyn StopWorkloads>>() {
            scheduler.stop(nodes, grace).await;
        }
    }
}
