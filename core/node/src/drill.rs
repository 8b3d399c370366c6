//! Drills: what may fail fails for a while, where everything is forecast to go on.

use super::members;
use super::state::NodeState;
use std::sync::Arc;
use stead_client::wire::{self, ClusterNode, NodeLoss};
use stead_cluster::{ClusterError, RaftLog};
use stead_event::NodeId;
use stead_module::api::ApiError;

/// Finds what is meant, forecasts what its failure does now, and cuts it off unless something is forecast to stop.
pub(super) async fn begin(
    raft: &Arc<RaftLog>,
    node: &NodeState,
    wanted: &wire::BeginDrill,
) -> Result<wire::Drill, ApiError> {
    if !(5..=600).contains(&wanted.seconds) {
        return Err(ApiError::invalid("a drill must last 5 to 600 seconds"));
    }
    let cluster = members::cluster(raft, node).await;
    let loss = find(&cluster, &wanted.what)?.clone();
    let cut: Vec<&ClusterNode> = cluster.nodes.iter().filter(|node| loss.ids.contains(&node.id)).collect();
    let drill = wire::Drill { leader: cut.iter().any(|node| node.leader), seconds: wanted.seconds, loss };
    if wanted.forecast_only {
        return Ok(drill);
    }
    if let Some(why) = unsafe_now(&drill.loss, &cut) {
        return Err(refused(why).next("`stead cluster can-lose` shows which failures the cluster tolerates"));
    }
    let nodes: Vec<NodeId> = cut.iter().map(|node| NodeId(node.id.clone())).collect();
    raft.drill(&nodes, wanted.seconds).await.map_err(members::api_error)?;
    Ok(drill)
}

fn refused(why: String) -> ApiError {
    members::api_error(ClusterError::Refused(why))
}

/// Why it is not safe to try.
fn unsafe_now(loss: &NodeLoss, cut: &[&ClusterNode]) -> Option<String> {
    let what = format!("{} {}", loss.kind, loss.name);
    if let Some(away) = cut.iter().find(|node| node.state != "up") {
        return Some(format!("cannot run a drill on {what}: {} is already offline", away.name));
    }
    if cut.iter().any(|node| node.this) {
        return Some(format!("a drill on {what} would isolate this node; run it from another node"));
    }
    match (loss.service_goes_on, loss.data_stays) {
        (true, true) => None,
        (false, _) if loss.votes < loss.quorum => Some(format!(
            "losing {what} would break the quorum: {} of {} required voters would remain",
            loss.votes, loss.quorum
        )),
        _ if loss.unverified => Some(format!("the replicas outside {what} are not verified yet")),
        _ => Some(format!("some data has no replica outside {what}")),
    }
}

/// The failure that is meant.
fn find<'a>(cluster: &'a wire::Cluster, what: &str) -> Result<&'a NodeLoss, ApiError> {
    let named = |loss: &&NodeLoss| loss.name == what || format!("{} {}", loss.kind, loss.name) == what;
    let of_node = |loss: &&NodeLoss| {
        let mut ids = loss.ids.iter();
        what.len() >= 4 && loss.kind == "node" && ids.any(|id| id.starts_with(what))
    };
    let mut found: Vec<&NodeLoss> = cluster.losses.iter().filter(named).collect();
    if found.is_empty() {
        found = cluster.losses.iter().filter(of_node).collect();
    }
    match found[..] {
        [one] => Ok(one),
        [] => Err(refused(format!("no node or failure domain is named {what:?}"))
            .next("`stead cluster can-lose` lists the nodes and failure domains")),
        _ => {
            let kinds: Vec<String> =
                found.iter().map(|loss| format!("{} {}", loss.kind, loss.name)).collect();
            Err(refused(format!("{what:?} is ambiguous: {}", kinds.join(" or ")))
                .next("specify the kind and name, or a node id"))
        }
    }
}
