//! The handle of a running node.

use crate::shutdown::Guard;
use crate::state::NodeState;
use crate::{Builder, Root};
use std::any::Any;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_module::{Core, Failure};
use stead_objects::WriteContext;

/// A running node. Call [`Self::stop`] to shut it down; dropping it starts the shutdown in the background.
pub struct Node {
    pub(crate) core: Arc<Core>,
    pub(crate) state: Arc<NodeState>,
    pub(crate) root: Root,
    pub(crate) guard: Guard,
}

impl Node {
    /// Begins to configure a node that keeps its data in this directory.
    pub fn builder(data: impl Into<PathBuf>) -> Builder {
        Builder::new(data.into())
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.state.data
    }

    /// The administrator's first access key.
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// The log, views, blocks, clock and metrics.
    pub fn context(&self) -> &WriteContext {
        &self.core.context
    }

    /// The addresses of the running modules, by name.
    pub fn endpoints(&self) -> BTreeMap<String, String> {
        self.core.registry.endpoints()
    }

    /// A service that a running module provides.
    pub fn service<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.core.registry.service()
    }

    /// Returns when the node should be stopped: the cluster is shutting down, consensus failed, or a module asked.
    pub async fn stop_requested(&self) {
        let _ = self.core.stop_requested.subscribe().wait_for(|requested| *requested).await;
    }

    /// Stops this node's containers and virtual machines, and writes their volumes back. Call it before [`Self::stop`]
    /// when the machine shuts down. Otherwise they keep running, and their volumes wait for the node's next start.
    pub async fn stop_workloads(&self) {
        let host = stead_module::Host::new(crate::CORE, self.core.clone(), None);
        host.stop_workloads([host.context().node.to_string()].into(), crate::shutdown::WORKLOAD_GRACE).await;
    }

    /// Drains requests, stops the modules, writes a checkpoint and unlocks the data directory.
    ///
    /// # Errors
    /// If the checkpoint fails, or if the node requested the stop because of a failure.
    pub async fn stop(self) -> Result<(), Failure> {
        self.guard.stop().await
    }
}
