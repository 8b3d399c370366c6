//! Reclaiming disk space on demand: garbage collection on a full disk, and on all members at once.

use super::state::NodeState;
use super::tenants::Tenants;
use super::{ballast, collect};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_block::CollectOptions;
use stead_block::WriteGuard;
use stead_client::wire;
use stead_cluster::NodeStatus;
use stead_module::api::ApiError;
use stead_module::space::{Discard, Discardable};

/// Compacting large disks takes hours. An offline member fails much sooner, with its connection.
const TIMEOUT: Duration = Duration::from_secs(24 * 3600);

stead_module::requests! {
    Collect(wire::Collect) -> Result<wire::Collected, String>;
}

/// Makes working space for a collection, and protects uploads that start from now on.
pub(super) fn prepare(node: &NodeState) -> WriteGuard {
    ballast::release_if_full(&node.data, &node.read.space);
    node.read.store.protect_writes()
}

/// The share of garbage above which a pack is compacted. Without a grace period, no deleted block may stay in a pack.
pub(super) fn compact_percent(options: &wire::Collect) -> u8 {
    match options.grace_secs {
        Some(0) => 0,
        _ => CollectOptions::default().compact_percent,
    }
}

/// Removes the WAL's copies of deleted objects. Returns false if they remain until its segment is full.
pub(super) async fn erase_wal(raft: &stead_cluster::RaftLog) -> bool {
    let erased = raft.erase_wal().await;
    match &erased {
        Ok(true) => {}
        Ok(false) => {
            tracing::info!("a member still needs the write-ahead log; a later checkpoint removes it")
        }
        Err(error) => tracing::warn!(%error, "cannot remove deleted content from the write-ahead log"),
    }
    matches!(erased, Ok(true))
}

/// Drops the discardable data of all modules and tenants. Returns whether there was any.
pub(super) async fn discard(node: &NodeState, reason: Discard) -> Result<bool, ApiError> {
    let mut dropped = false;
    for module in node.registry.all_services::<Arc<dyn Discardable>>() {
        dropped |= module.discard(reason).await?;
    }
    Ok(dropped)
}

/// The most that [`discard`] can free.
pub(super) fn discardable_bytes(node: &NodeState) -> Result<u64, stead_module::Failure> {
    let modules = node.registry.all_services::<Arc<dyn Discardable>>();
    modules.iter().map(|module| module.discardable_bytes()).sum()
}

/// Handles collection requests from peers.
pub(super) fn serve_peers(node: &Arc<NodeState>) {
    node.registry.handle(crate::CORE, node, |node, Collect(options)| async move {
        let outcome = collect::run_as_member(&node, options).await;
        Ok(outcome.map_err(|error| format!("{error}. Next step: {}", error.body.next)))
    });
}

/// Collects on every member concurrently, and reports each member's outcome.
pub(super) async fn on_all_nodes(
    node: &NodeState,
    options: wire::Collect,
) -> Result<wire::ClusterCollected, ApiError> {
    let raft = &node.running()?.raft;
    let mut discard_error = None;
    if options.retention_secs == Some(0) && !options.dry_run {
        ballast::release_if_full(&node.data, &node.read.space);
        if let Some(tenants) = node.registry.service::<Tenants>() {
            tenants.remove_deleted().await;
        }
        // The collection runs regardless, and may free the space that a second attempt needs.
        discard_error = discard(node, Discard::Requested).await.err();
    }
    let mut replies = BTreeMap::from_iter(node.running()?.host.request_all(&Collect(options), TIMEOUT).await);
    let report = |member: NodeStatus| {
        let outcome: Result<wire::Collected, String> = match replies.remove(&member.node) {
            Some(Ok(reply)) => reply,
            Some(Err(why)) if !why.is_absent() => Err(format!("request rejected ({why})")),
            _ => Err("the node is offline".to_owned()),
        };
        wire::NodeCollected {
            id: member.node.to_string(),
            name: member.label,
            error: outcome.as_ref().err().cloned().or_else(|| {
                let error = discard_error.as_ref().filter(|_| member.node == node.read.node)?;
                Some(format!("database history was kept: {error}. Repeat the command"))
            }),
            result: outcome.ok(),
        }
    };
    let nodes = raft.nodes().await.into_iter().map(report).collect();
    Ok(wire::ClusterCollected { nodes })
}
