//! The API routes that only apps have.

pub use crate::agent::operations::{InstanceStats, Operation, VolumeSpace};
pub use crate::assess::{Assessment, HostData};
pub use crate::control::{Control, ImageStatus};
pub use crate::image_volumes::THIN_VOLUME_BYTES;
pub use crate::rollback::api::RollbackPlan;

use crate::api::{Name, Reply, Scope, TIMEOUT, WorkloadInfo, find_instance, owner, refusal};
use crate::imports::Upload;
use crate::invalid;
use crate::moves::{self, AppMove, AppMoved};
use crate::rollback::api::{self as rollback, RollbackQuery};
use crate::rpc::{ComputeOperate, ComputeStats};
use crate::service::require_administrator;
use crate::sources::api as sources;
use crate::{CurrentInstallation, compare};
use futures::StreamExt;
use futures::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::api::{
    ApiError, Body, Endpoint, Extension, HeaderMap, Json, JsonBody, Path, Query, State, StatusCode, body,
    get, post, put,
};
use stead_module::auth::Caller;
use stead_workload::Comparison;
use stead_workload::{Deployment, Kind};

#[derive(Deserialize, JsonSchema)]
struct UpdateQuery {
    /// Continue even if data would lose its mount.
    #[serde(default)]
    allow_unmounted: bool,
}

#[derive(Deserialize, JsonSchema)]
struct ImportQuery {
    /// The total size of the files.
    bytes: u64,
    /// The size of the volume.
    size: u64,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "AppControlRequest")]
struct ControlRequest {
    action: Control,
    /// Defaults to all.
    #[serde(default)]
    services: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
struct OneOffRequest {
    service: String,
}

#[derive(Deserialize, JsonSchema)]
struct OperationRequest {
    /// A service, or an instance's name.
    target: String,
    operation: Operation,
}

/// The resources that an app uses.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AppStats {
    /// Its running instances.
    pub instances: Vec<InstanceStats>,
    /// The ids of the nodes that have instances, but did not respond.
    pub offline: Vec<String>,
}

#[rustfmt::skip]
pub(crate) fn routes() -> [Endpoint<Scope>; 16] {
    let tag = "apps";
    [
        post("/api/v1/apps/{name}/rollback", tag, "Rolls out an earlier revision", rollback::start).query::<RollbackQuery>().json::<WorkloadInfo>(),
        get("/api/v1/apps/{name}/rollback", tag, "Names the target and the effects of a rollback", rollback::preview)
            .query::<RollbackQuery>().json::<RollbackPlan>(),
        get("/api/v1/apps/{name}/record", tag, "Returns the installer's record of the current revision", sources::show_installation)
            .json::<CurrentInstallation>(),
        post("/api/v1/apps/{name}/check", tag, "Reports how the cluster would run an app", check).takes::<Deployment>().json::<Assessment>(),
        post("/api/v1/apps/{name}/compare", tag, "Names the data to be unmounted", compare::compare)
            .takes::<Deployment>().json::<Comparison>(),
        get("/api/v1/apps/{name}/source", tag, "Describes an app's project", sources::show).any_json(),
        put("/api/v1/apps/{name}/source", tag, "Records an app's project", sources::store)
            .takes::<serde_json::Value>().any_json(),
        put("/api/v1/apps/{name}/imports/{volume}", tag, "Stores a tar archive as a volume for the next revision", import).query::<ImportQuery>().takes_bytes().status(204),
        post("/api/v1/apps/{name}/control", tag, "Stops, starts or restarts services", control).takes::<ControlRequest>().json::<WorkloadInfo>(),
        post("/api/v1/apps/{name}/move", tag, "Moves services to a node", moves::start)
            .takes::<AppMove>().json::<AppMoved>(),
        post("/api/v1/apps/{name}/one-offs", tag, "Places an instance for one command, and returns its name", add_one_off).takes::<OneOffRequest>().json::<String>(),
        post("/api/v1/apps/{name}/operations", tag, "Starts a one-off command or a copy, and returns the session", operate).takes::<OperationRequest>().json::<String>(),
        get("/api/v1/apps/{name}/stats", tag, "Measures the instances", stats).json::<AppStats>(),
        get("/api/v1/apps/{name}/images", tag, "Compares the deployed images with their tags", images).json::<Vec<ImageStatus>>(),
        post("/api/v1/apps/{name}/redeploy", tag, "Deploys the current secrets with the same images", refresh::<true>)
            .query::<UpdateQuery>().json::<WorkloadInfo>(),
        post("/api/v1/apps/{name}/update", tag, "Deploys the current images and secrets", refresh::<false>)
            .query::<UpdateQuery>().json::<WorkloadInfo>(),
    ]
}

