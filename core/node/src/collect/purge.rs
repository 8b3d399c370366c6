//! Frees what is not in blocks: the logs and tables of deleted tenants, and the unused pages of the views.

use crate::root;
use crate::state::NodeState;
use stead_event::Tenant;
use stead_log::purge::{KIND, MODULE};
use stead_module::api::ApiError;
use stead_module::state::feature;
use stead_objects::ObjectError;
use stead_runtime::blocking;
use stead_view::{compact, pending_purges, remove_purged_logs};

/// An online member that lags by more entries may be copying the logs, which must then stay readable.
const MAX_LAG: u64 = 1024;

/// The reason why an event of this kind, which removes lines from the logs, cannot be appended now.
pub(crate) async fn obstacle(node: &NodeState, kind: &str) -> Result<Option<String>, ApiError> {
    let raft = &node.running()?.raft;
    if let Some((_, name)) = raft.members_lacking(&feature(MODULE, kind)).pop() {
        return Ok(Some(format!("node {name} has not reported support for it")));
    }
    let mut members = raft.nodes().await.into_iter();
    let lagging = members.find(|member| member.up == Some(true) && member.behind > Some(MAX_LAG));
    Ok(lagging.map(|member| format!("node {} is catching up", member.label)))
}

/// Removes the logs and tables of deleted tenants. Their sealed segments then become garbage.
pub(super) async fn deleted_tenants(node: &NodeState) -> Result<(), ApiError> {
    let write = &node.running()?.write;
    loop {
        let views = node.read.views.clone();
        let pending = blocking(move || pending_purges(&views)).await?;
        if pending.is_empty() {
            break;
        }
        if let Some(reason) = obstacle(node, KIND).await? {
            tracing::info!(reason, "postponing the purge of deleted tenants");
            break;
        }
        for purge in pending {
            let body = purge.body().map_err(|error| ApiError::internal(error.to_string()))?;
            let appended = root::append(write, Tenant::system(), Vec::new(), body).await;
            appended.map_err(ObjectError::from)?;
        }
    }
    let views = node.read.views.clone();
    for tenant in blocking(move || remove_purged_logs(&views)).await? {
        node.findings.record_log(tenant.as_str(), None).await;
        tracing::info!(%tenant, "removed the log of a deleted tenant");
    }
    Ok(())
}

/// Compacts the views if that is worthwhile, or to `erase` removed rows. Returns whether it did.
pub(super) async fn compact_views(node: &NodeState, erase: bool) -> bool {
    let views = node.read.views.clone();
    let compacted = blocking(move || compact(&views, erase)).await;
    match &compacted {
        Ok(None) if erase => {
            tracing::warn!("cannot erase the views during a rebuild, or without space for a copy")
        }
        Ok(None) => {}
        Ok(Some(sizes)) => tracing::info!(
            before_bytes = sizes.before_bytes,
            after_bytes = sizes.after_bytes,
            "compacted the views"
        ),
        Err(error) => tracing::warn!(%error, "cannot compact the views"),
    }
    matches!(compacted, Ok(Some(_)))
}
