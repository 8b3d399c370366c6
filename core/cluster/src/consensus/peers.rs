//! Requests to other members, and their liveness.

use super::Consensus;
use super::forward::{LEADER_WAIT, TICK};
use crate::error::ClusterError;
use crate::mesh::{Incarnation, Mesh, MeshError, MeshOptions, NodeHealth, Reply, Request, Traffic};
use crate::options::PeerOptions;
use futures::future::join_all;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::time::Instant;

/// Timeout of a status request.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of a request for state that a peer has in memory.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);
/// A member is offline after this long without a reply.
const OFFLINE_AFTER: Duration = Duration::from_secs(5);

/// Whether a member responds to the leader.
pub(crate) fn is_up(health: &NodeHealth) -> bool {
    health.silent().is_some_and(|silent| silent < OFFLINE_AFTER)
}

impl Consensus {
    pub(crate) fn mesh(&self) -> Result<Arc<Mesh>, ClusterError> {
        let mesh = self.link.get().cloned();
        mesh.ok_or_else(|| ClusterError::Refused("this node has no peers".into()))
    }

    pub(crate) fn mesh_port(&self) -> Option<u16> {
        self.link.get().map(|mesh| mesh.port())
    }

    pub(crate) fn traffic(&self) -> Vec<(NodeId, String, Option<Traffic>)> {
        let mesh = self.link.get();
        self.select_members(|_, member| {
            let node = (member.name != self.node.0).then(|| NodeId(member.name.clone()))?;
            let traffic = mesh.and_then(|mesh| mesh.traffic(&node));
            Some((node, member.label.clone(), traffic))
        })
    }

