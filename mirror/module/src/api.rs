//! The operator's API. Edges and the public use the `mirror` endpoint instead.

use crate::service::Mirror;
use crate::wire;
use stead_auth::Caller;
use stead_auth::Permission;
use stead_mirror_fleet::Placement;
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post,
};

type Reply<T> = Result<Json<T>, ApiError>;

pub fn routes() -> Vec<Endpoint> {
    const TAG: &str = "mirror";
    const FLEET: &str = "/api/v1/mirror/fleet";
    const PUSH_TOKEN: &str = "/api/v1/mirror/projects/{project}/push-token";
    vec![
        get(FLEET, TAG, "The applied fleet file", fleet).access(Access::Monitor).json::<wire::FleetFile>(),
        post(FLEET, TAG, "Validates and applies a fleet file", apply)
            .takes::<wire::Apply>()
            .json::<wire::Applied>(),
        post("/api/v1/mirror/placement", TAG, "Adopts a placement", place)
            .takes::<Placement>()
            .json::<wire::Applied>(),
        get("/api/v1/mirror/status", TAG, "Node and project status", status)
            .access(Access::Monitor)
            .allow_stale()
            .json::<wire::Status>(),
        get("/api/v1/mirror/traffic", TAG, "Reported traffic", traffic)
            .access(Access::Monitor)
            .allow_stale()
            .json::<wire::FleetTraffic>(),
        post("/api/v1/mirror/sync", TAG, "Requests a sync", sync)
            .takes::<wire::Sync>()
            .json::<wire::SyncRequested>(),
        post("/api/v1/mirror/nodes/{node}/token", TAG, "Creates an enrolment token", token)
            .takes::<wire::NewToken>()
            .json::<wire::Token>(),
        delete("/api/v1/mirror/nodes/{node}/key", TAG, "Revokes an edge", revoke).status(204),
        post(PUSH_TOKEN, TAG, "Replaces a push token", push_token).json::<wire::Token>(),
        delete(PUSH_TOKEN, TAG, "Revokes a push token", revoke_push_token).status(204),
    ]
}

async fn fleet(Service(mirror): Service<Mirror>, caller: Caller) -> Reply<wire::FleetFile> {
    let snapshot = mirror.applied().await?;
    let mut text = snapshot.text.clone();
    if !Permission::AdministerCluster.allows(&caller.identity) {
        // No key of the file holds a secret, but a comment may.
        let table = stead_text::strip_bom(&text).parse::<toml::Table>();
        text = table.map_err(|error| ApiError::internal(error.message()))?.to_string();
    }

    let mut placement = snapshot.placement.clone();
    placement.retain(|name, _| snapshot.fleet.nodes.contains_key(name));
    Ok(Json(wire::FleetFile { text, placement }))
}

async fn apply(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    JsonBody(request): JsonBody<wire::Apply>,
) -> Reply<wire::Applied> {
    mirror.apply(&caller, request).await.map(Json)
}

async fn place(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    JsonBody(placement): JsonBody<Placement>,
) -> Reply<wire::Applied> {
    mirror.place(&caller, placement).await.map(Json)
}

async fn status(Service(mirror): Service<Mirror>) -> Reply<wire::Status> {
    mirror.refresh().await?;
    Ok(Json(mirror.status()))
}

async fn traffic(Service(mirror): Service<Mirror>) -> Json<wire::FleetTraffic> {
    Json(mirror.traffic().await)
}

async fn sync(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    JsonBody(request): JsonBody<wire::Sync>,
) -> Reply<wire::SyncRequested> {
    mirror.request_sync(&caller, request).await.map(Json)
}

async fn token(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    Path(node): Path<String>,
    JsonBody(request): JsonBody<wire::NewToken>,
) -> Reply<wire::Token> {
    mirror.create_token(&caller, &node, request.ttl_secs).await.map(Json)
}

async fn revoke(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    Path(node): Path<String>,
) -> Result<StatusCode, ApiError> {
    mirror.revoke(&caller, &node).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn push_token(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    Path(project): Path<String>,
) -> Reply<wire::Token> {
    mirror.create_push_token(&caller, &project).await.map(Json)
}

async fn revoke_push_token(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    Path(project): Path<String>,
) -> Result<StatusCode, ApiError> {
    mirror.set_push_token(&caller, &project, None).await?;
    Ok(StatusCode::NO_CONTENT)
}
