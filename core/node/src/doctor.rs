//! `doctor`: runs the expensive checks, then reports every check of [`super::health`] with its next step.

use super::health;
use super::key_files;
use super::members::voting;
use super::state::NodeState;
use rustix::process::{Resource, getrlimit};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::{Check, Doctor, Health, ReferenceReport};
use stead_placement::votes::quorum;
use stead_runtime::free_bytes;

/// How long doctor waits for the other voters.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(30);
/// Files that only their owner may read.
const PRIVATE: [&str; 3] = ["node.key", "secret.key", "root.json"];
/// Open files below which a busy node runs out.
const FILES: u64 = 4096;

pub(super) use stead_module::health::{fail, ok, warn};

/// The health checks with fresh findings, plus advisory checks that do not affect health.
pub(super) async fn examine(node: &NodeState) -> Doctor {
    let mut checks = vec![directory(node), files()];
    checks.extend(logs(node).await);
    // The `blocks` check reports a failure of the reference check.
    if let Ok(references) = health::check_references(node).await {
        checks.push(sealed(node, &references));
    }
    let mut report = health::evaluate_within(node, QUORUM_TIMEOUT).await;
    // On a running node, the modules check their own journals.
    if node.running.is_none() {
        report.add(stead_module::codes::BLOCK_DAMAGED, crate::scrub::journals::check(node).await);
    }
    let health = Some(Health::of(&report.warnings()));
    checks.extend(report.into_checks());
    // Other checks report unreadable views and missing keys.
    checks.extend(crate::last_backup::coverage(node).await);
    Doctor { health, checks }
}

fn directory(node: &NodeState) -> Check {
    let path = node.data.display();
    match std::fs::metadata(&node.data) {
        Ok(meta) if meta.mode() & 0o077 != 0 => warn(
            "directory",
            format!("{path} is accessible to other users (mode {:o})", meta.mode() & 0o777),
            format!("run `chmod 700 {path}`"),
        ),
        Ok(_) if rustix::fs::access(&node.data, rustix::fs::Access::WRITE_OK).is_err() => warn(
            "directory",
            format!("{path} is read-only, so a node cannot start on it"),
            "make it writable before `stead up`",
        ),
        Ok(_) => ok("directory", format!("{path} exists and is private")),
        Err(e) => fail("directory", format!("cannot access {path}: {e}"), "check that the disk is mounted"),
    }
}

pub(super) fn private_files(node: &NodeState) -> Check {
    if let Err(failure) = key_files::check_shared(node).and_then(|()| key_files::check_identity(node)) {
        return fail("keys", failure.message, failure.next);
    }
    let keyring = Some(stead_auth::keyring::FILE).filter(|name| node.data.join(name).exists());
    for name in PRIVATE.into_iter().chain(keyring) {
        let path = node.data.join(name);
        match std::fs::metadata(&path) {
            Ok(meta) if meta.mode() & 0o077 != 0 => {
                let message =
                    format!("{} is readable by other users (mode {:o})", path.display(), meta.mode() & 0o777);
                return fail(
                    "keys",
                    message,
                    format!("run `chmod 600 {}`, and rotate any exposed credentials", path.display()),
                );
            }
            Ok(_) => {}
            Err(e) => {
                let message = format!("cannot access {}: {e}", path.display());
                return fail("keys", message, "copy it from another member or from a restored backup");
            }
        }
    }
    ok("keys", "the key files are complete, and readable only by their owner")
}

pub(super) fn settings(node: &NodeState) -> Check {
    match node.live.schema().read_file(&node.data) {
        Ok(_) => ok("settings", "stead.toml is valid or absent"),
        Err(failure) => fail("settings", failure.message, failure.next),
    }
}

pub(super) fn space(node: &NodeState) -> Check {
    const BLOCK_BYTES: u64 = 1 << 20;
    let reserve = super::opening::reserve(&node.data, node.live.initial());
    let general = "see `stead du`. `stead gc --bucket NAME --free-now` permanently drops one \
                   bucket's history, and `stead gc --free-now` the trash and all history";
    let next = || {
        let advice = stead_module::bucket_history::full_disk_advice(&node.read, true);
        format!("free space on the disk; {}", advice.as_deref().unwrap_or(general))
    };
    if node.disks.is_active() && node.read.store.space().0 < BLOCK_BYTES {
        let next = format!("add a disk with `stead disk add`, or {}", next());
        return fail("disk", "too few disks have free space: uploads are refused", next);
    }
    match free_bytes(&node.data) {
        Ok(free) => {
            let [shown, limit] = [free, reserve].map(stead_module::text::size);
            // Uploads stop just above the reserve, so they alone never bring the free space below it.
            if free < reserve || !node.read.store.has_space_for(BLOCK_BYTES) {
                fail("disk", format!("{shown} free: writes are refused, to keep {limit} in reserve"), next())
            } else if free < reserve.saturating_mul(8) {
                warn("disk", format!("{shown} free, of which {limit} is reserved"), next())
            } else {
                ok("disk", format!("{shown} free"))
            }
        }
        Err(e) => {
            warn("disk", format!("cannot determine the free space: {e}"), "check that the disk is mounted")
        }
    }
}

