//! The node's API routes, and the state that it exposes to the routes of modules.

mod cluster;
mod config;
mod log;
mod maintenance;

use crate::state::NodeState;
use crate::{members, overview};
use async_trait::async_trait;
use std::sync::Arc;
use stead_event::{Position, Tenant};
use stead_module::api::{ApiContext, ApiError, Endpoint, NodeInfo, State, StatusCode, wire};
use stead_module::codes;

type Route = Endpoint<Arc<NodeState>>;
/// The handler argument that gives access to the node.
type NodeRef = State<Arc<NodeState>>;

/// The context in which all API handlers of this node run.
pub(crate) fn context(node: Arc<NodeState>) -> ApiContext {
    let write = node.running.as_ref().map(|running| running.write.clone());
    ApiContext::new(node.data.clone(), node.read.clone(), write, node.registry.clone(), node)
}

#[async_trait]
impl NodeInfo for NodeState {
    fn routes(self: Arc<Self>) -> Vec<Endpoint> {
        let groups = [
            cluster::routes(),
            cluster::member_routes(),
            config::routes(),
            log::routes(),
            maintenance::report_routes(),
            maintenance::routes(),
        ];
        groups.into_iter().flatten().map(|route| route.with_state(self.clone())).collect()
    }

    fn is_supported(&self, feature: &str) -> bool {
        self.running.as_ref().is_some_and(|running| running.raft.members_lacking(feature).is_empty())
    }

    async fn status(&self) -> Result<wire::Status, ApiError> {
        self.status_now().await
    }

    async fn cluster(&self) -> Result<wire::Cluster, ApiError> {
        let running = self.running()?;
        Ok(members::cluster(&running.raft, self).await)
    }

    async fn warnings(&self) -> Vec<wire::Warning> {
        crate::health::evaluate(self).await.warnings()
    }

    async fn upkeep(&self) -> wire::Upkeep {
        overview::upkeep(self)
    }

    fn facts(&self) -> wire::NodeFacts {
        overview::facts(self)
    }

    fn power(&self) -> Option<wire::Power> {
        self.registry.service::<stead_module::machine::PowerReadings>()?.get()
    }

    fn root_key(&self) -> Option<String> {
        self.root_key.as_deref().map(|key| self.read.credentials().successor(key))
    }

    fn locate(&self, tenant: &Tenant, position: Position) -> Option<wire::Place> {
        log::locate(self, tenant, position)
    }

    fn check_backup_keys(&self) -> Result<(), ApiError> {
        crate::key_files::check_shared(self).map_err(|failure| {
            ApiError::new(StatusCode::CONFLICT, codes::KEY_FILE, failure.message).next(failure.next)
        })
    }

    fn record_backup(&self, outcome: wire::LastBackup) -> Result<(), ApiError> {
        crate::last_backup::record(self, outcome).map_err(|error| ApiError::internal(error.to_string()))
    }
}