    /// The other members. Uses the join grant until the log has a membership.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        if self.awaits_log() {
            let known = self.peer_options.iter().flat_map(|peer_options| &peer_options.known);
            let others = known.map(|(node, _)| node).filter(|node| **node != self.node);
            return others.cloned().collect();
        }
        self.select_members(|number, member| (number != self.number).then(|| self.link.reachable(member)))
    }

    /// The members that run an outdated release, each with the reason for refusing it.
    pub(crate) fn outdated_peers(&self) -> Vec<(NodeId, String)> {
        let Some(mesh) = self.link.get() else {
            return Vec::new();
        };
        let outdated = |node: NodeId| mesh.outdated(&node).map(|reason| (node, reason));
        self.others().into_iter().filter_map(outdated).collect()
    }

    /// Sends a request to all other members concurrently.
    pub(crate) async fn request_all(
        &self,
        request: &Request,
        limit: Duration,
    ) -> Vec<(NodeId, Result<Reply, MeshError>)> {
        let Some(mesh) = self.link.get() else {
            return Vec::new();
        };
        let asking = self.others().into_iter().map(|node| async move {
            let reply = mesh.request(&node, request, limit).await;
            (node, reply)
        });
        futures::future::join_all(asking).await
    }

    pub(crate) async fn request_each(&self, peers: &[NodeId], request: &Request) -> Vec<(NodeId, Reply)> {
        let requests = peers.iter().map(|peer| async move {
            let reply = self.link.get()?.try_request(peer, request, STATE_TIMEOUT).await?;
            Some((peer.clone(), reply))
        });
        join_all(requests).await.into_iter().flatten().collect()
    }

    /// Repeats a membership change that fails for lack of a leader, for as long as an append would wait for one.
    pub(crate) async fn retry_during_election<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, ClusterError>
    where
        F: Future<Output = Result<T, ClusterError>>,
    {
        let until = Instant::now() + LEADER_WAIT;
        loop {
            match attempt().await {
                Err(ClusterError::NoLeader(_)) if Instant::now() < until => tokio::time::sleep(TICK).await,
                result => return result,
            }
        }
    }

    /// Sends a request to the leader. `what` names the operation in errors.
    pub(crate) async fn request_leader(
        &self,
        request: &Request,
        what: &str,
        limit: Duration,
    ) -> Result<Reply, ClusterError> {
        let leader = self.leader_name();
        let leader = leader.ok_or_else(|| ClusterError::NoLeader(format!("cannot {what} now")))?;
        match self.mesh()?.request(&leader, request, limit).await {
            Ok(Reply::NotLeader) => Err(ClusterError::NoLeader("the leader changed; try again".into())),
            Ok(reply) => Ok(reply),
            Err(MeshError::Refused { why, .. }) => Err(ClusterError::answered(why)),
            // The request was not sent.
            Err(error @ MeshError::Unreachable { .. }) => Err(ClusterError::NoLeader(error.to_string())),
            Err(error) => Err(ClusterError::Mesh(error.to_string())),
        }
    }

    /// The leader's view of each member.
    pub(crate) fn health(&self) -> Vec<NodeHealth> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index;
        let of = |number: &u64, name: &str| {
            if *number == self.number {
                return NodeHealth {
                    number: *number,
                    silent_ms: Some(0),
                    matched: last,
                    receives_snapshot: false,
                };
            }
            let heard = metrics.heartbeat.as_ref().and_then(|all| all.get(number)).copied().flatten();
            let matched = metrics.replication.as_ref().and_then(|all| all.get(number)).copied().flatten();
            NodeHealth {
                number: *number,
                silent_ms: heard
                    .map(|at| u64::try_from(at.into_inner().elapsed().as_millis()).unwrap_or(u64::MAX)),
                matched: matched.map(|id| id.index),
                receives_snapshot: self.link.is_sending_snapshot(&NodeId(name.to_owned())),
            }
        };
        let members = metrics.membership_config.membership().nodes();
        members.map(|(number, member)| of(number, &member.name)).collect()
    }

    /// Whether this node is disconnected from the leader, or is a leader without a quorum.
    pub(crate) fn is_cut_off(&self) -> bool {
        if !self.is_leader() {
            let leader = self.leader_name();
            return leader.and_then(|leader| self.link.get()?.process(&leader)).is_none();
        }
        let (voters, health) = (self.voters(), self.health());
        let up = health.iter().filter(|one| voters.contains(&one.number) && is_up(one));
        up.count() <= voters.len() / 2
    }

    /// Binds the mesh, records this run, and starts verifying peers.
    pub(crate) async fn bind_mesh(
        self: &Arc<Self>,
        peer_options: &PeerOptions,
    ) -> Result<Arc<Mesh>, ClusterError> {
        let mesh = match &peer_options.endpoint {
            Some(endpoint) => endpoint.mesh().clone(),
            None => {
                let starts = |error| ClusterError::io("cannot update the start counter")(error);
                let options = MeshOptions {
                    incarnation: Incarnation::of_start(&self.dir, &self.mirror, self.run_id)
                        .map_err(starts)?,
                    secret: peer_options.secret,
                    listen: peer_options.listen,
                    relay: peer_options.relay.clone(),
                    tasks: self.tasks.parent().clone(),
                };
                Mesh::start(options).await?
            }
        };
        let process = mesh.incarnation();
        let opened = self.link.integrity.open(
            &self.dir,
            &self.mirror,
            (process.start, process.run_id),
            self.last_index(),
        );
        opened.map_err(ClusterError::io("cannot record this start"))?;
        for (node, addresses) in &peer_options.known {
            mesh.learn(node, addresses.iter().copied());
        }
        self.link.set(mesh.clone());
        for (_, member) in self.members() {
            self.link.reachable(&member);
        }
        if let Some(hint) = &peer_options.hint {
            if !self.has_member(&hint.node) {
                tracing::warn!(node = %hint.node, "the ticket is not from a member of this cluster");
            }
            mesh.hear(&hint.node, hint.addresses.iter().copied());
        }
        self.tasks.spawn(TaskKind::Core, "integrity", super::verify::monitor(Arc::downgrade(self)));
        Ok(mesh)
    }
}
