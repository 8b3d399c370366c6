//! One of several: who leads, bringing it appends, and reading what is current.

use crate::batch::Encoded;
use crate::carrier::{PROPOSE, Parcel};
use crate::convert::made_by;
use crate::machine::Taking;
use crate::mesh::{Ask, Proposed, Reply};
use crate::proposer::{Answer, Unplaced};
use crate::raft_log::QUEUE_WAIT;
use crate::{ClusterError, RaftLog};
use bytes::Bytes;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::BTreeSet;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_event::NodeId;
use stead_log::{Appended, LogError, Renewal};
use stead_placement::votes::quorum;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// How long an append or a read waits for somebody to lead.
const LEADER_WAIT: Duration = Duration::from_secs(8);
/// How long a quorum may take to confirm that this node leads.
const QUORUM: Duration = Duration::from_secs(2);
/// How long it may take over a question.
const QUESTION: Duration = Duration::from_secs(4);
/// How long this node may be behind what it has to read.
const BEHIND: Duration = Duration::from_secs(15);
/// Between two looks whether somebody leads.
const TICK: Duration = Duration::from_millis(50);
/// Why nothing can be decided or read by a node that is no member any more.
const REMOVED: &str =
    "the others say that this node was removed: start it with an empty directory to let it join again";

impl RaftLog {
    /// The number of whoever leads, where that is known.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().current_leader
    }

    /// Whether this node has nobody beside it.
    pub(crate) fn alone(&self) -> bool {
        self.link.get().is_none() || {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let mut members = metrics.membership_config.membership().nodes();
            // One that was let in and has heard of nobody yet has others beside it.
            members.next().is_some_and(|(number, _)| *number == self.number) && members.next().is_none()
        }
    }

    /// Whether this node was started so recently that it may have promised somebody else not to vote.
    pub(crate) fn may_have_promised(&self) -> bool {
        self.promised.is_some_and(|until| Instant::now() < until)
    }

    /// Whether the others say that this node is no member any more: it may have been away when it was removed, and its own
    /// log does not say so then.
    pub fn is_removed(&self) -> bool {
        let refusers = self.link.get().map(|mesh| mesh.refusers()).unwrap_or_default();
        if refusers.is_empty() {
            return false;
        }
        let members = self.members();
        let refuse = members
            .iter()
            .filter(|(_, member)| refusers.contains(&NodeId(member.name.clone())));
        let refuse: BTreeSet<u64> = refuse.map(|(number, _)| *number).collect();
        // One alone may only not have heard yet that this node was let in. Who votes alone has let everybody in itself.
        let is_sure = |voters: &BTreeSet<u64>| {
            *voters == BTreeSet::from([self.number])
                || voters.intersection(&refuse).count() >= quorum(voters.len())
        };
        !members.is_empty() && self.voter_sets().iter().all(is_sure)
    }

    /// The name of a member.
    pub(crate) fn name_of(&self, number: u64) -> Option<NodeId> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let member = metrics.membership_config.membership().get_node(&number)?;
        Some(self.link.reachable(member))
    }

    /// The name of whoever leads, where that is known.
    pub fn leader_name(&self) -> Option<NodeId> {
        self.name_of(self.leader()?)
    }

    /// Whether a node is named as a member: by this node's log, or by others that know more.
    pub(crate) fn has_member(&self, node: &NodeId) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let config = &metrics.membership_config;
        let mut members = config.membership().nodes().peekable();
        // Only until the log says who is one: who was removed since must not be one for ever.
        let is_named = if members.peek().is_none() {
            self.is_known(node)
        } else {
            members.any(|(_, member)| member.name == node.0)
        };
        is_named || self.heard.has(node, made_by(config.log_id().as_ref()))
    }

    /// Waits a while until somebody leads, and then until this node has what was acknowledged before, however long that
    /// takes, as long as it comes nearer. That nobody leads is no error: a member whose others are away must come up all
    /// the same.
    ///
    /// # Errors
    /// Where consensus fails meanwhile, or this node is told to stop.
    pub(crate) async fn wait_for_others(&self, limit: Duration) -> Result<(), ClusterError> {
        let until = Instant::now() + limit;
        while self.leader().is_none() {
            self.goes_on()?;
            if Instant::now() >= until {
                self.tell_late(
                    "no other member answers, so nobody leads: nothing can be written until one does",
                );
                return Ok(());
            }
            tokio::time::sleep(TICK).await;
        }
        let mut before = self.status().applied;
        // Asked for once: who writes meanwhile must not keep this node from being up.
        let mut target = None;
        loop {
            if target.is_none() {
                target = self.barrier_index().await.ok();
            }
            if let Some(index) = target
                && self.wait_applied(index).await.is_ok()
            {
                return Ok(());
            }
            self.goes_on()?;
            let applied = self.status().applied;
            // Who was let in a moment ago may not have heard of anybody yet.
            let begins = self.members().is_empty() && Instant::now() < until;
            if !self.tell_takeover() && applied == before && !begins {
                self.tell_late("this node is behind the others and catches up");
                return Ok(());
            }
            before = applied;
        }
    }

    /// Says why the start goes on without the others: `why`, unless they want nothing of this node.
    fn tell_late(&self, why: &str) {
        let why = if self.is_removed() { REMOVED } else { why };
        tracing::warn!("{why}");
    }

    /// Whether the start is to go on.
    fn goes_on(&self) -> Result<(), ClusterError> {
        if self.told.load(Ordering::SeqCst) {
            return Err(ClusterError::Stopped);
        }
        self.failed().map_or(Ok(()), |why| Err(ClusterError::Raft(why)))
    }

    /// Says how far the takeover of another node's log is; answers whether there is one.
    fn tell_takeover(&self) -> bool {
        let Some(Taking { lines, of }) = *self.machine.taking.lock() else {
            return false;
        };
        let had = self.progress.now();
        let copies = format!("{} of {}", had.fetched, had.fetched + had.missing);
        let lines = format!("{lines} of {of}");
        tracing::info!(copies, lines, "this node takes over what the others have");
        true
    }

    fn nobody_leads(&self) -> LogError {
        if self.is_removed() {
            return LogError::Unavailable(REMOVED.into());
        }
        LogError::Unavailable(
            "too few members of the cluster answer each other to decide anything; `stead node list` says which are away"
                .into(),
        )
    }

    /// Whoever leads, waiting for an election where nobody does.
    async fn leader_by(&self, until: Instant) -> Result<u64, LogError> {
        loop {
            self.ensure_not_quarantined()?;
            if let Some(leader) = self.leader() {
                return Ok(leader);
            }
            if Instant::now() >= until {
                return Err(self.nobody_leads());
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Has whoever leads put an append in order; returns when it is applied here.
    pub(crate) async fn decide(&self, encoded: Encoded) -> Result<Appended, LogError> {
        let until = Instant::now() + LEADER_WAIT;
        let cbor = encoded.cbor.clone();
        let mut made = Some(encoded);
        loop {
            let leader = self.leader_by(until).await?;
            let placed = if leader == self.number {
                let encoded = made.take().map_or_else(|| Encoded::read(cbor.clone()), Ok)?;
                self.propose(encoded).await.map(|(appended, _)| appended)
            } else {
                self.forward(leader, cbor.clone()).await
            };
            match placed {
                Ok(appended) => return Ok(appended),
                Err(Unplaced::Log(error)) => return Err(error),
                Err(Unplaced::NotLeader) if Instant::now() >= until => return Err(self.nobody_leads()),
                Err(Unplaced::NotLeader) => tokio::time::sleep(TICK).await,
            }
        }
    }

    /// Brings an append to another member, which leads; returns when it is applied here as well.
    async fn forward(&self, leader: u64, cbor: Bytes) -> Result<Appended, Unplaced> {
        let (answer, answered) = oneshot::channel();
        let parcel = Parcel { leader, cbor, answer };
        let taken = tokio::time::timeout(QUEUE_WAIT, self.parcels.send(parcel)).await;
        taken
            .map_err(|_| LogError::Busy)?
            .map_err(|_| self.unavailable())?;
        // Others may have been on their way before it.
        let proposed = tokio::time::timeout(PROPOSE * 2, answered).await;
        match proposed.map_err(|_| unavailable("the leader does not answer"))? {
            Ok(Proposed::Done(appended, index)) => {
                self.wait_applied(index).await?;
                Ok(appended)
            }
            Ok(Proposed::NotLeader) => Err(Unplaced::NotLeader),
            Ok(other) => Err(refused(other).into()),
            Err(_) => Err(self.unavailable().into()),
        }
    }

    async fn wait_applied(&self, index: u64) -> Result<(), LogError> {
        let waited = tokio::time::timeout(BEHIND, self.machine.wait_applied(index)).await;
        waited.map_err(|_| LogError::Unavailable("this node is too far behind the others".into()))
    }

    /// An append that another node brings.
    pub(crate) async fn take(&self, from: &NodeId, cbor: Bytes) -> Proposed {
        if self.leader() != Some(self.number) {
            return Proposed::NotLeader;
        }
        match self.take_from(from, cbor).await {
            Ok((appended, index)) => Proposed::Done(appended, index),
            Err(Unplaced::NotLeader) => Proposed::NotLeader,
            Err(Unplaced::Log(LogError::Rejected(rejection))) => Proposed::Rejected(rejection),
            Err(Unplaced::Log(LogError::Busy)) => Proposed::Busy,
            Err(Unplaced::Log(LogError::Full)) => Proposed::Full,
            Err(Unplaced::Log(LogError::Unavailable(why))) => Proposed::Unavailable(why),
            Err(Unplaced::Log(error)) => Proposed::Unavailable(error.to_string()),
        }
    }

    async fn take_from(&self, from: &NodeId, cbor: Bytes) -> Answer {
        let encoded = Encoded::read(cbor)?;
        if encoded.append.node.as_ref() != Some(from) {
            return Err(unavailable("an append in another node's name"));
        }
        self.admit(&encoded.append)?;
        self.propose(encoded).await
    }

    /// Returns when everything that was acknowledged before is applied here.
    pub(crate) async fn read_barrier(&self) -> Result<(), LogError> {
        if self.alone() {
            return Ok(());
        }
        let index = self.barrier_index().await?;
        self.wait_applied(index).await
    }

    /// Index of the last entry of what was acknowledged before, as whoever leads knows it.
    async fn barrier_index(&self) -> Result<u64, LogError> {
        let until = Instant::now() + LEADER_WAIT;
        loop {
            self.leader_by(until).await?;
            // Whoever leads when it is asked: that may have changed while others were.
            let ask = || async {
                match self.leader()? {
                    own if own == self.number => self.read_index().await,
                    leader => self.ask_read_index(leader).await,
                }
            };
            let index = self.barriers.get(ask).await;
            if let Some(index) = index {
                return Ok(index);
            }
            if Instant::now() >= until {
                return Err(self.nobody_leads());
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Has whoever leads begin a lease anew; tried again where another leads meanwhile, because it does no harm twice.
    pub(crate) async fn renew_at_leader(&self, renewal: Renewal) -> Result<bool, LogError> {
        let until = Instant::now() + LEADER_WAIT;
        loop {
            let leader = self.leader_by(until).await?;
            let renewed = if leader == self.number {
                self.renew_here(&renewal).await.ok()
            } else {
                self.ask_renew(leader, &renewal).await
            };
            if let Some(held) = renewed {
                return Ok(held);
            }
            if Instant::now() >= until {
                return Err(self.nobody_leads());
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Begins a lease anew, where this node leads.
    pub(crate) async fn renew_here(&self, renewal: &Renewal) -> Result<bool, LogError> {
        let leases = self.leases.get().and_then(Weak::upgrade);
        let leases = leases.ok_or_else(|| LogError::Unavailable("this node keeps no leases yet".into()))?;
        leases.renew(renewal).await
    }

    async fn ask_renew(&self, leader: u64, renewal: &Renewal) -> Option<bool> {
        let (mesh, name) = (self.link.get()?, self.name_of(leader)?);
        let ask = Ask::Renew(renewal.clone());
        tokio::select! {
            asked = mesh.ask(&name, &ask, QUESTION) => match asked {
                Ok(Reply::Renewed(held)) => Some(held),
                _ => None,
            },
            () = self.deposed(leader) => None,
        }
    }

    async fn ask_read_index(&self, leader: u64) -> Option<u64> {
        let (mesh, name) = (self.link.get()?, self.name_of(leader)?);
        tokio::select! {
            asked = mesh.ask(&name, &Ask::ReadIndex, QUESTION) => match asked {
                Ok(Reply::ReadIndex(index)) => index,
                _ => None,
            },
            () = self.deposed(leader) => None,
        }
    }

    /// Returns when that member no longer leads: an answer of one that was lost would be waited for in vain.
    pub(crate) async fn deposed(&self, leader: u64) {
        while self.leader() == Some(leader) {
            tokio::time::sleep(TICK).await;
        }
    }

    /// Index of the last entry that a read must have applied; `None` where this node does not lead.
    pub(crate) async fn read_index(&self) -> Option<u64> {
        // A lease saves the round to a quorum, which is asked where the lease has run out, or may have while the machine
        // slept.
        let leased = self.raft.get_read_log_id(ReadPolicy::LeaseRead).await;
        let read = match leased {
            Ok(read) if self.awake.since_confirmed() => read,
            _ => {
                let slept = self.awake.slept();
                let asked = self.raft.get_read_log_id(ReadPolicy::ReadIndex);
                let read = tokio::time::timeout(QUORUM, asked).await.ok()?.ok()?;
                self.awake.confirm(slept);
                read
            }
        };
        Some(read.0.index())
    }
}

fn unavailable(why: impl Into<String>) -> Unplaced {
    LogError::Unavailable(why.into()).into()
}

fn refused(proposed: Proposed) -> LogError {
    match proposed {
        Proposed::Rejected(rejection) => LogError::Rejected(rejection),
        Proposed::Busy => LogError::Busy,
        Proposed::Full => LogError::Full,
        Proposed::Unavailable(why) => LogError::Unavailable(why),
        Proposed::Done(..) | Proposed::NotLeader => LogError::Unavailable("an answer that cannot be".into()),
    }
}
