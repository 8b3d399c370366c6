//! Routes for membership, failure drills and cluster shutdown.

mod catch_up;

use super::{NodeRef, Route};
use crate::state::NodeState;
use crate::state::Running;
use crate::{address, drill, members, removal};
use std::sync::Arc;
use stead_event::NodeId;
use stead_module::api::{
    Access, ApiError, Extension, Json, JsonBody, NodeInfo, Path, Query, Response, StatusCode, delete, get,
    post, put, steps, wire,
};
use stead_module::auth::Caller;
use stead_module::codes;

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        get("/api/v1/cluster", "cluster", "Members, roles, fault tolerance and join requests", show)
            .access(Access::Monitor)
            .json::<wire::Cluster>(),
        get("/api/v1/cluster/machines", "cluster", "Each member's location and hardware", machines)
            .access(Access::Monitor)
            .json::<Vec<wire::NodeMachine>>(),
        get("/api/v1/cluster/links", "cluster", "Each member's network links", links)
            .access(Access::Monitor)
            .json::<Vec<wire::NodeLinks>>(),
        post("/api/v1/cluster/stop", "cluster", "Stops all nodes, the leader last", stop)
            .json::<wire::Stopped>(),
        post("/api/v1/node/stop", "node", "Stops this node after its running requests finish", stop_node)
            .status(202),
        post(
            "/api/v1/cluster/drill",
            "cluster",
            "Starts a failure drill, if the cluster is forecast to survive it",
            begin_drill,
        )
        .takes::<wire::BeginDrill>()
        .json::<wire::Drill>(),
        delete("/api/v1/cluster/drill", "cluster", "Ends every drill", end_drill).json::<wire::Stopped>(),
    ];
    routes.map(|route| route.allow_stale().label("Cluster")).into()
}

pub(super) fn member_routes() -> Vec<Route> {
    let routes = [
        post("/api/v1/cluster/ticket", "cluster", "Creates a join ticket", ticket)
            .reserved()
            .created::<wire::Ticket>(),
        post(
            "/api/v1/cluster/approve",
            "cluster",
            "Approves a join request, and waits until the node has caught up",
            approve,
        )
        .reserved()
        .query::<wire::ApproveQuery>()
        .takes::<wire::Approve>()
        .json::<wire::NodeName>(),
        post(
            "/api/v1/cluster/nodes/{node}/catch-up",
            "cluster",
            "Waits until a new member has caught up",
            wait_for_member,
        )
        .takes::<wire::CatchUp>()
        .steps::<wire::CaughtUp>(),
        put("/api/v1/cluster/nodes/{node}/drain", "cluster", "Drains a node, or cancels the drain", drain)
            .takes::<wire::Drain>()
            .status(204),
        post(
            "/api/v1/cluster/nodes/{node}/verify",
            "cluster",
            "Verifies and repairs the replicas that remain without a node",
            verify,
        )
        .takes::<wire::VerifyReplicas>()
        .steps::<wire::VerifiedReplicas>(),
        put(
            "/api/v1/cluster/nodes/{node}/address",
            "cluster",
            "Connects to a member at a new address",
            set_address,
        )
        .takes::<wire::NodeAddress>()
        .status(204),
        delete(
            "/api/v1/cluster/nodes/{node}",
            "cluster",
            "Removes a member, unless data would be lost",
            remove,
        )
        .query::<wire::RemoveNodeQuery>()
        .status(204),
    ];
    routes.map(|route| route.allow_stale().label("Cluster")).into()
}

impl NodeState {
    /// Creates a join ticket.
    pub(crate) async fn ticket(&self) -> Result<String, ApiError> {
        let running = self.running()?;
        self.registry.require_promoted("add nodes")?;
        let ticket = running.raft.ticket().await.map_err(members::api_error)?;
        self.remember_mesh(running)?;
        Ok(ticket.to_string())
    }

    /// Approves a join request, and returns the new member's id.
    pub(crate) async fn approve(&self, code: &str) -> Result<String, ApiError> {
        let running = self.running()?;
        self.registry.require_promoted("add nodes")?;
        self.share_founder_options(code).await?;
        let node = running.raft.approve(code).await.map_err(members::api_error)?;
        self.remember_mesh(running)?;
        Ok(node.to_string())
    }

    /// Records that this node is in a cluster, and its mesh port.
    fn remember_mesh(&self, running: &Running) -> Result<(), ApiError> {
        let Some(port) = running.raft.mesh_port() else {
            return Ok(());
        };
        members::record_founder(&self.data, &self.read.mirror, port)
            .map_err(|failure| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, codes::FILE, failure.message))
    }
}

