//! Each member's copy of the receivers and the ledger, and the requests that keep the copies in sync.

use crate::ledger::Ledger;
use crate::message::Message;
use crate::receivers::{self, Receiver};
use crate::{DELIVERY_FAILED, capacity};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use stead_event::{NodeId, Position};
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::MemberError;
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check, LatestChecks};
use stead_module::{Host, files};

const FILE: &str = "alerts.json";
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// Older results mean that a check hangs, for example on a failed disk.
const MAX_CHECK_AGE: Duration = Duration::from_secs(120);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    /// A copy of the table, because a node that crashes may need a quorum to replay its latest events.
    pub receivers: Vec<Receiver>,
    /// The log position of that copy.
    position: Position,
    pub ledger: Ledger,
}

stead_module::requests! {
    AlertsSync { from: NodeId, ledger: Ledger } -> Report;
    AlertsReload -> Report;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    ledger: Ledger,
    pub checks: Vec<Check>,
    /// Whether `checks` is the full list.
    pub complete: bool,
    pub has_receivers: bool,
    pub in_round: bool,
}

pub(crate) struct Alerts {
    pub host: Host,
    pub state: Mutex<State>,
    /// The contents of the file.
    saved: tokio::sync::Mutex<State>,
    /// The time of the last request from a member with a lower id.
    pub outranked: Mutex<Option<Instant>>,
    /// Whether this node may be delivering notifications right now.
    pub in_round: AtomicBool,
    /// Whether this node polls the members and sends the notifications.
    pub is_sender: AtomicBool,
    /// The last delivery error of each failing receiver.
    pub errors: Mutex<BTreeMap<String, String>>,
    sent: Counter,
    failed: Counter,
}

impl Alerts {
    pub fn start(host: &Host) -> Arc<Self> {
        // Without the file, the receivers come from the log and the ledger from the other members.
        let file = std::fs::read(host.data().join(FILE));
        let state = file.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let state: State = state.unwrap_or_else(|error| {
            if error.kind() != std::io::ErrorKind::NotFound {
                tracing::warn!(error = %error.kind(), "cannot read the saved alerts; some may be sent again");
            }
            State::default()
        });
        let alerts = Arc::new(Self {
            host: host.clone(),
            saved: state.clone().into(),
            state: state.into(),
            outranked: Mutex::default(),
            in_round: AtomicBool::default(),
            is_sender: AtomicBool::default(),
            errors: Mutex::default(),
            sent: Counter::default(),
            failed: Counter::default(),
        });
        host.context().metrics.register(host.name(), |registry| {
            registry.register("notifications", "Notifications delivered", alerts.sent.clone());
            registry.register("delivery_failures", "Failed delivery attempts", alerts.failed.clone());
        });
        let checked = alerts.clone();
        host.handle(&alerts, Self::handle_sync);
        host.handle(&alerts, Self::handle_reload);
        alerts.offer_roles();
        host.health_check(move || checked.checks());
        host.provide(alerts.clone());
        alerts
    }

    /// Copies the receivers from the local views, unless those are older. Returns the position of the views.
    pub fn load_receivers(&self) -> Position {
        let context = self.host.context();
        let mut state = self.state.lock();
        let position = context.views.position(&context.tenant);
        // The core's health checks report unreadable tables.
        // A witness cannot decrypt receivers, and so only reports its checks.
        if position >= state.position
            && !self.host.is_witness()
            && let Ok(tables) = context.views.module(self.host.name(), &context.tenant)
            && let Ok(receivers) = receivers::list(&tables)
            && receivers != state.receivers
        {
            (state.receivers, state.position) = (receivers, position);
        }
        position
    }

    /// Makes all reachable members save the current receivers.
    pub async fn reload_all(&self) {
        self.host.request_all(&AlertsReload, RPC_TIMEOUT).await;
    }

