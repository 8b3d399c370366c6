//! The parts of a node that API handlers can use.

use super::{ApiError, Endpoint, StatusCode, wire};
use crate::{Registry, codes};
use async_trait::async_trait;
use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;
use stead_auth::Caller;
use stead_event::{Position, Tenant};
use stead_objects::{ReadContext, WriteContext};

/// The node's state, for routes outside the node's crate. Commands do not belong here: each declares its own route.
#[async_trait]
pub trait NodeInfo: Send + Sync + 'static {
    /// The node's own routes.
    fn routes(self: Arc<Self>) -> Vec<Endpoint>;
    /// The full status report.
    async fn status(&self) -> Result<wire::Status, ApiError>;
    /// The members and the pending join requests.
    async fn cluster(&self) -> Result<wire::Cluster, ApiError>;
    /// The health checks that currently fail.
    async fn warnings(&self) -> Vec<wire::Warning>;
    /// The results of the last scrub, garbage collection and checkpoint.
    async fn upkeep(&self) -> wire::Upkeep;
    /// The node's id, release, uptime and public endpoints.
    fn facts(&self) -> wire::NodeFacts;
    /// The latest meter and UPS readings.
    fn power(&self) -> Option<wire::Power>;
    /// Whether all members have reported a feature. Performs no I/O.
    fn is_supported(&self, feature: &str) -> bool;
    /// The access key that represents callers on the control socket.
    fn root_key(&self) -> Option<String>;
    /// The file and line of a log position.
    fn locate(&self, tenant: &Tenant, position: Position) -> Option<wire::Place>;
    /// Fails if the key files that a backup copies do not match the data.
    fn check_backup_keys(&self) -> Result<(), ApiError>;
    /// Records the outcome of a backup for the health checks. May block.
    fn record_backup(&self, outcome: wire::LastBackup) -> Result<(), ApiError>;
}

/// A running node, or a data directory that was opened offline. Cheap to clone.
#[derive(Clone)]
pub struct ApiContext {
    inner: Arc<Inner>,
    /// The module that declared the current route.
    pub(super) module: &'static str,
}

struct Inner {
    data: PathBuf,
    read: ReadContext,
    write: Option<WriteContext>,
    registry: Registry,
    node: Arc<dyn NodeInfo>,
}

impl ApiContext {
    /// Creates the context. `write` is `None` offline. Only `stead-node` calls this.
    pub fn new(
        data: PathBuf,
        read: ReadContext,
        write: Option<WriteContext>,
        registry: Registry,
        node: Arc<dyn NodeInfo>,
    ) -> Self {
        Self { inner: Arc::new(Inner { data, read, write, registry, node }), module: "core" }
    }

    /// The views, log and blocks. Also available offline.
    pub fn read(&self) -> &ReadContext {
        &self.inner.read
    }

    /// The writable log. Fails offline.
    pub fn write(&self) -> Result<&WriteContext, ApiError> {
        self.inner.write.as_ref().ok_or_else(|| {
            let message = "this operation requires a running node";
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, codes::NOT_RUNNING, message)
                .next("start it with `stead up`, then repeat the command")
        })
    }

    /// The context of the caller's tenant.
    pub async fn of(&self, caller: &Caller) -> Result<Self, ApiError> {
        let Some(tenant) = caller.identity.tenant().filter(|tenant| **tenant != self.read().tenant) else {
            return Ok(self.clone());
        };
        let context = self.registry().tenant_core(tenant).await?.registry.services::<Self>().pop();
        context
            .map(|context| Self::clone(&context))
            .ok_or_else(|| ApiError::internal(format!("tenant {tenant} has stopped")))
    }

    /// The node's modules.
    pub fn registry(&self) -> &Registry {
        &self.inner.registry
    }

    /// The node's state.
    pub fn node(&self) -> &Arc<dyn NodeInfo> {
        &self.inner.node
    }

    /// A service of the route's module. Fails offline, and while the module is disabled.
    pub fn service<T: Any + Send + Sync>(&self) -> Result<Arc<T>, ApiError> {
        self.registry().service().ok_or_else(|| self.no_service())
    }

    fn no_service(&self) -> ApiError {
        if self.inner.write.is_none() {
            return ApiError::not_running(&self.inner.data);
        }
        let name = self.module;
        let message = format!("module {name} is not running on this node");
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, codes::MODULE_DISABLED, message)
            .next(format!("start the node with `--enable {name}`, or add {name} to modules.enable"))
    }
}
