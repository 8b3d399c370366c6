//! Health checks of the other members: reachability, replica sync, and the problems that they report themselves.

use super::storage::{BLOCKS, REDUNDANCY};
use crate::doctor::{fail, ok, warn};
use crate::members;
use crate::state::NodeState;
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::{Check, Verdict};
use stead_cluster::{CONNECT_STEP, NodeStatus, RaftLog};
use stead_event::NodeId;
use stead_module::codes::{self, Code};
use stead_module::{Host, MemberError};

const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for getting the member list from the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

stead_module::requests! {
    /// Asks for the failed checks.
    Health -> Vec<Check>;
}

/// Reports this node's failed checks to its peers.
pub(crate) fn serve_peers(node: &Arc<NodeState>) {
    node.registry.handle(crate::CORE, node, |node, Health| {
        // Every node runs the cluster-wide reference check itself, so only a loss is worth forwarding.
        let is_forwarded = |check: &Check| match check.verdict {
            Verdict::Ok => false,
            Verdict::Warn => ![BLOCKS, REDUNDANCY].contains(&check.name.as_str()),
            Verdict::Fail => true,
        };
        let checks = super::local_checks(&node)
            .into_iter()
            .filter(|(code, _)| *code != stead_module::ADVICE.code)
            .map(|(_, check)| check);
        std::future::ready(Ok(checks.filter(is_forwarded).collect::<Vec<_>>()))
    });
}

/// Fails if this node refuses a member because of its release.
pub(super) fn releases(node: &NodeState) -> Option<Check> {
    let outdated = node.running.as_ref()?.raft.outdated_peers();
    let (_, reason) = outdated.first()?;

    let message = match outdated.len() {
        1 => reason.clone(),
        members => format!("{members} members are refused: {reason}"),
    };
    Some(crate::doctor::fail("old members", message, stead_cluster::UPGRADE_STEP))
}

/// Returns no checks for a single node.
pub(super) async fn checks(node: &NodeState) -> Vec<(Code, Check)> {
    let unknown = |reason: &str, next: &str| {
        let message = format!("the state of the other nodes is unknown: {reason}");
        vec![(codes::NODE_OFFLINE, warn("nodes", message, next))]
    };
    let (raft, host) = match &node.running {
        Some(running) if running.raft.block_placement().is_some() => (&running.raft, &running.host),
        None if !matches!(members::read(&node.data), Ok(None)) => {
            return unknown("this member is stopped", "start it, or run this command on another member");
        }
        _ => return Vec::new(),
    };
    let (members, disconnected) =
        tokio::join!(tokio::time::timeout(LEADER_TIMEOUT, raft.nodes()), connections(raft));
    let members = members.unwrap_or_default();

    // A missing connection comes first, because it may explain the other findings.
    let mut checks = Vec::from_iter(disconnected.map(|check| (codes::NODE_OFFLINE, check)));
    if members.iter().all(|member| member.up.is_none()) {
        checks.extend(unknown("no leader is reachable", "check the network and the other nodes"));
        return checks;
    }

    let online: Vec<_> = members.iter().filter(|member| member.up == Some(true)).collect();
    let peers = online.iter().filter(|member| member.node != node.read.node);
    let peers: Vec<_> = peers.map(|member| member.node.clone()).collect();
    // A member with a stalled disk is offline for Raft, but is still connected and can report the cause.
    let mut reachable = peers.clone();
    for (peer, _, traffic) in raft.traffic() {
        if traffic.is_some() && !reachable.contains(&peer) {
            reachable.push(peer);
        }
    }
    let (sync, reported) =
        tokio::join!(replication(raft, &members, &online, &peers), peer_problems(host, &members, &reachable));
    checks.extend([(codes::NODE_OFFLINE, reachability(node, &members)), (codes::REDUCED_REDUNDANCY, sync)]);
    checks.extend(reported.into_iter().map(|check| (codes::PEER_UNHEALTHY, check)));
    checks
}

/// Warns if running members cannot connect to each other.
async fn connections(raft: &RaftLog) -> Option<Check> {
    let pairs = raft.disconnected_pairs().await;
    if pairs.is_empty() {
        return None;
    }

    let pairs = pairs
        .iter()
        .map(|(one, other)| format!("{} and {}", raft.display_name(one), raft.display_name(other)));
    let message =
        format!("these nodes run, but cannot connect to each other: {}", Vec::from_iter(pairs).join("; "));
    Some(warn("connections", message, CONNECT_STEP))
}

fn reachability(node: &NodeState, members: &[NodeStatus]) -> Check {
    let absent = members.iter().filter(|member| member.up != Some(true));
    let (asleep, offline): (Vec<_>, Vec<_>) = absent.partition(|member| member.asleep);
    let online = members.len() - asleep.len() - offline.len();
    let mut message = format!("{online}/{} nodes online", members.len());
    for (state, members) in [("asleep", &asleep), ("offline", &offline)] {
        if !members.is_empty() {
            message += &format!("; {state}: {}", names(members));
        }
    }
    let next = "start the offline nodes, or replace them: see `stead guide replacing-a-node`";
    if offline.is_empty() {
        ok("nodes", message)
    } else if node.findings.references().is_some_and(|report| report.unverified > 0) {
        fail("nodes", format!("{message}; some data is unreadable without them"), next)
    } else {
        warn("nodes", message, next)
    }
}

async fn replication(
    raft: &RaftLog,
    members: &[NodeStatus],
    online: &[&NodeStatus],
    peers: &[NodeId],
) -> Check {
    let in_sync = raft.in_sync(peers).await;
    let is_syncing =
        |member: &&NodeStatus| !member.witness && !member.asleep && !in_sync.contains(&member.node);
    let syncing: Vec<_> = online.iter().copied().filter(is_syncing).collect();
    if syncing.is_empty() {
        return ok("replication", "all online nodes are in sync");
    }
    let message = format!("replicas are not verified yet on {}", names(&syncing));
    let is_awaited = |member: &NodeStatus| member.up != Some(true) && !member.asleep && !member.out;
    let next = match members.iter().any(is_awaited) {
        true => {
            "start the offline nodes; a restarted node must compare its replicas with them, or wait until theirs are reassigned"
        }
        false => "wait for the sync to finish; `stead node list` shows its progress",
    };
    warn("replication", message, next)
}

/// A peer's problem degrades this node's health. Lost data is critical on every node.
async fn peer_problems(host: &Host, members: &[NodeStatus], peers: &[NodeId]) -> Vec<Check> {
    let mut problems = Vec::new();
    let requests = Vec::from_iter(peers.iter().map(|peer| host.request(peer, &Health, PEER_TIMEOUT)));
    for (peer, reply) in peers.iter().zip(join_all(requests).await) {
        let member = members.iter().find(|member| member.node == *peer);
        let name = names(member.as_slice());
        let checks = match reply {
            Ok(checks) => checks,
            Err(MemberError::Unsupported) => continue,
            Err(error) => {
                tracing::warn!(node = %peer, %error, "cannot read a peer's health; omitting its checks");
                continue;
            }
        };
        for check in checks {
            let verdict = if check.name == BLOCKS { fail } else { warn };
            let message = format!("node {name}, {}: {}", check.name, check.message);
            problems.push(verdict("peers", message, format!("on {name}: {}", check.next)));
        }
    }
    problems
}

fn names(members: &[&NodeStatus]) -> String {
    let names = members.iter().map(|member| match member.label.as_str() {
        "" => member.node.short().to_string(),
        label => label.to_owned(),
    });
    names.collect::<Vec<_>>().join(", ")
}
