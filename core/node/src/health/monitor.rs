//! Background tasks that keep health current.
//!
//! The reference check runs at startup, after a storage fault, when a member comes or goes, and repeatedly while it has
//! findings. A healthy, stable node does not repeat it.

use super::references;
use crate::Ambient;
use crate::state::NodeState;
use std::sync::Arc;
use std::time::Duration;
use stead_block::PackStore;
use stead_client::wire::Health;
use stead_module::health::LatestChecks;
use stead_runtime::blocking;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(5);
const MAX_REMOTE_INTERVAL: Duration = Duration::from_secs(60);
/// The pause before a repeated reference check, as a multiple of the last one's duration.
const PAUSE_FACTOR: u32 = 20;
/// The part of a check's duration that does not count towards the pause, because it may be spent waiting for peers.
const WAIT_ALLOWANCE: Duration = Duration::from_secs(7);

pub(crate) fn spawn(ambient: &Ambient, node: &Arc<NodeState>) {
    ambient.until_stopped("health", report_changes(node.clone()));
    ambient.until_stopped("reference-check", recheck(node.clone()));
    // The operator may have restored a damaged log while the node was stopped.
    let node = node.clone();
    ambient.until_stopped("log-check", async move { node.reverify_logs(false).await });
}

/// Refreshes the metrics and [`LatestChecks`], and logs each change of health.
async fn report_changes(node: Arc<NodeState>) {
    let mut previous = Health::Healthy;
    let (latest, receiver) = watch::channel((node.read.clock.instant(), Vec::new()));
    node.registry.provide(crate::CORE, Arc::new(LatestChecks(receiver)));
    let mut remote = Vec::new();
    let mut remote_due = Instant::now();
    loop {
        if Instant::now() >= remote_due {
            let checks = super::remote_checks(&node, super::QUORUM_TIMEOUT);
            (remote, ()) = tokio::join!(checks, super::wait_for_references(&node));
            let peers = node.running.as_ref().map(|running| running.raft.peer_ids().len());
            remote_due = Instant::now() + remote_interval(peers.unwrap_or(0));
        }
        let report = super::report_with(&node, remote.clone());
        let warnings = report.warnings();
        latest.send_replace((node.read.clock.instant(), report.into_checks().collect()));
        let health = Health::of(&warnings);
        let reason = warnings.first().map(|warning| warning.what.as_str());
        match health {
            _ if health == previous => {}
            Health::Critical => tracing::warn!(%health, reason, "health changed"),
            _ => tracing::info!(%health, reason, "health changed"),
        }
        previous = health;
        sleep(POLL_INTERVAL).await;
    }
}

/// The remote checks query every peer. One second per peer keeps each node's request rate constant as the cluster grows.
fn remote_interval(peers: usize) -> Duration {
    Duration::from_secs(peers as u64).clamp(POLL_INTERVAL, MAX_REMOTE_INTERVAL)
}

async fn recheck(node: Arc<NodeState>) {
    let Some(running) = &node.running else { return };
    let (mut repaired_faults, mut checked_faults, mut checked_members) = (0, 0, Vec::new());
    let mut not_before = Instant::now();
    loop {
        let store = node.read.store.clone();
        blocking(move || store.packs().map(PackStore::check_packs)).await;
        let faults = node.read.store.packs().map_or(0, PackStore::fault_count)
            + node.disks.pool().map_or(0, |pool| pool.version());
        if std::mem::replace(&mut repaired_faults, faults) != faults {
            running.raft.request_repair();
        }
        let members = running.raft.nodes().await.into_iter();
        let members: Vec<_> = members.map(|member| (member.number, member.up)).collect();
        let is_clean =
            matches!(&*node.findings.latest.borrow(), Some(Ok(report)) if report.affected.is_empty());
        let is_due = (!is_clean || faults != checked_faults) && Instant::now() >= not_before;
        if is_due || members != checked_members {
            (checked_faults, checked_members) = (faults, members);
            let started = Instant::now();
            if let Err(error) = references::check(&node).await {
                tracing::warn!(%error, "the reference check failed");
            }
            let elapsed = started.elapsed();
            not_before = Instant::now() + elapsed * 2 + elapsed.saturating_sub(WAIT_ALLOWANCE) * PAUSE_FACTOR;
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_clusters_query_their_peers_less_often() {
        let seconds = [0, 5, 43, 1000].map(|peers| remote_interval(peers).as_secs());
        assert_eq!(seconds, [5, 5, 43, 60]);
    }
}
