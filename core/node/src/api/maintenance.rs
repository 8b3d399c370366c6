//! Routes for status, health checks, scrub, garbage collection and view rebuilds.

use super::{NodeRef, Route};
use crate::state::NodeState;
use crate::{collect, disks, doctor, overview, reclaim, scrub};
use std::sync::Arc;
use stead_client::wire::{ChangeDisks, DiskPool, ImportBlocks, ImportedBlocks};
use stead_module::api::queries::ScrubQuery;
use stead_module::api::{
    Access, ApiError, Extension, Json, JsonBody, Path, Progress, Query, Response, get, post, steps, wire,
};
use stead_module::auth::Caller;
use stead_module::bucket_history::BucketCollected;
use stead_runtime::blocking;

pub(super) fn report_routes() -> Vec<Route> {
    let routes = [
        get("/api/v1/status", "node", "The node's status", status).label("Status").json::<wire::Status>(),
        get("/api/v1/doctor", "upkeep", "Runs all health checks", doctor)
            .label("Upkeep")
            .json::<wire::Doctor>(),
        get("/api/v1/upkeep", "upkeep", "The latest maintenance results", upkeep)
            .label("Upkeep")
            .json::<wire::Upkeep>(),
        get("/api/v1/disks", "upkeep", "The disks, and the failures that the data survives", disk_pool)
            .label("Upkeep")
            .json::<DiskPool>(),
    ];
    routes.map(|route| route.access(Access::Monitor).allow_stale()).into()
}

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        post("/api/v1/scrub", "upkeep", "Verifies every block", scrub)
            .query::<ScrubQuery>()
            .steps::<wire::Scrubbed>(),
        post("/api/v1/gc", "upkeep", "Runs garbage collection", collect)
            .reserved()
            .takes::<wire::Collect>()
            .steps::<wire::Collected>(),
        post("/api/v1/gc/cluster", "upkeep", "Runs garbage collection on every member", collect_cluster)
            .reserved()
            .takes::<wire::Collect>()
            .steps::<wire::ClusterCollected>(),
        post("/api/v1/gc/buckets/{bucket}", "upkeep", "Discards one bucket's history", collect_bucket)
            .reserved()
            .takes::<wire::Collect>()
            .steps::<BucketCollected>(),
        post("/api/v1/disks/empty", "upkeep", "Moves all blocks off a disk", empty_disk)
            .reserved()
            .allow_stale()
            .takes::<wire::EmptyDisk>()
            .steps::<wire::EmptiedDisk>(),
        post(
            "/api/v1/disks/import",
            "upkeep",
            "Imports lost blocks from a removed node's disk",
            import_blocks,
        )
        .reserved()
        .takes::<ImportBlocks>()
        .steps::<ImportedBlocks>(),
        post("/api/v1/disks", "upkeep", "Adds, replaces or removes disks", change_disks)
            .reserved()
            .allow_stale()
            .takes::<ChangeDisks>()
            .steps::<DiskPool>(),
        post("/api/v1/view/rebuild", "upkeep", "Rebuilds the views from the log", rebuild)
            .steps::<wire::Rebuilt>(),
    ];
    routes.map(|route| route.label("Upkeep")).into()
}

impl NodeState {
    /// Rebuilds the views from the log, and compares them with the previous ones.
    pub(crate) async fn rebuild(&self, progress: Progress) -> Result<wire::Rebuilt, ApiError> {
        let notify = move |done, total| progress(wire::Progress { done, total });
        let report = match &self.running {
            Some(_) => self.read.views.rebuild(notify).await?,
            None => {
                let (data, mut notify) = (self.data.clone(), notify);
                let schemas =
                    crate::module_state::writable_schemas(&self.registry, &data, &self.read.mirror)?;
                blocking(move || stead_view::rebuild_offline(&data, &schemas, &mut notify)).await?
            }
        };
        Ok(wire::Rebuilt {
            equal: report.equal,
            events: report.events,
            tables: report.tables,
            different: report.different,
        })
    }
}

async fn status(node: NodeRef) -> Result<Json<wire::Status>, ApiError> {
    node.status_now().await.map(Json)
}

async fn doctor(node: NodeRef) -> Json<wire::Doctor> {
    Json(doctor::examine(&node).await)
}

async fn upkeep(node: NodeRef) -> Json<wire::Upkeep> {
    Json(overview::upkeep(&node))
}

async fn scrub(node: NodeRef, Query(query): Query<ScrubQuery>) -> Response {
    steps::respond(|progress| async move { scrub::run_manual(&node, query.bytes_per_second, progress).await })
}

async fn collect(node: NodeRef, JsonBody(request): JsonBody<wire::Collect>) -> Response {
    steps::respond(|_| async move { collect::run(&node, request).await })
}

async fn collect_cluster(node: NodeRef, JsonBody(request): JsonBody<wire::Collect>) -> Response {
    steps::respond(|_| async move { reclaim::on_all_nodes(&node, request).await })
}

async fn collect_bucket(
    node: NodeRef,
    Extension(caller): Extension<Caller>,
    Path(bucket): Path<String>,
    JsonBody(request): JsonBody<wire::Collect>,
) -> Response {
    steps::respond(|_| async move { collect::run_for_bucket(&node, &bucket, request, &caller).await })
}

async fn empty_disk(node: NodeRef, JsonBody(request): JsonBody<wire::EmptyDisk>) -> Response {
    steps::respond(|progress| async move {
        node.running()?;
        disks::empty(Arc::clone(&node), request.path, progress).await
    })
}

async fn import_blocks(node: NodeRef, JsonBody(request): JsonBody<ImportBlocks>) -> Response {
    steps::respond(|_| async move { crate::health::removed::import(&node, request.path.into()).await })
}

async fn disk_pool(node: NodeRef) -> Json<DiskPool> {
    Json(blocking(move || node.disk_pool()).await)
}

async fn change_disks(node: NodeRef, JsonBody(request): JsonBody<ChangeDisks>) -> Response {
    steps::respond(|progress| async move { disks::change(Arc::clone(&node), request, progress).await })
}

async fn rebuild(node: NodeRef) -> Response {
    steps::respond(|progress| async move { node.rebuild(progress).await })
}