async fn show(node: NodeRef) -> Result<Json<wire::Cluster>, ApiError> {
    node.cluster().await.map(Json)
}

async fn machines(node: NodeRef) -> Result<Json<Vec<wire::NodeMachine>>, ApiError> {
    Ok(Json(crate::machine::members(&node.running()?.host).await))
}

async fn links(node: NodeRef) -> Result<Json<Vec<wire::NodeLinks>>, ApiError> {
    Ok(Json(crate::links::members(&node.running()?.host).await))
}

async fn stop_node(node: NodeRef) -> Result<StatusCode, ApiError> {
    node.running()?.host.request_stop();
    Ok(StatusCode::ACCEPTED)
}

async fn stop(node: NodeRef) -> Result<Json<wire::Stopped>, ApiError> {
    let raft = &node.running()?.raft;
    // Read the member states first, while there is still a leader.
    let nodes = raft.nodes().await;
    let ids = nodes.iter().map(|member| member.node.to_string()).collect();
    node.running()?.host.stop_workloads(ids, crate::shutdown::WORKLOAD_GRACE).await;
    let sleeps = |id: &NodeId| nodes.iter().any(|node| node.asleep && node.node == *id);
    let (asleep, unreachable): (Vec<_>, Vec<_>) = raft.stop_all().await.into_iter().partition(sleeps);
    let names = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
    Ok(Json(wire::Stopped { deaf: names(unreachable), asleep: names(asleep) }))
}

async fn begin_drill(
    node: NodeRef,
    JsonBody(request): JsonBody<wire::BeginDrill>,
) -> Result<Json<wire::Drill>, ApiError> {
    drill::begin(&node.running()?.raft, &node, &request).await.map(Json)
}

async fn end_drill(node: NodeRef) -> Result<Json<wire::Stopped>, ApiError> {
    let unreachable = node.running()?.raft.end_drill().await;
    Ok(Json(wire::Stopped {
        deaf: unreachable.iter().map(ToString::to_string).collect(),
        ..wire::Stopped::default()
    }))
}

async fn ticket(node: NodeRef) -> Result<(StatusCode, Json<wire::Ticket>), ApiError> {
    let ticket = node.ticket().await?;
    Ok((StatusCode::CREATED, Json(wire::Ticket { ticket })))
}

async fn approve(
    node: NodeRef,
    Query(query): Query<wire::ApproveQuery>,
    JsonBody(request): JsonBody<wire::Approve>,
) -> Result<Json<wire::NodeName>, ApiError> {
    let member = NodeId(node.approve(&request.code).await?);

    if !query.no_wait {
        catch_up::wait(&node, &member, wire::CatchUp { undo_join: true }, Arc::new(|_| {})).await?;
    }
    Ok(Json(wire::NodeName { node: member.0 }))
}

async fn wait_for_member(
    node: NodeRef,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<wire::CatchUp>,
) -> Response {
    steps::respond(|progress| async move {
        let nodes = node.running()?.raft.recorded_nodes();
        let member = match members::find(&nodes, &name) {
            Ok(member) => member.node.clone(),
            // A follower may not have the entry yet that has admitted the node with this id.
            Err(_) if NodeId(name.clone()).public_key().is_some() => NodeId(name),
            Err(error) => return Err(members::api_error(error)),
        };

        catch_up::wait(&node, &member, request, progress).await
    })
}

async fn drain(
    node: NodeRef,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<wire::Drain>,
) -> Result<StatusCode, ApiError> {
    if request.drain {
        removal::drain(&node, &caller, &name, request.force).await?;
        return Ok(StatusCode::NO_CONTENT);
    }

    let raft = &node.running()?.raft;
    let nodes = raft.nodes().await;
    let member = members::find(&nodes, &name).map_err(members::api_error)?;
    raft.drain(&member.node, false).await.map_err(members::api_error)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn verify(
    node: NodeRef,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<wire::VerifyReplicas>,
) -> Response {
    steps::respond(|progress| async move {
        removal::verify(&node, &caller, &name, request.require, progress).await
    })
}

async fn set_address(
    node: NodeRef,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<wire::NodeAddress>,
) -> Result<StatusCode, ApiError> {
    address::locate(&node.running()?.raft, &name, &request.addresses).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(
    node: NodeRef,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Query(query): Query<wire::RemoveNodeQuery>,
) -> Result<StatusCode, ApiError> {
    removal::remove(&node, Some(&caller), &name, query.force).await?;
    Ok(StatusCode::NO_CONTENT)
}
