//! Probes the stores, and reports their health and metrics.

use crate::STORE_FAILED;
use crate::state::{LEADER_SUBJECT, PACKS_SUBJECT, PLACEMENT, PROGRESS, STORES, USAGE, Usage};
use crate::store::{PROBE_BYTES, Store};
use crate::worker::Worker;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_location::Location;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::health::{self, Check};
use stead_module::log_archive::{LogReaders, PendingReader};
use stead_module::state::{Reader, StateError};
use stead_module::text::{count, size};
use stead_remote::{Status, Storage, StorageError};
use tokio::time::{Instant, timeout};

const TICK: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(12);
/// Requests to other stores than Ceph may cost money.
const SLOW_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps the lines that the head marker of a store can name. Without its line, a marker looks like another cluster's.
pub fn marked_lines() -> LogReaders {
    LogReaders(|registry, views, tenant| {
        // A store that is added from now on gets a later marker.
        let mut oldest = views.position(tenant);

        let worker = registry.service::<Worker>();
        let known = worker.map(|worker| worker.catalog.stores()).unwrap_or_default();
        for (_, row) in views.module(crate::NAME, tenant)?.scan(&STORES, b"", None, usize::MAX)? {
            let store = known.iter().find(|store| store.row.id == row.id);
            oldest = oldest.min(store.map_or(0, |store| store.condition.lock().marked));
        }

        let matches = Box::new(|_: &str, stream: &str| stream == "ext/stores");
        Ok(vec![PendingReader { position: oldest.saturating_sub(1), matches }])
    })
}

fn position_of(marker: &str) -> Option<u64> {
    marker.split_once(' ')?.0.parse().ok()
}
/// The position and CID of the last event about stores, as seen by the cluster that last used the store.
const HEAD: &str = "meta/head";
/// Exists once two copies of a cluster have used the store.
const CONFLICT: &str = "meta/conflict";

