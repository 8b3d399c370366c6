//! The `Verify` RPC: its handler, its caller, and the gate in front of all other peer requests.

use super::Consensus;
use crate::mesh::{Reply, Request};
use crate::reports::QuarantineKind::{Diverged, RolledBack, Superseded};
use crate::reports::{LogSummary, Observation, VerifyReply, VerifyRequest};
use crate::types::id_out;
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use std::io;
use std::sync::Weak;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::blocking;

/// Pause between two rounds of verification.
const INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Verifies connected peers until the node stops.
pub(crate) async fn monitor(log: Weak<Consensus>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(log) = log.upgrade().filter(|log| !log.is_stopping()) else {
            return;
        };
        log.verify_peers(false).await;
    }
}

impl Consensus {
    /// Fails unless `peer` has passed verification since it last connected.
    pub(crate) async fn require_verified(&self, peer: &NodeId, request: &Request) -> io::Result<()> {
        let Some(mesh) = self.link.get() else {
            return Ok(());
        };
        match request {
            // These carry no votes or data, and their sender may be unable to answer.
            Request::Verify(_)
            | Request::Meet(_)
            | Request::Knock(_)
            | Request::Join(_)
            | Request::Waiting
            | Request::Drill(_) => {
                return Ok(());
            }
            // Verifying a peer that has moved may need its new address.
            Request::Hello(addresses) => mesh.hear(peer, addresses.iter().copied()),
            _ => {}
        }
        let integrity = &self.link.integrity;
        let checked = integrity.peers.lock().session(peer);
        if checked.is_none() || checked != mesh.session(peer) {
            let verified = self.verify(peer, false).await;
            verified.map_err(|error| mesh.outdated(peer).map_or(error, io::Error::other))?;
        }
        integrity.refusal(peer).map_or(Ok(()), |reason| Err(io::Error::other(reason)))
    }

    /// Exchanges final states with the peers. A quarantined node waits longer, because its peers raise the alarm.
    pub(crate) async fn verify_before_stop(&self) {
        let timeout = if self.quarantine().is_some() { TIMEOUT * 2 } else { INTERVAL };
        if tokio::time::timeout(timeout, self.verify_peers(true)).await.is_err() {
            self.save_peers().await;
        }
    }

    /// Runs one round. Learners skip each other, which keeps the traffic linear in the size of the cluster.
    async fn verify_peers(&self, stopping: bool) {
        let (members, voters) = (self.members(), self.voters());
        let Some(mesh) = self.link.get().filter(|_| !members.is_empty()) else {
            return;
        };
        self.link.integrity.peers.lock().retain(|node| self.has_member(node));
        self.record_acknowledgements();
        let peers = members
            .into_iter()
            .filter(|(number, _)| *number != self.number)
            .filter(|(number, _)| voters.contains(number) || voters.contains(&self.number))
            .map(|(_, member)| NodeId(member.name))
            .filter(|peer| mesh.process(peer).is_some() || self.quarantine().is_some());
        join_all(peers.map(|peer| async move {
            if let Err(error) = self.verify(&peer, stopping).await {
                tracing::debug!(%peer, %error, "cannot verify a peer");
            }
        }))
        .await;
        self.save_peers().await;
    }

    pub(crate) async fn verify(&self, peer: &NodeId, stopping: bool) -> io::Result<()> {
        let mesh = self.mesh().map_err(io::Error::other)?;
        if mesh.session(peer).is_none() {
            mesh.reach(peer).await.map_err(io::Error::other)?;
        }
        let Some(session) = mesh.session(peer) else {
            return Ok(());
        };

        // The mesh refuses the request below if the peer turns out to be outdated.
        mesh.probe_release(peer, session.process).await;

        let observed = self.observation_of(peer);
        let request = Request::Verify(VerifyRequest { observed, log: self.log_summary(), stopping });
        let reply = match mesh.request(peer, &request, TIMEOUT).await.map_err(io::Error::other)? {
            Reply::Verify(reply) if reply.state.run == session.process.run_id => reply,
            Reply::Verify(_) => return Err(io::Error::other("the peer restarted during verification")),
            other => return Err(other.unexpected()),
        };
        let conflict = self.conflict_with(reply.log.clone()).await;
        self.apply_reply(peer, &reply, conflict.or_else(|| reply.conflict.clone()));
        if observed.is_none_or(|seen| seen.run != reply.state.run) {
            self.save_peers().await;
        }
        self.link.integrity.peers.lock().set_session(peer, session);
        Ok(())
    }

