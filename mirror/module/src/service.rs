//! The running module's shared state, and changes to the fleet.

use crate::geo::Geo;
use crate::module::Settings;
use crate::observations::Observations;
use crate::probe::Prober;
use crate::state::{self, Snapshot};
use crate::{errors, metrics, redirect, rotation, turns, wire};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use stead_auth::{Caller, Identity};
use stead_event::NodeId;
use stead_mirror_edge::protocol::Verifier;
use stead_mirror_fleet::{Fleet, Placement, Sizes, diff};
use stead_module::api::ApiError;
use stead_module::state::{EventKind, Position, StateError, Transaction};
use stead_module::{Failure, Host};
use stead_net::Listener;
use tokio::sync::{Notify, watch};

/// Limits the cost of following a busy log.
const FOLLOW_DELAY: Duration = Duration::from_millis(100);
const LOAD_RETRY: Duration = Duration::from_secs(2);
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// The service on one member. The routes authorize callers; this type is private to the crate.
pub struct Mirror {
    pub host: Host,
    pub settings: Settings,
    /// The address of the `mirror` listener.
    pub address: Option<SocketAddr>,
    pub observations: Observations,
    pub prober: Arc<Prober>,
    /// Starts a round of probes early.
    pub probe_now: Notify,
    /// Signals each report.
    pub reported: watch::Sender<()>,
    pub granted: turns::Granted,
    pub disagreements: crate::disagreements::Findings,
    pub file_checks: redirect::FileChecks,
    pub documents: crate::documents::Documents,
    pub redirects: metrics::Redirects,
    pub mqtt: crate::mqtt::Metrics,
    pub geo: RwLock<Geo>,
    pub verifier: OnceLock<Verifier>,
    /// The URLs that members offer to edges.
    pub member_urls: Mutex<BTreeMap<NodeId, String>>,
    /// Why the snapshot is out of date.
    pub load_error: Mutex<Option<Failure>>,
    snapshot: watch::Sender<Arc<Snapshot>>,
    loading: tokio::sync::Mutex<()>,
}

/// The caller for events that no user requested.
pub fn internal_caller(name: &str) -> Caller {
    Caller::new(Identity::local(name), Default::default())
}

/// Explains the consequences of removals, which are easy to overlook in a diff.
fn removal_warnings(old: &Snapshot, new: &Fleet) -> Vec<String> {
    let mut warnings = Vec::new();
    for name in old.fleet.projects.keys() {
        if !new.projects.contains_key(name) {
            warnings.push(format!(
                "removing project {name} takes /{name}/ offline; nodes with other projects delete its files \
                 after 24 hours, or sooner if they run out of space"
            ));
        }
    }
    for name in old.fleet.nodes.keys() {
        if !new.nodes.contains_key(name) && old.is_active(name) {
            warnings.push(format!(
                "removing node {name} stops its edge, which keeps its files and its key; to retire it, also run \
                 `stead mirror revoke {name}`"
            ));
        }
    }
    warnings
}

/// Names the projects whose copies become stale before their next sync.
fn schedule_warnings(fleet: &Fleet) -> impl Iterator<Item = String> {
    let affected = fleet.projects.iter().filter(|(_, project)| {
        let periods = project.max_age().zip(project.schedule.interval());
        periods.is_some_and(|(max_age, interval)| max_age <= interval)
    });
    affected.map(|(name, _)| {
        format!("project {name} leaves rotation between syncs; set freshness.max_age above its schedule")
    })
}

impl Mirror {
    pub fn new(host: Host, settings: Settings, listener: &Listener) -> Self {
        let ca = settings.probe_ca.as_ref().map(|file| host.data().join(file));
        Self {
            prober: Arc::new(Prober::new(host.tasks().clone(), ca)),
            host,
            settings,
            address: listener.address(),
            observations: Default::default(),
            probe_now: Default::default(),
            reported: Default::default(),
            granted: Default::default(),
            disagreements: Default::default(),
            file_checks: Default::default(),
            documents: Default::default(),
            redirects: Default::default(),
            mqtt: Default::default(),
            geo: Default::default(),
            verifier: Default::default(),
            member_urls: Default::default(),
            load_error: Default::default(),
            snapshot: Default::default(),
            loading: Default::default(),
        }
    }

    pub fn instant(&self) -> Instant {
        self.host.context().clock.instant()
    }

    /// Cluster time in Unix seconds.
    pub fn now_secs(&self) -> u64 {
        self.host.context().now().as_secs().max(0) as u64
    }

    /// The URL of this member's listener.
    pub fn endpoint(&self) -> String {
        self.host.registry().reachable_endpoints().remove(self.host.name()).unwrap_or_default()
    }

    /// The last loaded state. It may be stale.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.borrow().clone()
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<Snapshot>> {
        self.snapshot.subscribe()
    }

    /// The state that this member has applied. It is current in API routes, which first wait for the log.
    pub async fn refresh(&self) -> Result<Arc<Snapshot>, Failure> {
        let _loading = self.loading.lock().await;
        let (state, caller) = (self.host.state(), internal_caller("mirror"));
        if state::serial(&state.read_local(&caller)?)? != self.snapshot().serial {
            let snapshot = Snapshot::load(&state, &caller).await?;
            self.observations.retain(&snapshot);
            self.snapshot.send_replace(Arc::new(snapshot));
        }
        Ok(self.snapshot())
    }

