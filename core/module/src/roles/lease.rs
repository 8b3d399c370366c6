//! Keeps a role on at most one node at a time.
//!
//! The module's log names the holder. The holder renews its lease by reading that with a quorum, so renewals write
//! nothing. A new holder starts once all members confirm that they have stopped, or once any earlier lease must have
//! ended. All times are monotonic.

use super::{Offer, Role};
use crate::state::{Position, StateError, Table, Transaction};
use crate::{Failure, Host, Responses};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::{Caller, Identity};
use stead_event::NodeId;
use tokio::time::{Instant, sleep_until, timeout};

const INTERVAL: Duration = Duration::from_secs(1);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a holder has to stop its service after its lease has ended.
const STOP_TIME: Duration = Duration::from_millis(1500);

/// The length of a lease, and its record in the module's state.
pub struct Terms {
    /// The time for which a holder continues without a quorum. It must outlast an election, and delays a failover.
    pub duration: Duration,
    /// The subject of the events.
    pub subject: &'static str,
    /// Has the holder's id under the module's name.
    pub holder: Table<String>,
    /// Appends the event that names a holder.
    pub record: fn(&mut Transaction, &NodeId) -> Result<(), StateError>,
}

/// The reason why this node does not hold a role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standby {
    /// The role is not in use.
    Unused,
    /// Another member holds it.
    HeldBy(NodeId),
    /// No member is known to hold it, for this reason.
    Vacant(String),
}

/// The right to act in a role. Keep it until the service has stopped: the next holder starts when it is dropped.
pub struct Tenure {
    lease: Arc<Lease>,
    _count: Arc<()>,
}

impl Tenure {
    /// The time until the lease ends, unless it is renewed. The service must stop when this is zero.
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }
}

struct State {
    /// The claim that names this node, and the time at which this node first read it.
    claim: Option<(Position, Instant)>,
    /// The start of the last renewal. `None` until all earlier holders have stopped.
    renewed: Option<Instant>,
    /// The last other member that the record named. It may have been removed since, and still be running.
    previous: Option<NodeId>,
    standby: Standby,
}

impl State {
    const UNUSED: Self = Self { claim: None, renewed: None, previous: None, standby: Standby::Unused };
}

/// This node's part in placing an exclusive role.
pub struct Lease {
    host: Host,
    terms: Terms,
    describe: Box<dyn Fn() -> Option<Role> + Send + Sync>,
    state: Mutex<State>,
    /// Shared with each [`Tenure`].
    tenures: Arc<()>,
    /// Serializes the rounds.
    round: tokio::sync::Mutex<()>,
}

impl Host {
    /// Competes for an exclusive role until the module stops. `describe` returns the role while it is in use, and must
    /// not block.
    pub fn lease_role(
        &self,
        terms: Terms,
        describe: impl Fn() -> Option<Role> + Send + Sync + 'static,
    ) -> Arc<Lease> {
        let lease = Arc::new(Lease {
            host: self.clone(),
            terms,
            describe: Box::new(describe),
            state: Mutex::new(State::UNUSED),
            tenures: Arc::default(),
            round: tokio::sync::Mutex::default(),
        });

        let offered = lease.clone();
        self.offer_roles(move || {
            Vec::from_iter((offered.describe)().map(|role| role.held(offered.is_claimed())))
        });

        let renewed = lease.clone();
        self.spawn("lease", async move {
            loop {
                let next = Instant::now() + INTERVAL;
                renewed.refresh().await;
                sleep_until(next).await;
            }
        });
        lease
    }
}

impl Lease {
    /// Returns the right to act, if this node holds the role now.
    pub fn tenure(self: &Arc<Self>) -> Result<Tenure, Standby> {
        // Increment the count before checking the lease, so that a concurrent offer cannot report this node as stopped.
        let tenure = Tenure { lease: self.clone(), _count: self.tenures.clone() };
        match self.remaining().is_zero() {
            true => Err(self.state.lock().standby.clone()),
            false => Ok(tenure),
        }
    }

    /// Whether this node holds the role, is about to start, or has not stopped yet.
    pub fn is_claimed(&self) -> bool {
        let is_named = self.state.lock().claim.is_some();
        is_named || Arc::strong_count(&self.tenures) > 1
    }

    fn remaining(&self) -> Duration {
        let renewed = self.state.lock().renewed;
        match renewed {
            None => Duration::ZERO,
            // A stalled disk must not stop the service of a node that has no rival.
            Some(_) if self.host.cluster().peer_ids().is_empty() => self.terms.duration,
            Some(renewed) => self.terms.duration.saturating_sub(renewed.elapsed()),
        }
    }

