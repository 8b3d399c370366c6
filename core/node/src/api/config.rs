//! Routes for the modules, the shared settings and the clock.

use super::{NodeRef, Route};
use crate::clock;
use crate::state::NodeState;
use stead_module::api::{ApiError, Extension, Json, JsonBody, get, post, put, wire};
use stead_objects::Caller;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get("/api/v1/modules", "config", "The modules of this node", modules)
            .allow_stale()
            .label("Config")
            .json::<wire::Page<wire::ModuleStatus>>(),
        get("/api/v1/config", "config", "The shared settings and this node's effective values", show)
            .label("Config")
            .json::<wire::Config>(),
        put("/api/v1/config", "config", "Replaces the shared settings", set)
            .label("Config")
            .takes::<wire::SetConfig>()
            .json::<wire::ConfigChanged>(),
        get("/api/v1/clock", "cluster", "System time, cluster time and retention time", show_clock)
            .allow_stale()
            .json::<wire::ClockStatus>(),
        post("/api/v1/clock/confirm", "cluster", "Confirms the node's system clock", confirm_clock)
            .allow_stale()
            .reserved()
            .takes::<wire::ConfirmClock>()
            .json::<wire::ClockStatus>(),
    ]
}

async fn modules(node: NodeRef) -> Json<wire::Page<wire::ModuleStatus>> {
    let mut endpoints = node.public_endpoints();
    let modules = node.registry.manifests().iter().map(|manifest| {
        let mut module = wire::ModuleStatus::default();
        module.name = manifest.name.into();
        module.summary = manifest.summary.into();
        module.optional = !manifest.always_on;
        module.running = node.registry.is_running(manifest.name);
        module.endpoint = endpoints.remove(manifest.name);
        module
    });
    Json(wire::Page { items: modules.collect(), next: None })
}

impl NodeState {
    /// The shared settings and this node's effective values.
    pub(crate) fn config(&self) -> Result<wire::Config, ApiError> {
        let now = self.read.views.config()?.now()?;
        let now = now.map(|record| (record.revision, record.document));
        let (revision, document) = now.unwrap_or_default();
        let mesh = self.running.as_ref().and_then(|running| running.raft.mesh_port());
        Ok(self.live.show(revision, document, mesh))
    }

    /// Validates and replaces the shared settings.
    pub(crate) async fn set_config(
        &self,
        request: wire::SetConfig,
        caller: Caller,
    ) -> Result<wire::ConfigChanged, ApiError> {
        let dry_run = request.dry_run;
        let changed =
            crate::config::change::set(self.live.schema(), &self.running()?.write, request, caller).await?;
        if !dry_run {
            self.live.wait_for(changed.revision).await;
        }
        Ok(changed)
    }
}

async fn show(node: NodeRef) -> Result<Json<wire::Config>, ApiError> {
    node.config().map(Json)
}

async fn set(
    node: NodeRef,
    Extension(caller): Extension<Caller>,
    JsonBody(request): JsonBody<wire::SetConfig>,
) -> Result<Json<wire::ConfigChanged>, ApiError> {
    node.set_config(request, caller).await.map(Json)
}

async fn show_clock(node: NodeRef) -> Json<wire::ClockStatus> {
    Json(clock::status(&node))
}

async fn confirm_clock(
    node: NodeRef,
    JsonBody(request): JsonBody<wire::ConfirmClock>,
) -> Result<Json<wire::ClockStatus>, ApiError> {
    clock::confirm(&node, request.time).await.map(Json)
}
