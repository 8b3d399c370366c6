//! The health model behind `status`, `doctor`, the metrics and the console.
//!
//! Health is the worst verdict among the checks: `warn` is degraded and `fail` is critical. A check that could not
//! look warns. Expensive work runs in [`monitor`], in scrub or in doctor, and leaves its result in [`Findings`].

mod cluster;
mod findings;
mod locate;
mod monitor;
mod protection;
mod references;
pub(super) mod removed;
mod storage;
pub(super) mod verify;
mod walk;

pub(super) use cluster::serve_peers;
pub(super) use findings::Findings;
pub(super) use monitor::spawn;
pub(super) use references::check as check_references;
pub(super) use references::repair_from_backups;

use super::state::NodeState;
use super::{doctor, last_backup, overview, quarantine, wal};
use std::collections::BTreeMap;
use std::time::Duration;
use stead_client::wire::{Check, Verdict, Warning};
use stead_module::codes::{self, Code};

/// A local check. It runs every few seconds and on stopped directories, so it must be cheap and must not use the network.
type CheckFn = fn(&NodeState) -> Check;

/// The local checks, each with the error code of its warning. To add a check, add a line.
const CHECKS: &[(Code, CheckFn)] = &[
    (codes::KEY_FILE, doctor::private_files),
    (codes::SETTINGS, doctor::settings),
    (codes::DISK_FULL, doctor::space),
    (codes::CLOCK_SKEW, doctor::clock),
    (codes::STATE_DAMAGED, doctor::views),
];

/// The checks of stored data. They follow the `disks` check, because a failed disk explains their findings.
const DATA_CHECKS: &[(Code, CheckFn)] = &[
    (codes::BLOCK_DAMAGED, storage::blocks),
    (codes::RAFT_DAMAGED, wal::check),
    (codes::QUARANTINED, quarantine::check),
    (codes::BACKUP_DAMAGED, last_backup::check),
];

/// How long a request waits for the first reference check of this process.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a request waits for the other voters.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// The results of all checks.
pub(super) struct Report(Vec<(Code, Check)>);

impl Report {
    pub fn add(&mut self, code: Code, checks: Vec<Check>) {
        self.0.extend(checks.into_iter().map(|check| (code, check)));
    }

    /// The checks that did not pass, critical ones first.
    pub fn warnings(&self) -> Vec<Warning> {
        let failed = self.0.iter().filter(|(_, check)| check.verdict != Verdict::Ok);
        let mut warnings: Vec<_> = failed
            .map(|(code, check)| Warning {
                critical: check.verdict == Verdict::Fail,
                ..overview::warning(*code, check.message.clone(), check.next.clone())
            })
            .collect();
        warnings.sort_by_key(|warning| !warning.critical);
        warnings
    }

    pub fn into_checks(self) -> impl Iterator<Item = Check> {
        self.0.into_iter().map(|(_, check)| check)
    }

    fn update_metrics(&self, node: &NodeState) {
        let mut levels = BTreeMap::<String, u64>::new();
        for (_, check) in &self.0 {
            let level = levels.entry(check.name.clone()).or_default();
            *level = (*level).max(check.verdict as u64);
        }
        let objects = node.findings.references().into_iter().flat_map(|report| {
            [("degraded", report.degraded), ("unverified", report.unverified), ("lost", report.lost)]
        });
        let objects = objects.map(|(state, count)| (state.to_owned(), count));
        node.read.metrics.set_health(levels, objects.collect());
    }
}

/// Runs all checks and updates the metrics.
pub(super) async fn evaluate(node: &NodeState) -> Report {
    evaluate_within(node, QUORUM_TIMEOUT).await
}

/// [`evaluate`] with another timeout for the quorum check.
pub(super) async fn evaluate_within(node: &NodeState, quorum_timeout: Duration) -> Report {
    let (remote, ()) = tokio::join!(remote_checks(node, quorum_timeout), wait_for_references(node));
    report_with(node, remote)
}

/// Waits for the first check of block references. After the timeout, the `blocks` check reports them as unverified.
async fn wait_for_references(node: &NodeState) {
    let _ = tokio::time::timeout(FIRST_CHECK_TIMEOUT, references::first_check(node)).await;
}

/// The checks that query other nodes.
async fn remote_checks(node: &NodeState, quorum_timeout: Duration) -> Vec<(Code, Check)> {
    let (consensus, cluster) =
        tokio::join!(doctor::consensus_within(node, quorum_timeout), cluster::checks(node));
    let mut checks = vec![(codes::UNAVAILABLE, consensus)];
    checks.extend(cluster);
    checks
}

/// Runs the local checks, adds the results of [`remote_checks`], and updates the metrics.
fn report_with(node: &NodeState, remote: Vec<(Code, Check)>) -> Report {
    let mut report = Report(local_checks(node));
    report.0.extend(remote);
    report.update_metrics(node);
    report
}

fn local_checks(node: &NodeState) -> Vec<(Code, Check)> {
    // The other checks would wait for the disk.
    if let Some(check) = wal::stall(node) {
        return vec![(codes::RAFT_DAMAGED, check)];
    }
    let pool = node.disk_pool();
    let run = |(code, check): &(Code, CheckFn)| (*code, check(node));
    let mut checks: Vec<_> = CHECKS.iter().map(run).collect();
    checks.push((codes::BLOCK_DAMAGED, storage::disks(node, &pool)));
    checks.extend(DATA_CHECKS.iter().map(run));
    checks.extend(storage::packs(node).map(|check| (codes::BLOCK_DAMAGED, check)));
    checks.extend(storage::redundancy(node).map(|check| (codes::REDUCED_REDUNDANCY, check)));
    checks.extend(protection::checks(node, &pool));
    checks.extend(crate::disks::keys::check(node).map(|check| (codes::KEY_FILE, check)));
    checks.extend(node.disks.check_repairs().map(|check| (codes::LOG_DAMAGED, check)));
    checks.extend(crate::links::check(node).map(|check| (codes::LINK_DOWN, check)));
    checks.extend(cluster::releases(node).map(|check| (codes::CLUSTER, check)));
    checks.extend(crate::archive::check(node));
    for (tenant, damage) in node.findings.damaged_logs() {
        let next = codes::next_step(codes::LOG_DAMAGED);
        checks.push((codes::LOG_DAMAGED, doctor::fail(&format!("log of {tenant}"), damage, next)));
    }
    checks.extend(node.registry.checks());
    checks
}