pub(super) use super::clock::check as clock;

pub(super) fn files() -> Check {
    match getrlimit(Resource::Nofile).maximum {
        Some(limit) if limit < FILES => warn(
            "open files",
            format!("the open file limit is {limit}, and each connection uses one"),
            "raise the limit: `ulimit -n`, or LimitNOFILE= in a systemd unit",
        ),
        _ => ok("open files", "the limit is high enough"),
    }
}

async fn logs(node: &NodeState) -> Vec<Check> {
    let mut checks = Vec::new();
    for tenant in node.read.views.tenants() {
        let name = format!("log of {tenant}");
        checks.push(match node.verify_log(tenant, Arc::new(|_| {})).await {
            Ok(log) => match log.damage {
                None => ok(&name, format!("hash chain verified up to position {}", log.position)),
                // Recorded as a finding, which the health checks report.
                Some(_) => continue,
            },
            Err(error) => fail(&name, error.body.detail, error.body.next),
        });
    }
    checks
}

pub(super) fn views(node: &NodeState) -> Check {
    let folded = node.read.views.position(&node.read.tenant);
    let head = node.read.tail.head(&node.read.tenant).seq;
    let next = "run `stead view rebuild`";
    match node.read.views.names().and_then(|names| names.buckets()) {
        Err(e) => fail("views", e.to_string(), next),
        Ok(_) if folded < head && node.running.is_none() => {
            warn("views", format!("the views are at {folded}, the log at {head}"), next)
        }
        Ok(_) => ok("views", format!("readable at position {folded}")),
    }
}

fn sealed(node: &NodeState, references: &ReferenceReport) -> Check {
    let count = super::overview::upkeep(node).sealed_segments;
    if count == 0 || references.is_ok() && references.skipped == 0 {
        return ok("sealed segments", format!("{count} sealed, all also stored as blocks"));
    }
    match references.affected.iter().find(|object| object.kind == "segment") {
        Some(segment) => warn(
            "sealed segments",
            format!("blocks of {segment} are missing"),
            "run `stead scrub` on the running node",
        ),
        None => ok("sealed segments", format!("{count} sealed; the blocks check covers their copies")),
    }
}

/// Checks that a quorum responds. The local Raft state is not enough, because a partitioned node keeps its last role.
async fn consensus(node: &NodeState) -> Check {
    let Some(running) = &node.running else {
        return raft(node);
    };
    let votes = running.raft.votes().await;
    if running.raft.is_removed() || votes.iter().all(|(up, all)| *up >= quorum(*all)) {
        return raft(node);
    }
    fail(
        "consensus",
        format!("{}: writes are unavailable", voting(&votes)),
        "run `stead node list` and start the offline nodes",
    )
}

/// The consensus check with a timeout.
pub(super) async fn consensus_within(node: &NodeState, timeout: Duration) -> Check {
    let found = tokio::time::timeout(timeout, consensus(node)).await;
    found.unwrap_or_else(|_| {
        let message = format!("no quorum confirmed within {timeout:?}");
        fail("consensus", message, "run `stead node list` to see which nodes are offline")
    })
}

/// Checks the local Raft state, without any request.
fn raft(node: &NodeState) -> Check {
    let Some(running) = &node.running else {
        return ok("consensus", "the node is not running; checked the data directory only");
    };
    if running.raft.is_removed() {
        return fail(
            "consensus",
            "this node was removed from the cluster",
            "to rejoin, start it with an empty data directory; keep this one for `stead disk import` if the cluster has lost blocks",
        );
    }
    if let Some(error) = running.raft.failed() {
        return fail(
            "consensus",
            format!("consensus stopped: {error}"),
            "check the node's log, then restart it",
        );
    }
    let status = running.raft.status();
    let leader_name = running.raft.leader_name().map(|id| running.raft.display_name(&id));
    match status.leader {
        Some(leader) => ok(
            "consensus",
            format!(
                "term {}, leader {}, {}",
                status.term,
                leader_name.unwrap_or_else(|| leader.to_string()),
                stead_module::text::count(status.voters.len() as u64, "voter")
            ),
        ),
        None => fail("consensus", "no leader: writes are unavailable", "check the node's log"),
    }
}