    /// Exchanges ledgers with all members. A member that is reachable but cannot report maps to `None`.
    pub async fn sync(&self) -> BTreeMap<NodeId, Option<Report>> {
        let request =
            AlertsSync { from: self.host.context().node.clone(), ledger: self.state.lock().ledger.clone() };
        let mut reports = BTreeMap::new();
        for (node, mut report) in self.host.request_all(&request, RPC_TIMEOUT).await {
            if report.as_ref().is_err_and(MemberError::is_absent) {
                continue;
            }
            if let Ok(report) = &mut report {
                self.state.lock().ledger.merge(std::mem::take(&mut report.ledger));
            }
            reports.insert(node, report.ok());
        }
        reports
    }

    async fn handle_sync(self: Arc<Self>, request: AlertsSync) -> Result<Report, String> {
        let context = self.host.context();
        if request.from < context.node {
            *self.outranked.lock() = Some(context.clock.instant());
        }
        self.state.lock().ledger.merge(request.ledger);
        self.save_and_report().await
    }

    async fn handle_reload(self: Arc<Self>, _: AlertsReload) -> Result<Report, String> {
        self.host.context().caught_up().await.map_err(|error| error.to_string())?;
        self.state.lock().position = 0;
        self.load_receivers();
        self.save_and_report().await
    }

    async fn save_and_report(self: Arc<Self>) -> Result<Report, String> {
        self.save().await;
        let (checks, complete) = self.latest_checks();
        let state = self.state.lock();
        Ok(Report {
            ledger: state.ledger.clone(),
            checks,
            complete,
            has_receivers: !state.receivers.is_empty(),
            in_round: self.in_round.load(Ordering::SeqCst),
        })
    }

    /// Saves the state in a separate task, so that a full or hung disk cannot stop alerts.
    pub async fn save(self: &Arc<Self>) {
        let is_saved = |saved: tokio::sync::MutexGuard<'_, State>| *saved == *self.state.lock();
        // If a write is still running, the next round saves this change.
        if self.saved.try_lock().map_or(true, is_saved) {
            return;
        }
        let this = self.clone();
        let task = self.host.tasks().spawn(stead_runtime::TaskKind::Background, "alerts-save", async move {
            let mut saved = this.saved.lock().await;
            let (state, path) = (this.state.lock().clone(), this.host.data().join(FILE));
            let json = serde_json::to_vec(&state);
            let mirror = this.host.mirror().clone();
            match stead_runtime::blocking(move || files::write_private(&mirror, &path, &json?)).await {
                Ok(()) => *saved = state,
                Err(error) => tracing::debug!(%error, "cannot save {FILE}"),
            }
        });
        _ = tokio::time::timeout(RPC_TIMEOUT / 2, task).await;
    }

    fn latest_checks(&self) -> (Vec<Check>, bool) {
        let Some(latest) = self.host.registry().service::<LatestChecks>() else {
            return (Vec::new(), false);
        };
        let (at, checks) = &*latest.0.borrow();
        if at.elapsed() < MAX_CHECK_AGE {
            return (checks.iter().cloned().map(health::without_names).collect(), !checks.is_empty());
        }
        let message = format!("the health checks have not finished for {MAX_CHECK_AGE:?}");
        (vec![health::fail("health", message, "check the kernel log for disk errors")], false)
    }

    pub async fn send(&self, receiver: &Receiver, message: &Message) -> Result<(), String> {
        let result = self.deliver(receiver, message).await;
        if result.is_ok() { &self.sent } else { &self.failed }.inc();
        result
    }

    fn checks(&self) -> Vec<(Code, Check)> {
        if self.state.lock().receivers.is_empty() {
            return Vec::new();
        }
        let errors: Vec<_> =
            self.errors.lock().iter().map(|(name, error)| format!("cannot notify {name}: {error}")).collect();
        let delivery = match errors.is_empty() {
            true => health::ok("alerts", "no failed deliveries are waiting on this node"),
            false => health::warn("alerts", errors.join("; "), DELIVERY_FAILED.next),
        };
        let capacity = capacity::checks(&self.host).into_iter().map(|check| (codes::DISK_FULL, check));
        capacity.chain([(DELIVERY_FAILED.code, delivery)]).collect()
    }
}