    /// The state with every acknowledged write, or `None` without a quorum.
    pub async fn current(&self) -> Option<Arc<Snapshot>> {
        let caught_up = tokio::time::timeout(QUORUM_TIMEOUT, self.host.context().caught_up());
        caught_up.await.ok()?.ok()?;
        self.refresh().await.ok()
    }

    /// Like [`Self::refresh`], but fails until a fleet file is applied.
    pub async fn applied(&self) -> Result<Arc<Snapshot>, ApiError> {
        let snapshot = self.refresh().await?;
        match snapshot.revision {
            0 => Err(errors::not_found("no fleet file is applied").next("run `stead mirror apply FILE`")),
            _ => Ok(snapshot),
        }
    }

    pub async fn follow_log(self: Arc<Self>) {
        let context = self.host.context();
        loop {
            let position = context.tail.head(&context.tenant).seq;
            let error = self.refresh().await.err();
            *self.load_error.lock() = error;
            _ = tokio::time::timeout(LOAD_RETRY, context.tail.wait_past(&context.tenant, position)).await;
            tokio::time::sleep(FOLLOW_DELAY).await;
        }
    }

    /// Commits a transaction and updates the snapshot.
    pub async fn commit(&self, transaction: Transaction) -> Result<Position, Failure> {
        let result = transaction.commit().await;
        self.refresh().await?;
        Ok(result?)
    }

    /// Appends one event, if its subject still has the `expected` revision.
    pub async fn append(
        &self,
        caller: &Caller,
        subject: &str,
        expected: Option<Position>,
        event: impl EventKind,
    ) -> Result<Position, Failure> {
        let mut transaction = self.host.state().transaction(caller);
        if let Some(revision) = expected {
            transaction.expect(subject, revision);
        }
        transaction.append(subject, &event)?;
        self.commit(transaction).await
    }

    pub fn view(&self) -> rotation::View {
        rotation::View {
            snapshot: self.snapshot(),
            observations: self.observations.all(),
            now: self.instant(),
            now_secs: self.now_secs(),
        }
    }

    pub async fn apply(&self, caller: &Caller, request: wire::Apply) -> Result<wire::Applied, ApiError> {
        // An empty file usually comes from a failed command, and would remove every project.
        if stead_text::strip_bom(&request.text).trim().is_empty() {
            return Err(ApiError::invalid("the fleet file is empty")
                .next("to remove all projects, apply a file with only the line `[fleet]`"));
        }
        let old = self.refresh().await?;
        let (fleet, options) = Fleet::parse(&request.text).map_err(errors::fleet)?;
        let placement = fleet.carry_placement(&old.fleet, &old.placement);
        let mut warnings = self.check_budgets(&fleet, &placement)?;
        warnings.extend(removal_warnings(&old, &fleet));
        warnings.extend(schedule_warnings(&fleet));
        warnings.extend(self.authorize_mqtt(caller, &old, &options)?);
        let document = options.document(&fleet);
        let changes = diff(&old.options.document(&old.fleet), &document);
        let applied = !request.dry_run && request.text != old.text;
        if applied {
            self.store(caller, &old, &request.text, &document, &placement).await?;
        }
        Ok(wire::Applied { applied, changes: changes.iter().map(ToString::to_string).collect(), warnings })
    }

    pub async fn place(&self, caller: &Caller, placement: Placement) -> Result<wire::Applied, ApiError> {
        let old = self.applied().await?;
        old.fleet.check_placement(&placement).map_err(errors::fleet)?;
        let warnings = self.check_budgets(&old.fleet, &placement)?;
        let applied = placement != old.placement;
        if applied {
            let document = old.options.document(&old.fleet);
            self.store(caller, &old, &old.text, &document, &placement).await?;
        }
        let changed = old.fleet.nodes.keys().filter(|name| placement.get(*name) != old.placement.get(*name));
        Ok(wire::Applied {
            applied,
            changes: changed.map(|name| format!("~ node.{name}.projects")).collect(),
            warnings,
        })
    }

    fn check_budgets(&self, fleet: &Fleet, placement: &Placement) -> Result<Vec<String>, ApiError> {
        let observations = self.observations.all();
        let sizes = Sizes::measure(fleet, observations.values().filter_map(|node| node.report()));
        fleet.check_budgets(placement, &sizes).map_err(errors::fleet)
    }

    async fn store(
        &self,
        caller: &Caller,
        old: &Snapshot,
        text: &str,
        document: &serde_json::Value,
        placement: &Placement,
    ) -> Result<Position, Failure> {
        let fleet = serde_json::to_vec(document).map_err(StateError::invalid)?;
        let placement = serde_json::to_vec(placement).map_err(StateError::invalid)?;
        let mut transaction = self.host.state().transaction(caller);
        let event = state::Applied {
            file: transaction.put_blob(text.as_bytes()).await?,
            fleet: transaction.put_blob(&fleet[..]).await?,
            placement: transaction.put_blob(&placement[..]).await?,
        };
        transaction.expect(state::FLEET, old.revision);
        transaction.append(state::FLEET, &event)?;
        self.commit(transaction).await
    }
}