type Gauges = Family<[(&'static str, String); 1], Gauge>;
type Measure = fn(&Store, Usage) -> u64;

const METRICS: [(&str, &str, Measure); 4] = [
    ("online", "Whether this node can read and write the store", |store, _| {
        store.check_writable().is_ok().into()
    }),
    ("size_bytes", "Data in the store, including garbage", |_, usage| usage.bytes),
    ("blocks", "Blocks in the store", |_, usage| usage.blocks),
    ("damaged_blocks", "Blocks that failed the last scrub", |_, usage| usage.damaged),
];

pub fn usage(store: &Store, tables: &Reader) -> Usage {
    tables.get(&USAGE, store.row.id.to_be_bytes()).ok().flatten().unwrap_or_default()
}

pub fn start(worker: &Arc<Worker>) {
    let (host, checked, worker) = (&worker.host, worker.clone(), worker.clone());
    host.health_check(move || checked.checks().into_iter().map(|check| (STORE_FAILED.code, check)).collect());
    let gauges = METRICS.map(|_| Gauges::default());
    host.context().metrics.register(host.name(), |registry| {
        for ((name, help, _), gauge) in METRICS.iter().zip(&gauges) {
            registry.register(*name, *help, gauge.clone());
        }
    });
    host.spawn("store-monitor", async move {
        // For each store: when its last probe started, and a reference that the probe holds while it runs.
        let mut probes: HashMap<u64, (Instant, Arc<()>)> = HashMap::new();
        loop {
            let report = |error: &StateError| tracing::warn!(%error, "cannot list the external stores");
            if let Ok(placement) = worker.catalog.refresh().inspect_err(report) {
                gauges.iter().for_each(Gauges::clear);
                for store in placement.stores.values() {
                    for ((.., measure), gauge) in METRICS.iter().zip(&gauges) {
                        let value = measure(store, usage(store, &placement.tables));
                        gauge.get_or_create(&[("store", store.row.name.clone())]).set(value as i64);
                    }
                    worker.probe_if_due(store, &mut probes);
                }
            }
            tokio::time::sleep(TICK).await;
        }
    });
}

/// The most serious problem of a store on this node.
pub fn problem(store: &Store, tables: &Reader) -> Option<Check> {
    let (name, condition) = (&store.row.name, store.condition.lock().clone());
    let (check, damaged) = (format!("store-{name}"), usage(store, tables).damaged);
    let status = condition.status.unwrap_or_default();
    let system = "check the storage system; `stead store set` changes the address or the credentials";
    Some(match (condition.offline, condition.write_error) {
        (Some(why), _) => health::fail(&check, format!("store {name} is offline: {why}"), system),
        (_, Some(why)) => health::fail(&check, format!("store {name} refuses writes: {why}"), system),
        _ if damaged > 0 => health::fail(
            &check,
            format!("store {name} has {}", count(damaged, "lost or damaged block")),
            "repair the storage and run `stead scrub`, or upload the objects that it names again",
        ),
        _ if condition.wrong_bytes => health::fail(
            &check,
            format!("store {name} has lost a block or returned wrong bytes"),
            "run `stead scrub`",
        ),
        _ if condition.conflict => health::warn(
            &check,
            format!("another copy of this cluster has used store {name}, so GC leaves it alone"),
            format!("stop the other copy permanently, then run `stead store claim {name}` and `stead scrub`"),
        ),
        _ if status.warnings.is_empty() => return None,
        _ => {
            let verdict = if status.critical { health::fail } else { health::warn };
            verdict(
                &check,
                format!("store {name}: {}", status.warnings.join("; ")),
                "run `ceph health detail`",
            )
        }
    })
}

impl Worker {
    fn checks(&self) -> Vec<Check> {
        let stores = self.catalog.stores();
        let Some(Ok(tables)) = (!stores.is_empty()).then(|| self.catalog.tables()) else {
            return Vec::new();
        };
        let check = |store: &Arc<Store>| {
            let (name, probed) = (&store.row.name, store.condition.lock().status.is_some());
            let held = format!("store {name} is online and holds {}", size(usage(store, &tables).bytes));
            problem(store, &tables).or_else(|| probed.then(|| health::ok(&format!("store-{name}"), held)))
        };
        let mut checks: Vec<Check> = stores.iter().filter_map(check).collect();
        let failed = tables.get(&PROGRESS, b"").ok().flatten().map_or(0, |progress| progress.failed);
        if let Some(error) = self.mover.lock().error.as_ref().filter(|_| self.host.context().is_leader()) {
            checks.push(health::warn(
                "migration",
                format!("some data is not being moved: {error}"),
                "run `stead store list`; the move resumes by itself",
            ));
        } else if failed > 0 {
            let message =
                format!("{} could not be moved, because blocks are lost or damaged", count(failed, "object"));
            checks.push(health::warn(
                "migration",
                message,
                "run `stead scrub` for the list, upload or delete those objects, and scrub again",
            ));
        }
        checks
    }

    fn probe_if_due(self: &Arc<Self>, store: &Arc<Store>, probes: &mut HashMap<u64, (Instant, Arc<()>)>) {
        let is_ceph =
            store.access.as_ref().is_ok_and(|access| matches!(access.location, Location::Ceph { .. }));
        let condition = store.condition.lock().clone();
        let is_head_stale =
            self.host.context().is_leader() && self.head().is_ok_and(|head| head != condition.head);
        let is_failing = condition.read_failed || store.check_writable().is_err();
        let is_urgent = is_ceph || is_failing || is_head_stale || condition.status.is_none();
        let is_due = |(started, running): &(Instant, Arc<()>)| {
            Arc::strong_count(running) == 1 && (is_urgent || started.elapsed() >= SLOW_INTERVAL)
        };
        if probes.get(&store.row.id).is_none_or(is_due) {
            let (worker, store, running) = (self.clone(), store.clone(), Arc::new(()));
            probes.insert(store.row.id, (Instant::now(), running.clone()));
            self.host.spawn("store-probe", async move {
                worker.probe(&store).await;
                drop(running);
            });
        }
    }

    pub async fn probe(&self, store: &Store) {
        let responses = store.condition.lock().responses;
        let result = timeout(PROBE_TIMEOUT, self.inspect(store)).await;
        // The pool may have been recreated, or the keyring corrected.
        if matches!(result, Ok(Err(_))) {
            store.disconnect().await;
        }
        let mut condition = store.condition.lock();
        let offline = match result {
            Ok(Ok(status)) => {
                (condition.status, condition.read_failed) = (Some(status), false);
                None
            }
            Ok(Err(error)) => Some(error.to_string()),
            // Transfers can saturate a slow link.
            Err(_) if condition.responses != responses => None,
            Err(_) => Some(format!("it did not respond within {} s", PROBE_TIMEOUT.as_secs())),
        };
        match (std::mem::replace(&mut condition.offline, offline), &condition.offline) {
            (None, Some(error)) => {
                tracing::warn!(store = store.row.name, error, "an external store is offline")
            }
            (Some(_), None) => tracing::info!(store = store.row.name, "an external store is online again"),
            _ => {}
        }
    }

    async fn inspect(&self, store: &Store) -> Result<Status, StorageError> {
        let storage = store.connect().await?;
        store.access.as_ref().map_err(Clone::clone)?.check_marker(&*storage).await?;
        if store.condition.lock().write_error.is_some() {
            let result = stead_remote::probe(&*storage, PROBE_BYTES, &self.host.context().rng).await;
            store.condition.lock().write_error = result.err().map(|error| error.to_string());
        }
        self.check_owner(store, &*storage).await?;
        storage.status().await
    }

    /// Detects that a copy of this cluster's data directories uses the store too. Its GC would delete this one's data.
    /// Returns whether the check was conclusive. Only a leader with a quorum can rule out a conflict.
    pub async fn check_owner(&self, store: &Store, storage: &dyn Storage) -> Result<bool, StorageError> {
        let _exclusive = store.owner_check.lock().await;
        let read = async |name| match storage.get(name, None).await {
            Err(StorageError::NotFound) => Ok(None),
            result => result.map(|bytes| Some(String::from_utf8_lossy(&bytes).into_owned())),
        };
        let (context, mut conflict) = (self.host.context(), read(CONFLICT).await?.is_some());
        let mut is_conclusive = conflict;
        if !conflict && context.is_leader() {
            let mut stored = read(HEAD).await?.unwrap_or_default();
            let own = self.head()?;
            store.condition.lock().head.clone_from(&own);
            is_conclusive = stored == own || context.caught_up().await.is_ok();
            if stored != own && is_conclusive {
                conflict = position_of(&stored)
                    .map(|position| self.line(position))
                    .transpose()?
                    .is_some_and(|line| line != stored);
                match storage.put(if conflict { CONFLICT } else { HEAD }, own.clone().into()).await {
                    Ok(()) => stored.clone_from(&own),
                    Err(error) => store.condition.lock().write_error = Some(error.to_string()),
                }
            }
            if stored == own && !conflict {
                store.condition.lock().marked = position_of(&own).unwrap_or(0);
            }
        }
        store.condition.lock().conflict = conflict;
        Ok(is_conclusive)
    }

    /// Declares this cluster the only user of the store.
    pub async fn claim(&self, storage: &dyn Storage) -> Result<(), StorageError> {
        storage.put(HEAD, self.head()?.into()).await?;
        storage.delete(CONFLICT).await
    }

    fn head(&self) -> Result<String, StorageError> {
        let tables = self.catalog.tables().map_err(StorageError::failed)?;
        let subjects = [PLACEMENT, PACKS_SUBJECT, LEADER_SUBJECT, crate::state::STORES_SUBJECT];
        let mut newest: u64 = 0;
        for subject in subjects {
            let revision = tables.revision(subject).map_err(StorageError::failed)?;
            newest = newest.max(revision);
        }
        self.line(newest)
    }

    /// A position with the CID of its line in this log.
    fn line(&self, position: u64) -> Result<String, StorageError> {
        let context = self.host.context();
        let line = stead_module::log_archive::line(&context.tail, &context.tenant, position)
            .map_err(StorageError::failed)?;
        Ok(format!("{position} {}", line.map(|line| line.cid().to_string()).unwrap_or_default()))
    }
}
