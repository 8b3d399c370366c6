//! Routes for Wake-on-LAN and power readings.

use super::{NodeRef, Route};
use crate::power;
use stead_module::api::{Access, ApiError, Json, Path, Query, get, post, wire};

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        get(
            "/api/v1/cluster/start",
            "cluster",
            "The wake order that stays within circuit limits",
            start_plan,
        )
        .access(Access::Monitor)
        .query::<wire::StartAsked>()
        .json::<wire::StartPlan>(),
        post(
            "/api/v1/cluster/start",
            "cluster",
            "Wakes the offline nodes in that order",
            start,
        )
        .json::<wire::StartPlan>(),
        get(
            "/api/v1/cluster/power",
            "cluster",
            "Each node's latest power readings",
            readings,
        )
        .access(Access::Monitor)
        .json::<Vec<wire::NodePower>>(),
        post(
            "/api/v1/cluster/nodes/{node}/wake",
            "cluster",
            "Wakes a node with Wake-on-LAN",
            wake,
        )
        .json::<wire::Woken>(),
    ];
    routes.map(|route| route.allow_stale().label("Cluster")).into()
}

async fn start_plan(
    node: NodeRef,
    Query(query): Query<wire::StartAsked>,
) -> Result<Json<wire::StartPlan>, ApiError> {
    Ok(Json(node.waker()?.plan(query.all).await))
}

async fn start(node: NodeRef) -> Result<Json<wire::StartPlan>, ApiError> {
    Ok(Json(node.waker()?.begin_all().await))
}

async fn readings(node: NodeRef) -> Result<Json<Vec<wire::NodePower>>, ApiError> {
    Ok(Json(power::drawn(&node.running()?.raft).await))
}

async fn wake(node: NodeRef, Path(name): Path<String>) -> Result<Json<wire::Woken>, ApiError> {
    power::wake_node(&node.running()?.raft, &name).await.map(Json)
}
