//! API routes for waking members and reading their power usage.

use crate::{Waker, rpc};
use stead_module::api::{
    Access, ApiError, Endpoint, Json, Path, Query, Service, StatusCode, get, post, wire,
};
use stead_module::cluster::MemberStatus;
use stead_module::codes::{self, Code};
use stead_module::selector::select;

pub(crate) fn all() -> [Endpoint; 4] {
    [
        get(
            "/api/v1/cluster/start",
            "cluster",
            "The order in which nodes can start without overloading a breaker",
            plan,
        )
        .access(Access::Monitor)
        .query::<wire::StartQuery>()
        .json::<wire::StartPlan>(),
        post("/api/v1/cluster/start", "cluster", "Wakes the offline nodes in that order", start)
            .json::<wire::StartPlan>(),
        get("/api/v1/cluster/power", "cluster", "The latest power measurement of each node", usage)
            .access(Access::Monitor)
            .json::<Vec<wire::NodePower>>(),
        post("/api/v1/cluster/nodes/{node}/wake", "cluster", "Wakes a node with Wake-on-LAN", wake)
            .json::<wire::Woken>(),
    ]
    .map(|route| route.allow_stale().label("Cluster"))
}

async fn plan(
    Service(waker): Service<Waker>,
    Query(query): Query<wire::StartQuery>,
) -> Json<wire::StartPlan> {
    Json(waker.plan(query.all).await)
}

async fn start(Service(waker): Service<Waker>) -> Json<wire::StartPlan> {
    Json(waker.begin_all().await)
}

async fn usage(Service(waker): Service<Waker>) -> Json<Vec<wire::NodePower>> {
    let (nodes, usage) = tokio::join!(waker.host.cluster().nodes(), rpc::usage(&waker.host));
    let measured = |node: MemberStatus| {
        let usage = usage.get(&node.node)?;
        Some(wire::NodePower {
            id: node.node.to_string(),
            name: node.label,
            watts: usage.watts,
            month_watt_hours: usage.month_watt_hours,
        })
    };
    Json(nodes.into_iter().filter_map(measured).collect())
}

/// Sends nothing if the node is already online.
async fn wake(
    Service(waker): Service<Waker>,
    Path(name): Path<String>,
) -> Result<Json<wire::Woken>, ApiError> {
    let cluster = waker.host.cluster();
    let (nodes, online) = tokio::join!(cluster.nodes(), cluster.online_members());
    let node = select(&nodes, &name, |node| (&node.node.0, &node.label))
        .map_err(|why| error(StatusCode::CONFLICT, codes::CLUSTER, why))?;
    let (cards, answers) = (node.facts.start.cards.clone(), online.contains(&node.node));
    let by = if answers {
        Vec::new()
    } else if cards.is_empty() {
        let message = format!("no MAC address is known for {}", node.label);
        return Err(error(StatusCode::CONFLICT, codes::WAKE, message));
    } else {
        rpc::wake_from_all(&waker.host, &cards).await.map_err(|why| {
            let message = format!("no node can send a Wake-on-LAN packet to {}: {why}", node.label);
            error(StatusCode::BAD_GATEWAY, codes::WAKE, message)
        })?
    };
    Ok(Json(wire::Woken { node: node.node.to_string(), answers, cards, by }))
}

fn error(status: StatusCode, code: Code, message: String) -> ApiError {
    ApiError::new(status, code, message).next(codes::next_step(code))
}
