//! Passes a replica's writable layer from one instance to the next, and deletes the layers that the log has dropped.

use super::Agent;
use super::supervisor::{Assignment, StartError, Supervisor};
use crate::{Scheduler, Snapshot};
use std::collections::BTreeSet;
use std::io;
use stead_runtime::blocking;
use stead_workload::{Change, Workload, record_layers};

impl Scheduler {
    /// Adds the writable layers to a decision of the planner, once every member can store them.
    pub(crate) fn with_layers(&self, workload: &Workload, change: Option<Change>) -> Option<Change> {
        // A record that was not maintained could bring a stale layer back.
        match !workload.status.layers.is_empty() || self.is_upgraded() {
            true => record_layers(workload, change),
            false => change,
        }
    }
}

impl Supervisor {
    /// Gives the container its replica's layer, and makes that layer outlive it. The container may already be running.
    pub(super) async fn claim_layer(&self, assignment: &Assignment) -> Result<(), StartError> {
        let Some(name) = assignment.workload.layer_name(&assignment.instance) else {
            return Ok(());
        };

        let engine = self.agent.engine.clone();
        let id = self.id.clone();
        match blocking(move || engine.claim_writable_layer(&id, &name)).await? {
            true => Ok(()),
            false => Err(StartError::Waiting("waiting for its previous container to stop".into())),
        }
    }
}

impl Agent {
    /// Deletes the writable layers that no replica can use again. Blocks.
    pub(super) fn prune_writable_layers(&self, snapshot: &Snapshot) -> io::Result<()> {
        let node = self.scheduler.node();
        let wanted =
            BTreeSet::from_iter(snapshot.workloads.iter().flat_map(|workload| workload.layers_on(node)));

        for name in self.engine.prune_writable_layers(&wanted)? {
            tracing::info!(layer = name, "deleted a writable layer that no replica uses");
        }
        Ok(())
    }
}