    /// Renews or moves the lease now, instead of within a second.
    pub async fn refresh(&self) {
        let _round = self.round.lock().await;
        let Some(role) = (self.describe)() else {
            *self.state.lock() = State::UNUSED;
            return;
        };

        let mut outcome = self.run_round(&role).await;
        if matches!(outcome, Ok(None)) {
            outcome = self.run_round(&role).await;
        }

        self.state.lock().standby = match outcome {
            Ok(Some(standby)) => standby,
            Ok(None) => Standby::Vacant("it is moving to another node".into()),
            Err(failure) => Standby::Vacant(failure.message),
        };
    }

    /// Returns what applies while this node has no valid lease, or `None` if the record has just changed.
    async fn run_round(&self, role: &Role) -> Result<Option<Standby>, Failure> {
        let no_quorum = || Standby::Vacant("this node has no quorum".into());
        let own = &self.host.context().node;
        let caller = Caller::new(Identity::local(self.host.name()), Default::default());
        let log = self.host.state();

        // A read that starts after a new claim returns that claim, so the lease counts from the start.
        let started = Instant::now();
        let (holder, revision) = match timeout(QUORUM_TIMEOUT, log.read(&caller)).await {
            Ok(tables) => {
                let tables = tables?;
                let holder = tables.get(&self.terms.holder, self.host.name())?.map(NodeId);
                (holder, tables.revision(self.terms.subject)?)
            }
            Err(_) => return Ok(Some(no_quorum())),
        };
        let is_holder = holder.as_ref() == Some(own);
        self.observe(role, is_holder.then_some(revision), started);
        if self.host.cluster().peer_ids().iter().any(|(peer, _)| Some(peer) == holder.as_ref()) {
            self.state.lock().previous = holder.clone();
        }

        // A role without a holder goes to the first node that asks for it, unless another fits better.
        let offers = self.host.role_offers(Some(&role.name)).await;
        let chosen = self.host.place(role, &offers, holder.as_ref().or(Some(own))).await;

        // Members may see different offers, so only the two nodes concerned move a role.
        let moves = |chosen: &&NodeId| Some(*chosen) != holder.as_ref() && (is_holder || *chosen == own);
        if let Some(chosen) = chosen.as_ref().filter(moves) {
            let mut transaction = log.transaction(&caller);
            transaction.expect(self.terms.subject, revision);
            (self.terms.record)(&mut transaction, chosen)?;

            match timeout(QUORUM_TIMEOUT, transaction.commit()).await {
                Ok(Ok(_)) => tracing::info!(role = role.name, node = %chosen.short(), "assigned a role"),
                Ok(Err(StateError::Conflict)) => {}
                Ok(Err(error)) => return Err(error.into()),
                Err(_) => return Ok(Some(no_quorum())),
            }
            return Ok(None);
        }

        Ok(Some(match chosen {
            _ if is_holder && self.activate(role, &offers, started) => no_quorum(),
            _ if is_holder => Standby::Vacant("the lease of the previous node has not ended yet".into()),
            Some(chosen) if Some(&chosen) == holder.as_ref() => Standby::HeldBy(chosen),
            Some(_) => Standby::Vacant("it is moving to another node".into()),
            None => Standby::Vacant("no online node can take it over".into()),
        }))
    }

    /// Applies the result of a read that began at `started`. `claim` is the record's revision, if it names this node.
    fn observe(&self, role: &Role, claim: Option<Position>, started: Instant) {
        let mut state = self.state.lock();
        if state.claim.map(|(revision, _)| revision) == claim {
            state.renewed = state.renewed.map(|_| started);
            return;
        }

        state.claim = claim.map(|revision| (revision, Instant::now()));
        if state.renewed.take().is_some() {
            tracing::info!(role = role.name, "this node gives up a role");
        }
    }

    /// Starts the lease if no earlier holder can still be active, and returns whether it has started.
    ///
    /// Each claimant offers its claim before it reads the other offers, so at least one of two sees the other.
    fn activate(&self, role: &Role, offers: &Responses<Vec<Offer>>, started: Instant) -> bool {
        let mut state = self.state.lock();
        let has_stopped = |offers: &Vec<Offer>| !offers.iter().any(|offer| offer.holds);
        let was_asked = |previous: &NodeId| offers.iter().any(|(node, _)| node == previous);

        let mut others = offers.iter().filter(|(node, _)| *node != self.host.context().node);
        let all_stopped = others.all(|(_, offers)| offers.as_ref().is_ok_and(has_stopped))
            && state.previous.as_ref().is_none_or(was_asked);
        let has_waited =
            state.claim.is_some_and(|(_, seen)| seen.elapsed() >= self.terms.duration + STOP_TIME);
        if state.renewed.is_none() && (all_stopped || has_waited) {
            tracing::info!(role = role.name, all_stopped, "this node takes over a role");
            state.renewed = Some(started);
            state.previous = None;
        }
        state.renewed.is_some()
    }
}
