//! Adds and removes members. Followers forward these changes to the leader.

use super::Membership;
use crate::error::{ClusterError, raft_error};
use crate::mesh::{Grant, JoinRequest, NodeHealth, Reply, Request};
use crate::types::{Member, TypeConfig};
use futures::future::BoxFuture;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::votes;

/// Timeout of a membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// The error message when there is no quorum.
const TOO_FEW: &str = "a membership change requires a quorum";
/// Timeout of a stop request.
const STOP: Duration = Duration::from_secs(3);

/// Converts the error of a failed membership change.
fn unchanged(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> ClusterError {
    match error.forward_to_leader() {
        Some(to) if to.leader_id.is_none() => ClusterError::NoLeader(TOO_FEW.into()),
        Some(_) => ClusterError::NoLeader("the leader changed; try again".into()),
        None => raft_error(error),
    }
}

impl Membership {
    /// Adds a node as a learner.
    pub(crate) async fn admit_node(
        &self,
        node: &NodeId,
        request: &JoinRequest,
    ) -> Result<Grant, ClusterError> {
        self.consensus.retry_during_election(|| self.try_admit(node, request)).await
    }

    async fn try_admit(&self, node: &NodeId, request: &JoinRequest) -> Result<Grant, ClusterError> {
        if self.consensus.is_leader() {
            return self.handle_admit(node, request).await;
        }
        let request = Request::Admit(node.clone(), request.clone());
        match self.consensus.request_leader(&request, "add a node", CHANGE_TIMEOUT * 2).await? {
            Reply::Grant(grant) => Ok(grant),
            other => Err(ClusterError::Mesh(other.unexpected().to_string())),
        }
    }

    /// The leader's side of [`Self::admit_node`].
    pub(crate) async fn handle_admit(
        &self,
        node: &NodeId,
        request: &JoinRequest,
    ) -> Result<Grant, ClusterError> {
        let _guard = self.change_lock.lock().await;
        let shared = self.shared.get().ok_or_else(|| "this node is still starting; try again".to_owned());
        let shared = shared.and_then(|shared| shared(request.witness)).map_err(ClusterError::Refused)?;
        self.features.check(request)?;
        self.describe_self().await?;
        self.record_own_features().await?;
        let known = self.consensus.members().into_iter().find(|(_, member)| member.name == node.0);
        let number = match known {
            Some((number, member)) if self.relies_on(number) => {
                return Err(ClusterError::Refused(format!(
                    "the joining node has the key of member {} but none of its acknowledged writes, so it \
                     is an older copy of that data directory. Start the original member; if it is lost, run \
                     `stead node remove {}` and approve again",
                    member.label,
                    node.short()
                )));
            }
            // The node was admitted earlier but missed the grant.
            Some((number, _)) => number,
            // Every admission has its own entry, so ids are never reused.
            None => self.consensus.raft.metrics().borrow_watched().last_log_index.unwrap_or(0) + 2,
        };
        // New members start from a snapshot, which requires a checkpoint.
        let made = self.consensus.make_checkpoint().await;
        made.map_err(|error| ClusterError::Raft(error.to_string()))?;
        // A restored log has events that are in no Raft entry, so a new member must start from a snapshot.
        let wait = self.consensus.raft.wait(Some(CHANGE_TIMEOUT));
        let purged = wait.metrics(|metrics| metrics.purged.is_some(), "the log is purged");
        purged.await.map_err(raft_error)?;
        let member = Member {
            name: node.0.clone(),
            label: request.label.clone(),
            addresses: request.addresses.clone(),
            witness: request.witness,
            facts: request.facts.clone(),
            features: request.features.clone().into(),
            ..Member::default()
        };
        self.consensus.mesh()?.relearn(node, request.addresses.iter().copied());
        let nodes = BTreeMap::from([(number, member)]);
        self.change(ChangeMembers::Batch(vec![
            ChangeMembers::AddNodes(nodes.clone()),
            ChangeMembers::SetNodes(nodes),
        ]))
        .await?;
        let members = self.consensus.members().into_iter();
        Ok(Grant {
            number,
            members: members.map(|(_, member)| (NodeId(member.name), member.addresses)).collect(),
            secrets: shared,
        })
    }

    /// Whether a member is a voter or has acknowledged entries.
    fn relies_on(&self, number: u64) -> bool {
        let follows = |health: &NodeHealth| health.number == number && health.matched.is_some();
        self.consensus.voters().contains(&number) || self.consensus.health().iter().any(follows)
    }

    pub(crate) async fn change(&self, change: ChangeMembers<u64, Member>) -> Result<(), ClusterError> {
        let changed =
            tokio::time::timeout(CHANGE_TIMEOUT, self.consensus.raft.change_membership(change, true)).await;
        let late = |_| ClusterError::NoLeader(TOO_FEW.into());
        let entry = Some(changed.map_err(late)?.map_err(unchanged)?.log_id);
        // Raft can respond before it updates its metrics, from which the next change reads the membership.
        let wait = self.consensus.raft.wait(Some(CHANGE_TIMEOUT));
        let visible =
            wait.metrics(|metrics| *metrics.membership_config.log_id() >= entry, "the membership is visible");
        visible.await.map(drop).map_err(raft_error)
    }

    pub(crate) fn stop_all(&self) -> BoxFuture<'_, Vec<NodeId>> {
        Box::pin(async move {
            let leader = self.consensus.leader_name();
            let mut unreachable = Vec::new();
            if let Some(mesh) = self.consensus.link.get() {
                let mut others: Vec<NodeId> = self
                    .consensus
                    .members()
                    .iter()
                    .filter(|(number, _)| *number != self.consensus.number)
                    .map(|(_, member)| self.consensus.link.reachable(member))
                    .collect();
                others.sort_by_key(|node| Some(node) == leader.as_ref());
                for node in others {
                    if mesh.request(&node, &Request::Stop, STOP).await.is_err() {
                        unreachable.push(node);
                    }
                }
            }
            self.consensus.request_cluster_stop();
            unreachable
        })
    }

    pub(crate) fn remove<'a>(
        &'a self,
        node: &'a NodeId,
        judged: Option<(u64, u64)>,
    ) -> BoxFuture<'a, Result<bool, ClusterError>> {
        Box::pin(self.consensus.retry_during_election(move || async move {
            if *node == self.consensus.node
                && self.consensus.is_leader()
                && self.consensus.members().len() > 1
            {
                self.step_down().await?;
            }
            if self.consensus.is_leader() {
                return self.handle_remove(node, judged).await;
            }
            let request = match judged {
                Some(judged) => Request::RemoveAt(node.clone(), judged),
                None => Request::Remove(node.clone()),
            };
            let reply = self.consensus.request_leader(&request, "remove a node", CHANGE_TIMEOUT * 3).await?;
            Ok(!matches!(reply, Reply::Changed))
        }))
    }

    /// The leader's side of [`Self::remove`].
    pub(crate) async fn handle_remove(
        &self,
        node: &NodeId,
        judged: Option<(u64, u64)>,
    ) -> Result<bool, ClusterError> {
        let _guard = self.change_lock.lock().await;
        if judged.is_some_and(|judged| judged != self.replication.epoch().membership) {
            return Ok(false);
        }
        let members = self.consensus.members();
        let Some((number, _)) = members.iter().find(|(_, member)| member.name == node.0) else {
            return Err(ClusterError::Refused(format!("{node} is not a member")));
        };
        if members.len() == 1 {
            return Err(ClusterError::Refused("cannot remove the only node".into()));
        }
        if *number == self.consensus.number {
            return Err(ClusterError::Refused(
                "this node is the leader; leadership must be transferred before it is removed".into(),
            ));
        }
        let voters = self.consensus.voters();
        if voters.contains(number) {
            let left = voters.iter().copied().filter(|other| other != number).collect();
            let voters = votes::without(&voters, *number, self.consensus.number, &self.spare(&left));
            self.change(ChangeMembers::ReplaceAllVoters(voters)).await?;
        }
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([*number]))).await?;
        Ok(true)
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
            let to = ForwardToLeader { leader_id, ..ForwardToLeader::empty() };
            unchanged(RaftError::APIError(ClientWriteError::ForwardToLeader(to))).to_string()
        };
        assert_eq!(said(None), format!("no leader: {TOO_FEW}"));
        assert_eq!(said(Some(2)), "no leader: the leader changed; try again");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_first_entry_stays_purged_after_a_restart() {
        let (dir, machine) = (tempfile::tempdir().expect("a directory"), Fake::default());
        for restarted in [false, true] {
            let log = start(options(dir.path()), Box::new(machine.clone()), None).await.expect("starts");
            assert_eq!(log.status().purged.is_some(), restarted);
            log.stop().await.expect("stops");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn of_two_that_may_each_go_alone_only_one_goes() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = start(options(dir.path()), Box::new(Fake::default()), None).await.expect("starts");
        let named = |name: &str| Member { name: name.into(), ..Member::default() };
        let others = BTreeMap::from([(7, named("a")), (8, named("b"))]);
        let added = log.membership.change(ChangeMembers::AddNodes(others)).await;
        added.expect("is decided");
        let (a, b) = (NodeId("a".into()), NodeId("b".into()));

        let judged = log.replication.epoch().membership;
        assert!(log.remove(&a, Some(judged)).await.expect("is decided"));
        assert!(!log.remove(&b, Some(judged)).await.expect("is answered"));
        assert!(log.consensus.has_member(&b) && !log.consensus.has_member(&a));
        let latest = log.replication.epoch().membership;
        assert!(log.remove(&b, Some(latest)).await.expect("is decided"));
        log.stop().await.expect("stops");
    }
}
