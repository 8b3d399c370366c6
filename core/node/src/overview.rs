//! The data of the overview and health pages. It uses only recorded results; doctor and scrub read the stored data.

use super::state::NodeState;
use std::sync::{MutexGuard, PoisonError};
use stead_client::wire;
use stead_module::codes::Code;

/// The node's identity and release.
pub(super) fn facts(node: &NodeState) -> wire::NodeFacts {
    wire::NodeFacts {
        id: node.read.node.to_string(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        uptime_s: node.uptime().as_secs(),
        started: node.started,
        endpoints: node.public_endpoints(),
    }
}

fn found(node: &NodeState) -> MutexGuard<'_, wire::Upkeep> {
    node.found.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Remembers a scrub.
pub(super) fn scrubbed(node: &NodeState, result: &wire::Scrubbed) {
    found(node).scrub = Some(wire::LastScrub { at: node.read.now(), result: result.clone() });
}

/// Remembers a collection.
pub(super) fn collected(node: &NodeState, result: &wire::Collected) {
    if !result.dry_run {
        found(node).gc = Some(wire::LastCollect { at: node.read.now(), result: result.clone() });
    }
}

/// The results of the last scrub and the last GC run.
pub(super) fn upkeep(node: &NodeState) -> wire::Upkeep {
    let segments = node.read.views.segments();
    let sealed = |tenant: &_| segments.as_ref().ok()?.sealed(tenant).ok();
    let tenants = node.read.views.tenants();
    wire::Upkeep {
        checkpoint: node.raft_status().map(|raft| wire::LastCheckpoint {
            applied: raft.applied.unwrap_or_default(),
            durable: raft.durable.unwrap_or_default(),
            wal_bytes: raft.wal_bytes,
            position: node.read.views.position(&node.read.tenant),
        }),
        sealed_segments: tenants.iter().filter_map(sealed).map(|segments| segments.len() as u64).sum(),
        ..found(node).clone()
    }
}

pub(super) fn warning(code: Code, what: String, next: String) -> wire::Warning {
    let code = code.to_string();
    let explain = format!("/api/v1/explain/{code}");
    wire::Warning { code, what, next, explain, critical: false }
}
