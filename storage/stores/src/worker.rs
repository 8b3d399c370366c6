//! The running module: its tasks, its requests between members, and its transactions.

use crate::catalog::Catalog;
use crate::collect::Collected;
use crate::mover::Cursor;
use crate::state::PLACEMENT;
use crate::store::Access;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::{Caller, Identity};
use stead_event::{NodeId, Position, Via};
use stead_module::state::Transaction;
use stead_module::{Failure, Host, codes};
use stead_objects::stores::StoreCollection;
use stead_remote::StorageError;
use tokio::sync::Notify;

const PEER_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Worker {
    pub host: Host,
    pub catalog: Arc<Catalog>,
    /// Held while the leader moves or collects data.
    pub cursor: tokio::sync::Mutex<Cursor>,
    pub mover: Mutex<MoverStatus>,
    pub wake_mover: Notify,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct MoverStatus {
    /// The log position up to which new objects were handled.
    pub followed: Position,
    pub error: Option<String>,
}

stead_module::requests! {
    /// Reloads the stores. The flag also wakes the mover.
    StoreReport(bool) -> Report;
    /// Returns the CIDs that running requests have pinned or guarded.
    pub StorePins -> Vec<String>;
    /// Opens a sealed [`Access`], reads an object that the sender has just written, and returns the error.
    pub StoreVerify(String, Option<String>) -> Option<String>;
    /// Only the leader collects.
    pub StoreCollect(StoreCollection) -> Option<Collected>;
    /// Probes all stores now. The flag first forgets reads with wrong bytes.
    StoreProbe(bool) -> ();
}

/// One member's view of the stores.
#[derive(Serialize, Deserialize)]
pub struct Report {
    /// By store id.
    pub problems: BTreeMap<u64, String>,
    pub oldest_epoch: u32,
    /// Only from the leader.
    pub mover: Option<MoverStatus>,
}

impl Worker {
    pub fn start(host: &Host) -> Result<(), Failure> {
        let stores = host.context().stores().cloned().map(|stores| stores as Arc<dyn Any + Send + Sync>);
        let catalog = stores.and_then(|stores| stores.downcast::<Catalog>().ok());
        let worker = Arc::new(Self {
            host: host.clone(),
            catalog: catalog
                .ok_or_else(|| Failure::new(codes::START, "another module provides the stores"))?,
            cursor: Default::default(),
            mover: Default::default(),
            wake_mover: Notify::new(),
        });
        let catalog = worker.catalog.clone();
        host.provide(Arc::new(stead_location::FindStore(Box::new(move |name| {
            catalog.refresh()?;
            let store = catalog.stores().into_iter().find(|store| store.row.name == name);
            let found = store.map(|store| store.access.clone().map(|access| (store.row.id, access.location)));
            found
                .transpose()
                .map_err(|error| Failure::new(stead_module::codes::UNAVAILABLE, error.to_string()))
        }))));
        *worker.catalog.worker.write() = Arc::downgrade(&worker);
        host.provide(worker.clone());
        host.handle(&worker, Self::handle_report);
        host.handle(&worker, Self::handle_verify);
        host.handle(&worker, Self::handle_collect);
        host.handle(&worker, Self::handle_probe);
        host.handle(&host.context().store, |store, StorePins| async move {
            Ok(store.pinned().iter().chain(&store.in_use().trees).map(ToString::to_string).collect())
        });
        if !host.is_witness() {
            crate::monitor::start(&worker);
        }
        host.spawn_on_leader("store-mover", move || worker.clone().move_data());
        Ok(())
    }

    async fn handle_report(self: Arc<Self>, StoreReport(wake): StoreReport) -> Result<Report, String> {
        let context = self.host.context();
        // Without a quorum, the local view is the best there is.
        let _ = tokio::time::timeout(PEER_TIMEOUT / 2, context.caught_up()).await;
        let placement = self.catalog.refresh().map_err(|error| error.to_string())?;
        if wake {
            self.wake_mover.notify_one();
        }
        let problem = |store| Some(crate::monitor::problem(store, &placement.tables)?.message);
        Ok(Report {
            problems: placement
                .stores
                .iter()
                .filter_map(|(id, store)| Some((*id, problem(store)?)))
                .collect(),
            oldest_epoch: self.catalog.oldest_epoch(),
            mover: context.is_leader().then(|| self.mover.lock().clone()),
        })
    }

    async fn handle_verify(
        self: Arc<Self>,
        StoreVerify(sealed, witness): StoreVerify,
    ) -> Result<Option<String>, String> {
        if self.host.is_witness() {
            return Ok(None);
        }
        let context = self.host.context();
        let open = async {
            let storage = Access::unseal(&sealed, &context.secrets)?
                .open(&context.tenant, false, &context.tasks)
                .await?;
            let Some(name) = witness else { return Ok(()) };
            let separate = |_| {
                StorageError::failed("its directory is a separate copy; all nodes must mount the same one")
            };
            storage.get(&name, None).await.map(drop).map_err(separate)
        };
        Ok(open.await.map_err(|error| error.to_string()).err())
    }

    async fn handle_collect(
        self: Arc<Self>,
        StoreCollect(options): StoreCollect,
    ) -> Result<Option<Collected>, String> {
        if !self.host.context().is_leader() {
            return Ok(None);
        }
        self.collect(options).await.map(Some).map_err(|error| error.to_string())
    }

    async fn handle_probe(self: Arc<Self>, StoreProbe(forget): StoreProbe) -> Result<(), String> {
        let stores = self.catalog.stores();
        stores.iter().for_each(|store| store.condition.lock().wrong_bytes &= !forget);
        futures::future::join_all(stores.iter().map(|store| self.probe(store))).await;
        Ok(())
    }

    /// Makes every reachable member reload the stores, and returns their reports.
    pub async fn reports(&self, wake_mover: bool) -> Vec<(NodeId, Report)> {
        let responses = self.host.request_all(&StoreReport(wake_mover), PEER_TIMEOUT).await;
        responses.into_iter().filter_map(|(node, report)| Some((node, report.ok()?))).collect()
    }

    /// Updates the condition of the stores on every reachable member.
    pub async fn probe_everywhere(&self, forget_wrong_bytes: bool) {
        self.host.request_all(&StoreProbe(forget_wrong_bytes), PEER_TIMEOUT).await;
    }

    /// A transaction of the module itself.
    pub fn transaction(&self) -> Transaction {
        let via = Via { protocol: crate::NAME.into(), ..Via::default() };
        self.host.state().transaction(&Caller::new(Identity::local(crate::NAME), via))
    }

    /// A transaction that fails if the placement has changed since `revision`.
    pub fn fenced(&self, revision: Position) -> Transaction {
        let mut transaction = self.transaction();
        transaction.expect(PLACEMENT, revision);
        transaction
    }
}
