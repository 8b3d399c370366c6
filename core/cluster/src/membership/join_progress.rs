//! Follows a new member from another member until it has caught up, and finds the cause if it stalls.

use super::Membership;
use super::connections::{CONNECT_STEP, is_running};
use crate::consensus::{PEER_TIMEOUT, is_up};
use crate::mesh::{MeshError, Reply, Request};
use crate::reports::RepairProgress;
use futures::future::BoxFuture;
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::votes;
use tokio::time::Instant;

/// A join fails after this long without progress. It covers a restart and an election.
const STALL_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a member that has caught up may take to connect to the others.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const POLL: Duration = Duration::from_millis(100);

/// The reason why a member has not caught up.
#[derive(Clone, Debug)]
pub struct StalledJoin {
    /// The cause, with the member as "it".
    pub cause: String,
    /// The remedy.
    pub next: &'static str,
    /// The member was just approved and has not started to receive the log, so it stores no replica.
    pub has_nothing: bool,
}

/// One observation of a member.
enum Stage {
    NoLeader,
    Removed,
    CatchingUp { matched: Option<u64>, is_installing: bool, done: u64, total: u64 },
    CaughtUp,
}

impl Membership {
    pub(crate) fn wait_for_member<'a>(
        &'a self,
        node: &'a NodeId,
        on_progress: &'a (dyn Fn(u64, u64) + Send + Sync),
    ) -> BoxFuture<'a, Result<(), StalledJoin>> {
        Box::pin(async move {
            let mut deadline = Instant::now() + STALL_TIMEOUT;
            let mut target: Option<u64> = None;
            let mut furthest: Option<u64> = None;
            // A new leader knows nothing about an offline member, so only a newcomer is known to be empty.
            let mut has_nothing = self.is_newcomer(node);

            loop {
                // After the barrier, this node has the entry that admitted the member.
                if target.is_none() && self.consensus.read_barrier().await.is_ok() {
                    target = Some(self.consensus.membership_id().1);
                }
                let stage = match target {
                    Some(target) => self.observe(node, target).await,
                    None => Stage::NoLeader,
                };

                match stage {
                    Stage::CaughtUp => return Ok(()),
                    Stage::Removed => {
                        let next = "check its log, then empty its data directory and join again";
                        return Err(StalledJoin {
                            cause: "it is no longer a member".into(),
                            next,
                            has_nothing: false,
                        });
                    }
                    // An installation may take hours, and ends by itself once it receives nothing.
                    Stage::CatchingUp { matched, is_installing, done, total }
                        if is_installing || matched > furthest =>
                    {
                        on_progress(done, total);
                        furthest = furthest.max(matched);
                        has_nothing = false;
                        deadline = Instant::now() + STALL_TIMEOUT;
                    }
                    _ if Instant::now() < deadline => {}
                    Stage::NoLeader => {
                        let next = "start the offline voters";
                        return Err(StalledJoin {
                            cause: "no leader is reachable".into(),
                            next,
                            has_nothing: false,
                        });
                    }
                    Stage::CatchingUp { .. } => {
                        let (cause, next) = self.diagnose(node).await;
                        return Err(StalledJoin { cause, next, has_nothing });
                    }
                }
                tokio::time::sleep(POLL).await;
            }
        })
    }

    fn number_of(&self, node: &NodeId) -> Option<u64> {
        let numbers: Vec<u64> =
            self.consensus.select_members(|number, member| (member.name == node.0).then_some(number));
        numbers.first().copied()
    }

    /// A member has caught up if it has the entry `target`, and lags so little that it could become a voter.
    async fn observe(&self, node: &NodeId, target: u64) -> Stage {
        let Some(number) = self.number_of(node) else {
            return Stage::Removed;
        };
        let all = self.health_of_all().await.unwrap_or_default();
        let last = all.iter().filter_map(|health| health.matched).max();
        let (Some(health), Some(last)) = (all.iter().find(|health| health.number == number), last) else {
            return Stage::NoLeader;
        };

        let matched = health.matched;
        if matched >= Some(target) && votes::is_eligible(is_up(health), false, matched, last) {
            return Stage::CaughtUp;
        }

        // The leader also counts an offer that the member is about to refuse, so the member's own report comes first.
        let report = self.progress_of(node).await;
        let is_installing =
            report.as_ref().map_or(health.receives_snapshot, |report| report.installing_snapshot);
        let (done, total) = match report {
            Some(RepairProgress { fetched, missing, snapshot_lines: (lines, of), .. }) if is_installing => {
                (fetched + lines, fetched + missing + of)
            }
            _ => matched.map_or((0, 0), |matched| (matched, last)),
        };
        Stage::CatchingUp { matched, is_installing, done, total }
    }

    /// The report of a member, if it is connected to this node.
    async fn progress_of(&self, node: &NodeId) -> Option<RepairProgress> {
        let mesh = self.consensus.link.get()?;
        mesh.process(node)?;

        match mesh.try_request(node, &Request::Copies, PEER_TIMEOUT).await? {
            Reply::Copies(report) => Some(report),
            _ => None,
        }
    }

    /// The cause of a stall, and its remedy.
    async fn diagnose(&self, node: &NodeId) -> (String, &'static str) {
        let survey = self.survey_connections().await;
        if !is_running(&survey, node) {
            let next =
                "check that it runs, and that it can reach the members' mesh port (UDP 7305 by default)";
            return ("it does not respond to any member".into(), next);
        }

        if let Some(leader) = self.consensus.leader_name() {
            let lacks = |one: &NodeId, other: &NodeId| {
                survey.get(one).is_some_and(|own| !own.connected.contains(other))
            };
            if lacks(&leader, node) || lacks(node, &leader) {
                let leader = self.consensus.display_name(&leader);
                return (format!("it and the leader {leader} cannot connect to each other"), CONNECT_STEP);
            }
        }

        if let Some(mesh) = self.consensus.link.get()
            && let Err(MeshError::Refused { why, .. }) =
                mesh.request(node, &Request::HasRoom, PEER_TIMEOUT).await
        {
            return (format!("it reports: {why}"), "check its log and its disk");
        }
        ("it is connected, but does not accept the log".into(), "check its log")
    }

    pub(crate) fn members_not_connected_to<'a>(&'a self, node: &'a NodeId) -> BoxFuture<'a, Vec<NodeId>> {
        Box::pin(async move {
            let deadline = Instant::now() + CONNECT_TIMEOUT;
            loop {
                let survey = self.survey_connections().await;

                // One side may notice a connection before the other, and either report may be missing.
                let is_connected =
                    |one: &NodeId, other: &NodeId| survey.get(one).map(|own| own.connected.contains(other));
                let is_apart = |member: &&NodeId| {
                    *member != node
                        && is_connected(member, node).max(is_connected(node, member)) == Some(false)
                };
                let apart = Vec::from_iter(survey.keys().filter(is_apart).cloned());

                if apart.is_empty() || Instant::now() >= deadline {
                    return apart;
                }
                tokio::time::sleep(POLL).await;
            }
        })
    }
}
