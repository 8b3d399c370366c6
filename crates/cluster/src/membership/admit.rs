//! Changes of who is a member. The leader makes them; others ask it to.

use crate::mesh::{Ask, Grant, JoinAsk, MeshError, NodeHealth, Reply};
use crate::raft_log::raft_error;
use crate::types::{Member, TypeConfig};
use crate::{ClusterError, RaftLog};
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_event::NodeId;
use stead_log::Log;
use stead_placement::votes;

/// How long a change of the membership may take.
const CHANGE: Duration = Duration::from_secs(20);
/// Why it does not change without a quorum.
const TOO_FEW: &str = "too few voters answer to change who is a member";
/// How long a node may take to say that it stops.
const STOP: Duration = Duration::from_secs(3);

impl RaftLog {
    /// Makes a node a member that follows; the leader does it.
    pub(crate) async fn admit_node(&self, node: &NodeId, ask: &JoinAsk) -> Result<Grant, ClusterError> {
        if self.leads() {
            return self.admit_here(node, ask).await;
        }
        let ask = Ask::Admit(node.clone(), ask.clone());
        match self.ask_leader(&ask, "let a node in", CHANGE * 2).await? {
            Reply::Grant(grant) => Ok(grant),
            other => Err(ClusterError::Mesh(other.unexpected().to_string())),
        }
    }

    /// As [`Self::admit_node`], where this node leads.
    pub(crate) async fn admit_here(&self, node: &NodeId, ask: &JoinAsk) -> Result<Grant, ClusterError> {
        let _one = self.admitting.lock().await;
        let shared = self.shared.get().cloned();
        let shared =
            shared.ok_or_else(|| ClusterError::Refused("this node has only begun: try again".into()))?;
        self.features.check(ask)?;
        self.describe_self().await?;
        self.record_own_features().await?;
        let known = self
            .members()
            .into_iter()
            .find(|(_, member)| member.name == node.0);
        let number = match known {
            Some((number, member)) if self.relies_on(number) => {
                return Err(ClusterError::Refused(format!(
                    "what waits has the key of {}, a member, and nothing of what that one has acknowledged: an older copy of \
                     its directory. Start the member itself; if it is lost, `stead node remove {}`, then approve again",
                    member.label,
                    node.short()
                )));
            }
            // It was let in and never heard of it.
            Some((number, _)) => number,
            // Every member before was let in by an entry of its own, so no number is given twice.
            None => self.raft.metrics().borrow_watched().last_log_index.unwrap_or(0) + 2,
        };
        // What came before clusters is in lines now: whoever is new begins with those, not with entries.
        let made = self.make_checkpoint().await;
        made.map_err(|error| ClusterError::Raft(error.to_string()))?;
        // A restored log has events that are in no Raft entry, so a new member must start from a snapshot.
        let wait = self.raft.wait(Some(CHANGE));
        let purged = wait.metrics(|metrics| metrics.purged.is_some(), "the log is purged");
        purged.await.map_err(raft_error)?;
        let member = Member {
            name: node.0.clone(),
            label: ask.label.clone(),
            addresses: ask.addresses.clone(),
            witness: ask.witness,
            facts: ask.facts.clone(),
            features: ask.features.clone(),
            ..Member::default()
        };
        self.mesh()?.relearn(node, ask.addresses.iter().copied());
        let nodes = BTreeMap::from([(number, member)]);
        self.change(ChangeMembers::Batch(vec![
            ChangeMembers::AddNodes(nodes.clone()),
            ChangeMembers::SetNodes(nodes),
        ]))
        .await?;
        let members = self.members().into_iter();
        Ok(Grant {
            number,
            members: members
                .map(|(_, member)| (NodeId(member.name), member.addresses))
                .collect(),
            secrets: shared,
        })
    }

    /// Whether others count on what a member has acknowledged: it votes, or has followed whoever leads.
    fn relies_on(&self, number: u64) -> bool {
        let follows = |health: &NodeHealth| health.number == number && health.matched.is_some();
        self.voters().contains(&number) || self.health().iter().any(follows)
    }

    pub(super) async fn change(&self, change: ChangeMembers<u64, Member>) -> Result<(), ClusterError> {
        let changed = tokio::time::timeout(CHANGE, self.raft.change_membership(change, true)).await;
        let late = |_| ClusterError::NoLeader(TOO_FEW.into());
        changed.map_err(late)?.map_err(unchanged)?;
        Ok(())
    }

    /// Stops every node: those that follow first, whoever leads after them, this one last. Answers who did not
    /// hear of it.
    pub async fn stop_all(&self) -> Vec<NodeId> {
        let leader = self.leader_name();
        let mut deaf = Vec::new();
        if let Some(mesh) = self.link.get() {
            let mut others: Vec<NodeId> = self
                .members()
                .iter()
                .filter(|(number, _)| *number != self.number)
                .map(|(_, member)| self.link.reachable(member))
                .collect();
            others.sort_by_key(|node| Some(node) == leader.as_ref());
            for node in others {
                if mesh.ask(&node, &Ask::Stop, STOP).await.is_err() {
                    deaf.push(node);
                }
            }
        }
        self.stop_process();
        deaf
    }

    pub(crate) fn stop_process(&self) {
        self.told.store(true, Ordering::SeqCst);
        self.stop_if_told();
    }

