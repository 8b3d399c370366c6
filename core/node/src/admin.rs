//! Administration of an embedded node, without HTTP. These methods act with the rights of the node's owner.

use crate::state::NodeState;
use crate::{Node, collect, doctor, removal, scrub};
use std::sync::Arc;
use stead_auth::{Caller, Identity};
use stead_event::Via;
use stead_module::Failure;
use stead_module::api::{ApiError, NodeInfo, wire};

impl Node {
    /// The report of `stead status`. Works without a quorum.
    pub async fn status(&self) -> Result<wire::Status, Failure> {
        Ok(self.state.status().await?)
    }

    /// The worst result of the quick health checks. [`Self::status`] lists the warnings.
    pub async fn health(&self) -> wire::Health {
        wire::Health::of(&self.state.warnings().await)
    }

    /// Runs all health checks, including the expensive ones.
    pub async fn doctor(&self) -> wire::Doctor {
        doctor::examine(&self.state).await
    }

    /// The members and the pending join requests.
    pub async fn cluster(&self) -> Result<wire::Cluster, Failure> {
        Ok(self.state.cluster().await?)
    }

    /// Creates a ticket for [`Builder::join`](crate::Builder::join), and opens the mesh port if it is closed.
    pub async fn ticket(&self) -> Result<String, Failure> {
        Ok(self.state.ticket().await?)
    }

    /// Admits the node that shows this code, and returns its id. It does not wait for that node, whose own start
    /// returns once it has caught up.
    pub async fn approve(&self, code: &str) -> Result<String, Failure> {
        Ok(self.state.approve(code).await?)
    }

    /// Removes a member by name, id or id prefix. Without `force`, fails if data would be lost.
    pub async fn remove_member(&self, member: &str, force: bool) -> Result<(), Failure> {
        Ok(removal::remove(&self.state, None, member, force).await?)
    }

    /// Expires old history and deletes this node's unreferenced blocks. Requires a quorum.
    pub async fn collect_garbage(&self, options: wire::Collect) -> Result<wire::Collected, Failure> {
        Ok(collect::run(self.up_to_date().await?, options).await?)
    }

    /// Verifies every block on this node, optionally at a limited rate. Requires a quorum.
    pub async fn scrub(&self, bytes_per_second: Option<u64>) -> Result<wire::Scrubbed, Failure> {
        Ok(scrub::run_manual(self.up_to_date().await?, bytes_per_second, Arc::new(|_| {})).await?)
    }

    /// Rebuilds this node's views from the log, and reports whether they changed. Requires a quorum.
    pub async fn rebuild_views(&self) -> Result<wire::Rebuilt, Failure> {
        Ok(self.up_to_date().await?.rebuild(Arc::new(|_| {})).await?)
    }

    /// The shared settings document, its revision, and this node's effective values. Requires a quorum.
    pub async fn settings(&self) -> Result<wire::Config, Failure> {
        Ok(self.up_to_date().await?.config()?)
    }

    /// Replaces the shared settings. Fails if the document is invalid or `change.revision` is not the current one.
    pub async fn set_settings(&self, change: wire::SetConfig) -> Result<wire::ConfigChanged, Failure> {
        let via = Via { protocol: "library".into(), remote: None, agent: None, request: None };
        let owner = Caller::new(Identity::local("owner"), via);
        Ok(self.up_to_date().await?.set_config(change, owner).await?)
    }

    /// Waits until this node has applied every acknowledged write.
    async fn up_to_date(&self) -> Result<&NodeState, ApiError> {
        self.context().caught_up().await?;
        Ok(&self.state)
    }
}
