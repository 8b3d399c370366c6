//! Waits for a new member to catch up, and undoes a join that never starts.

use crate::state::NodeState;
use crate::{members, overview, removal};
use stead_cluster::{CONNECT_STEP, ClusterError};
use stead_event::NodeId;
use stead_module::api::{ApiError, Progress, wire};
use stead_module::codes;

/// Returns once the member has caught up, and otherwise fails with the cause.
pub(super) async fn wait(
    state: &NodeState,
    node: &NodeId,
    request: wire::CatchUp,
    progress: Progress,
) -> Result<wire::CaughtUp, ApiError> {
    let raft = &state.running()?.raft;
    let term = raft.status().term;
    let on_progress = |done, total| progress(wire::Progress { done, total });
    let result = raft.wait_for_member(node, &on_progress).await;
    let name = raft.display_name(node);

    if let Err(stalled) = result {
        // The cluster would otherwise assign replicas to a member that never stores them.
        let is_undone = request.undo_join && stalled.has_nothing && undo(state, node, term).await;
        let is_member = raft.peer_ids().iter().any(|(peer, _)| peer == node);

        let remedy = stalled.next;
        let next = if is_undone {
            format!("{remedy}. The join was undone: stop {name}, empty its data directory and join again")
        } else if is_member {
            let id = node.short();
            format!(
                "{remedy}. It resumes the join whenever it runs; to give up, run `stead node remove {id}`"
            )
        } else {
            remedy.to_owned()
        };
        let message = format!("node {name} has not caught up: {}", stalled.cause);
        return Err(members::api_error(ClusterError::Refused(message)).next(next));
    }

    let apart = raft.members_not_connected_to(node).await;
    let warnings = apart.iter().map(|member| {
        let message = format!("{name} and {} cannot connect to each other", raft.display_name(member));
        overview::warning(codes::NODE_OFFLINE, message, CONNECT_STEP.to_owned())
    });
    Ok(wire::CaughtUp { node: node.to_string(), warnings: warnings.collect() })
}

/// Returns whether the member was removed.
async fn undo(state: &NodeState, node: &NodeId, term: u64) -> bool {
    removal::undo_join(state, node, term).await.unwrap_or_else(|error| {
        tracing::warn!(%node, ?error, "cannot undo a failed join");
        false
    })
}