async fn check(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(deployment): JsonBody<Deployment>,
) -> Reply<Assessment> {
    scope.scheduler()?.assess(&caller, &name, deployment).await.map(Json).map_err(refusal)
}

async fn import(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path((name, volume)): Path<(String, String)>,
    Query(query): Query<ImportQuery>,
    headers: HeaderMap,
    content: Body,
) -> Result<StatusCode, ApiError> {
    // The node unpacks the archive as root.
    require_administrator(&caller, "it imports files")?;
    if !(16 << 20..=1 << 44).contains(&query.size) {
        return Err(invalid("the volume must have 16 MiB to 16 TiB").into());
    }
    let upload = Upload {
        content_bytes: query.bytes,
        volume_bytes: query.size & !4095,
        signed: body::signed_hash(&headers)?,
    };
    scope
        .scheduler()?
        .import((name, volume), upload, Box::pin(body::stream(content).fuse()))
        .await
        .map_err(refusal)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn control(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(request): JsonBody<ControlRequest>,
) -> Reply<WorkloadInfo> {
    let scheduler = scope.scheduler()?;
    scheduler.control(&caller, &name, request.action, &request.services).await.map_err(refusal)?;
    scheduler.info(Kind::App, &name).await
}

async fn add_one_off(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(request): JsonBody<OneOffRequest>,
) -> Reply<String> {
    scope.scheduler()?.add_one_off(&caller, &name, &request.service).await.map(Json).map_err(refusal)
}

async fn operate(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(request): JsonBody<OperationRequest>,
) -> Reply<String> {
    let workload = scope.workload(&name)?;
    let (owner, instance) = (owner(&caller, &workload)?, find_instance(&workload, &request.target)?);
    tracing::info!(
        user = caller.identity.principal.0,
        workload = name,
        instance = instance.label(),
        "opened a session"
    );
    let request =
        ComputeOperate { owner, instance: workload.instance_id(instance), operation: request.operation };
    let session = scope.scheduler()?.request(&instance.node, request, TIMEOUT).await?;
    Ok(Json(format!("{}.{session}", instance.node)))
}

async fn stats(State(scope): State<Scope>, Path(name): Name) -> Reply<AppStats> {
    let (scheduler, workload) = (scope.scheduler()?, scope.workload(&name)?);
    let nodes = BTreeSet::from_iter(
        workload.instances.iter().filter(|one| one.is_live()).map(|one| one.node.clone()),
    );
    let requests =
        Vec::from_iter(nodes.iter().map(|node| scheduler.request(node, ComputeStats(workload.id), TIMEOUT)));
    let mut stats = AppStats { instances: Vec::new(), offline: Vec::new() };
    for (response, node) in join_all(requests).await.into_iter().zip(&nodes) {
        match response {
            Ok(instances) => stats.instances.extend(instances),
            Err(_) => stats.offline.push(node.clone()),
        }
    }
    stats.instances.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Json(stats))
}

async fn images(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
) -> Reply<Vec<ImageStatus>> {
    scope.scheduler()?.image_reports(&caller, &scope.workload(&name)?).await.map(Json).map_err(refusal)
}

/// Each value of `KEEPS_IMAGES` has its own route, because a node that ignored an option would pull new images.
async fn refresh<const KEEPS_IMAGES: bool>(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    Query(query): Query<UpdateQuery>,
) -> Reply<WorkloadInfo> {
    let scheduler = scope.scheduler()?;
    scheduler.refresh(&caller, &name, query.allow_unmounted, KEEPS_IMAGES).await.map_err(refusal)?;
    scheduler.info(Kind::App, &name).await
}
