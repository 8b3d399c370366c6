//! Reports rolled-back and diverged members to the operator, as an exit status and as a health check.

use super::doctor::{fail, ok};
use super::state::NodeState;
use std::path::Path;
use stead_client::wire::Check;
use stead_cluster::{Quarantine, QuarantineKind};
use stead_module::Failure;
use stead_module::codes;

/// Fails if the directory is quarantined. Call it before opening the log, which may truncate files.
pub(super) fn ensure_absent(data: &Path) -> Result<(), Failure> {
    let Some(quarantine) = Quarantine::read(&data.join("raft")) else {
        return Ok(());
    };
    Err(match quarantine.kind {
        QuarantineKind::Diverged => Failure::new(codes::QUARANTINED, quarantine.to_string()),
        _ => refused_copy(quarantine.to_string()),
    })
}

fn refused_copy(reason: String) -> Failure {
    Failure::new(codes::START, reason).next(
        "Run the node from its current directory only. If that is lost, join with an empty directory and run \
         `stead approve CODE --instead-of NODE`. If the whole cluster is lost, run `stead cluster recover` here.",
    )
}

/// The error that a refused node exits with. A duplicate process leaves no marker.
pub(super) fn failure(data: &Path, reason: String) -> Failure {
    ensure_absent(data).err().unwrap_or_else(|| refused_copy(reason))
}

/// Fails if this node or one of its peers is quarantined.
pub(super) fn check(node: &NodeState) -> Check {
    const NAME: &str = "quarantine";
    if let Err(failure) = ensure_absent(&node.data) {
        return fail(NAME, failure.message, failure.next);
    }
    let Some(running) = &node.running else {
        return ok(NAME, "this directory is not quarantined");
    };
    let (peers, reasons): (Vec<_>, Vec<_>) = running.raft.quarantined_peers().into_iter().unzip();
    let Some(first) = peers.first() else {
        return ok(NAME, "no member is quarantined");
    };
    let next = format!(
        "start all offline members, then replace the refused node: `stead approve CODE --instead-of {}`; without a quorum, see `stead explain {}`",
        first.short(),
        codes::QUARANTINED
    );
    fail(NAME, reasons.join("; "), next)
}
