//! Member status as seen by the leader.

use super::Membership;
use crate::consensus::{PEER_TIMEOUT, is_up};
use crate::mesh::{NodeHealth, Reply, Request};
use crate::types::Member;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use stead_event::NodeId;
use stead_placement::Facts;

/// The status of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Raft id.
    pub number: u64,
    /// Its key.
    pub node: NodeId,
    /// Display name.
    pub label: String,
    /// Advertised addresses.
    pub addresses: Vec<String>,
    /// Whether it is a voter.
    pub voter: bool,
    /// Whether it is the leader.
    pub leader: bool,
    /// It votes and holds no data.
    pub witness: bool,
    /// Failure domains and capacity.
    pub facts: Facts,
    /// Its replicas and vote are moving to other members.
    pub draining: bool,
    /// Its replicas were reassigned after a long time offline.
    pub out: bool,
    /// It is asleep or about to sleep.
    pub asleep: bool,
    /// Whether it is online; `None` without a leader.
    pub up: Option<bool>,
    /// Replication lag in entries.
    pub behind: Option<u64>,
    /// Term and index of the membership entry.
    pub described_at: (u64, u64),
}

impl Membership {
    pub(super) async fn health_of_all(&self) -> Option<Vec<NodeHealth>> {
        if self.consensus.is_leader() {
            return Some(self.consensus.health());
        }
        let (mesh, name) = (self.consensus.link.get()?, self.consensus.leader_name()?);
        match mesh.request(&name, &Request::Health, PEER_TIMEOUT).await {
            Ok(Reply::Health(health)) => Some(health),
            _ => None,
        }
    }

    pub(crate) fn votes(&self) -> BoxFuture<'_, Vec<(usize, usize)>> {
        Box::pin(async move {
            let answering: BTreeSet<u64> = match self.health_of_all().await {
                Some(health) => health.iter().filter(|one| is_up(one)).map(|one| one.number).collect(),
                None => {
                    let seen = self.reachable_peers().await;
                    let answers = |number: u64, name: &str| {
                        number == self.consensus.number || seen.iter().any(|node| node.0 == name)
                    };
                    let members = self.consensus.members().into_iter();
                    members
                        .filter(|(number, member)| answers(*number, &member.name))
                        .map(|(number, _)| number)
                        .collect()
                }
            };
            let votes = |set: &BTreeSet<u64>| (set.intersection(&answering).count(), set.len());
            self.consensus.voter_sets().iter().map(votes).collect()
        })
    }

    pub(crate) fn nodes(&self) -> BoxFuture<'_, Vec<NodeStatus>> {
        Box::pin(async move { self.statuses(self.health_of_all().await.as_deref()) })
    }

    /// The recorded members, with the leader's report if there is one.
    pub(crate) fn statuses(&self, health: Option<&[NodeHealth]>) -> Vec<NodeStatus> {
        let voters = self.consensus.voters();
        let leader = self.consensus.leader();
        let epoch = self.replication.epoch();
        let last = health.and_then(|all| all.iter().filter_map(|h| h.matched).max());

        let of = |(number, member): (u64, Member)| {
            let own = health.and_then(|all| all.iter().find(|h| h.number == number));
            NodeStatus {
                number,
                node: NodeId(member.name),
                label: member.label,
                addresses: member.addresses.iter().map(ToString::to_string).collect(),
                voter: voters.contains(&number),
                leader: leader == Some(number),
                witness: member.witness,
                facts: member.facts,
                draining: member.draining,
                out: member.out,
                asleep: member.asleep,
                up: health.map(|_| own.is_some_and(is_up)),
                described_at: epoch.membership,
                behind: own.and_then(|h| Some(last?.saturating_sub(h.matched?))),
            }
        };
        self.consensus.members().into_iter().map(of).collect()
    }
}