    /// Ends the process where it is to end and it is known how. Else the start does, when it next looks.
    pub(crate) fn stop_if_told(&self) {
        if let Some(stop) = self.stopper.get()
            && self.told.swap(false, Ordering::SeqCst)
        {
            stop();
        }
    }

    /// Makes a node no member any more; whoever leads does it. `judged` is the entry that made the membership under which
    /// it was found that the node may go ([`crate::NodeStatus::described_at`]). Answers whether it went: where the
    /// membership is another one by now it stays, because what it holds may have been on a node that went meanwhile.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] where it is none, or the last.
    pub async fn remove(&self, node: &NodeId, judged: Option<(u64, u64)>) -> Result<bool, ClusterError> {
        if *node == self.node && self.leads() && self.members().len() > 1 {
            self.step_down().await?;
        }
        if self.leads() {
            return self.remove_here(node, judged).await;
        }
        let ask = match judged {
            Some(judged) => Ask::RemoveAt(node.clone(), judged),
            None => Ask::Remove(node.clone()),
        };
        let reply = self.ask_leader(&ask, "remove a node", CHANGE * 3).await?;
        Ok(!matches!(reply, Reply::Changed))
    }

    /// Asks whoever leads to do what only it can do.
    pub(super) async fn ask_leader(
        &self,
        ask: &Ask,
        what: &str,
        limit: Duration,
    ) -> Result<Reply, ClusterError> {
        let leader = self.leader_name();
        let leader = leader.ok_or_else(|| ClusterError::NoLeader(format!("nobody can {what} now")))?;
        match self.mesh()?.ask(&leader, ask, limit).await {
            Ok(Reply::NotLeader) => Err(ClusterError::NoLeader(
                "the leader has just changed: try again".into(),
            )),
            Ok(reply) => Ok(reply),
            Err(MeshError::Refused { why, .. }) => Err(ClusterError::answered(why)),
            // It has not heard of it, so nothing was done.
            Err(error @ MeshError::Unreachable { .. }) => Err(ClusterError::NoLeader(error.to_string())),
            Err(error) => Err(ClusterError::Mesh(error.to_string())),
        }
    }

    /// As [`Self::remove`], where this node leads.
    pub(crate) async fn remove_here(
        &self,
        node: &NodeId,
        judged: Option<(u64, u64)>,
    ) -> Result<bool, ClusterError> {
        let _one = self.admitting.lock().await;
        if judged.is_some_and(|judged| judged != self.belief().membership) {
            return Ok(false);
        }
        let members = self.members();
        let Some((number, _)) = members.iter().find(|(_, member)| member.name == node.0) else {
            return Err(ClusterError::Refused(format!("{node} is not a member")));
        };
        if members.len() == 1 {
            return Err(ClusterError::Refused(
                "this is the only node: nothing would be left".into(),
            ));
        }
        if *number == self.number {
            return Err(ClusterError::Refused(
                "this node leads: another has to lead before it can go".into(),
            ));
        }
        let voters = self.voters();
        if voters.contains(number) {
            let left = voters.iter().copied().filter(|other| other != number).collect();
            let voters = votes::without(&voters, *number, self.number, &self.spare(&left));
            self.change(ChangeMembers::ReplaceAllVoters(voters)).await?;
        }
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([*number])))
            .await?;
        Ok(true)
    }
}

/// Why the membership was not changed. A node that led until just now knows of another leader, or of none.
fn unchanged(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ClusterError {
    match error.forward_to_leader() {
        Some(to) if to.leader_id.is_none() => ClusterError::NoLeader(TOO_FEW.into()),
        Some(_) => ClusterError::NoLeader("the leader has just changed: try again".into()),
        None => raft_error(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::start;
    use crate::testing::{Fake, options};
    use openraft::errors::ForwardToLeader;

    #[test]
    fn without_a_quorum_it_is_said_in_words_why_nobody_comes_or_goes() {
        let said = |leader_id| {
            let to = ForwardToLeader {
                leader_id,
                ..ForwardToLeader::empty()
            };
            unchanged(RaftError::APIError(ClientWriteError::ForwardToLeader(to))).to_string()
        };
        assert_eq!(said(None), format!("no leader: {TOO_FEW}"));
        assert_eq!(said(Some(2)), "no leader: the leader has just changed: try again");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_first_entry_stays_purged_after_a_restart() {
        let (dir, machine) = (tempfile::tempdir().expect("a directory"), Fake::default());
        for restarted in [false, true] {
            let log = start(options(dir.path()), Box::new(machine.clone()))
                .await
                .expect("starts");
            assert_eq!(log.status().purged.is_some(), restarted);
            log.stop().await.expect("stops");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn of_two_that_may_each_go_alone_only_one_goes() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = start(options(dir.path()), Box::new(Fake::default()))
            .await
            .expect("starts");
        let named = |name: &str| Member {
            name: name.into(),
            ..Member::default()
        };
        let others = BTreeMap::from([(7, named("a")), (8, named("b"))]);
        let added = log.change(ChangeMembers::AddNodes(others)).await;
        added.expect("is decided");
        let (a, b) = (NodeId("a".into()), NodeId("b".into()));

        let judged = log.belief().membership;
        assert!(log.remove(&a, Some(judged)).await.expect("is decided"));
        assert!(!log.remove(&b, Some(judged)).await.expect("is answered"));
        assert!(log.has_member(&b) && !log.has_member(&a));
        let anew = log.belief().membership;
        assert!(log.remove(&b, Some(anew)).await.expect("is decided"));
        log.stop().await.expect("stops");
    }
}