    fn apply_reply(&self, peer: &NodeId, reply: &VerifyReply, conflict: Option<String>) {
        let peers = &self.link.integrity.peers;
        let stale = reply.rolled_back || reply.quarantine == Some(RolledBack);
        // A stale copy may have observed another copy of this node, so its observation is no evidence.
        if !stale && self.lacks(reply.observed) {
            let evidence = format!("node {} has seen a newer state of it", self.display_name(peer));
            return self.enter_quarantine(RolledBack, evidence);
        }
        let kind = match (stale, &conflict, reply.quarantine) {
            (_, _, Some(Superseded)) => return,
            (true, ..) => RolledBack,
            (false, None, None) => return peers.lock().accept(peer, reply.state),
            _ => Diverged,
        };
        if peers.lock().reject(peer, reply.state.run, kind) {
            tracing::error!(%peer, name = self.display_name(peer), conflict, "refusing a member that {}", kind.describe());
        }
        if stale && !reply.rolled_back {
            peers.lock().forget_run(peer, reply.state.run);
        }
        let voter_sets = self.voter_sets();
        let outvoted = voter_sets.iter().all(|numbers| {
            let voters: Vec<_> = numbers.iter().filter_map(|number| self.name_of(*number)).collect();
            peers.lock().outvoted(&voters)
        });
        if outvoted && !voter_sets.is_empty() {
            let detail = conflict
                .map(|conflict| format!(" (compared with node {}, {conflict})", self.display_name(peer)));
            self.enter_quarantine(
                Diverged,
                format!("no quorum agrees with it{}", detail.unwrap_or_default()),
            );
        }
    }

    pub(crate) async fn handle_verify(&self, peer: &NodeId, request: VerifyRequest) -> io::Result<Reply> {
        if request.stopping && self.verify(peer, false).await.is_ok() {
            self.save_peers().await;
        }
        let process = self.mesh().map_err(io::Error::other)?.incarnation();
        let conflict = self.conflict_with(request.log).await;
        Ok(Reply::Verify(Box::new(VerifyReply {
            state: Observation {
                member: self.number,
                start: process.start,
                run: process.run_id,
                index: self.durable_commit_index(),
                acknowledged: 0,
            },
            rolled_back: self.lacks(request.observed),
            observed: self.observation_of(peer),
            log: self.log_summary(),
            conflict,
            quarantine: self.link.integrity.quarantine.get().map(|own| own.kind),
        })))
    }

    /// Whether this directory lacks a state that a peer observed.
    fn lacks(&self, observed: Option<Observation>) -> bool {
        let last_index = self.last_index();
        observed
            .is_some_and(|seen| !self.link.integrity.history.lock().contains(&seen, self.number, last_index))
    }

    fn observation_of(&self, peer: &NodeId) -> Option<Observation> {
        self.record_acknowledgements();
        self.link.integrity.peers.lock().observation(peer)
    }

    /// On the leader, records replication progress, which is more recent than the last round.
    fn record_acknowledgements(&self) {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let mut peers = self.link.integrity.peers.lock();
        for (number, matched) in metrics.replication.iter().flatten() {
            if let (Some(member), Some(committed)) =
                (membership.get_node(number), metrics.last_applied.min(*matched))
            {
                peers.acknowledge(&NodeId(member.name.clone()), *number, committed.index);
            }
        }
    }

    fn log_summary(&self) -> LogSummary {
        let mut heads = Vec::new();
        if let Some(peer_options) = &self.peer_options {
            let tenants = peer_options.tail.tenants().into_iter();
            heads.extend(tenants.map(|tenant| (tenant.clone(), peer_options.tail.head(&tenant))));
        }
        let progress = self.machine.progress.lock();
        let applied = progress.applied.map(|id| (id_out(&id), progress.events));
        LogSummary { applied, heads }
    }

    async fn conflict_with(&self, peer: LogSummary) -> Option<String> {
        let (own, tail) = (self.log_summary(), self.peer_options.as_ref()?.tail.clone());
        blocking(move || own.conflict_with(&peer, &tail)).await
    }

    /// A failed write, as on a full disk, refuses no peer. The next round retries it.
    async fn save_peers(&self) {
        let integrity = self.link.integrity.clone();
        let dir = self.dir.clone();
        let mirror = self.mirror.clone();

        match blocking(move || integrity.save_peers(&dir, &mirror)).await {
            Err(error) if error.kind() != io::ErrorKind::StorageFull => {
                tracing::warn!(%error, "cannot save the state of peers")
            }
            _ => {}
        }
    }
}
