//! The stores as the rest of the node sees them. Reads need no running node.

use crate::placement::{MAX_STORES, Placement, digest_of, locate, unreadable};
use crate::state::{Digest, LOCAL, OBJECTS, PROGRESS, Place, STORES};
use crate::store::Store;
use crate::upload::Upload;
use crate::worker::Worker;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::{Arc, Weak};
use stead_auth::SecretBox;
use stead_block::backend::Key;
use stead_block::{BlockError, CollectReport, External, ExternalRead, ScrubOptions, ScrubReport};
use stead_event::{Cid, Position, Tenant, cids};
use stead_module::async_trait;
use stead_module::state::{Reader, StateError};
use stead_objects::stores::{DataPlacement, DataUpload, StoreCollection, Stores};
use stead_objects::{ObjectError, ReadContext};
use stead_remote::PackId;
use stead_runtime::{Clock, Tasks};
use stead_view::Views;
use tokio::runtime::Handle;

pub struct Catalog {
    views: Views,
    secrets: SecretBox,
    tenant: Tenant,
    tasks: Tasks,
    clock: Clock,
    runtime: Handle,
    /// Stores up to this log position belong to the cluster that this one was restored from.
    pub restored_at: Position,
    cached: RwLock<Cached>,
    /// Serializes [`Self::refresh`], so that an older snapshot never replaces a newer one.
    refreshing: Mutex<()>,
    pub worker: RwLock<Weak<Worker>>,
}

/// Cached placement for uploads. It may lag behind the log: the leader moves data that went to the wrong place.
#[derive(Default)]
struct Cached {
    stores: BTreeMap<u64, Arc<Store>>,
    buckets: HashMap<String, u64>,
    /// The current epoch last, after earlier ones that running uploads hold.
    epochs: Vec<Arc<u32>>,
}

pub fn object_error(error: StateError) -> ObjectError {
    match error {
        StateError::Block(error) => error.into(),
        StateError::Log(error) => error.into(),
        StateError::Conflict => {
            ObjectError::Behind("the placement of data changed meanwhile; try again".into())
        }
        error => ObjectError::State(error.to_string()),
    }
}

impl Catalog {
    pub fn attach(context: &ReadContext, data: &Path) -> Arc<dyn Stores> {
        let catalog = Self {
            views: context.views.clone(),
            secrets: context.secrets.clone(),
            tenant: context.tenant.clone(),
            tasks: context.tasks.clone(),
            clock: context.clock.clone(),
            runtime: Handle::current(),
            restored_at: stead_module::stores::restored_at(data),
            cached: RwLock::default(),
            refreshing: Mutex::default(),
            worker: RwLock::default(),
        };
        // The monitor repeats this, and the `modules` health check reports unreadable tables.
        let _ = catalog.refresh();
        Arc::new(catalog)
    }

    pub fn tables(&self) -> Result<Reader, StateError> {
        self.views.module(crate::NAME, &self.tenant)
    }

    /// Reads the current placement, and updates the cache from it.
    pub fn refresh(&self) -> Result<Placement, StateError> {
        let _exclusive = self.refreshing.lock();
        let (tables, mut stores) = (self.tables()?, BTreeMap::new());
        for (_, row) in tables.scan(&STORES, b"", None, MAX_STORES)? {
            let known = self.store(row.id).filter(|store| store.row == row);
            let new =
                || Arc::new(Store::new(row.clone(), &self.secrets, self.tenant.clone(), self.tasks.clone()));
            stores.extend((row.id > self.restored_at).then(|| (row.id, known.unwrap_or_else(new))));
        }
        let placement = Placement::new(tables, &self.views.names()?, stores)?;
        let (mut cached, epoch) = (self.cached.write(), placement.progress.epoch);
        cached.stores = placement.stores.clone();
        cached.buckets = placement.buckets().map(|(name, store)| (name.clone(), store)).collect();
        cached.epochs.retain(|old| **old == epoch || Arc::strong_count(old) > 1);
        if cached.epochs.last().is_none_or(|last| **last != epoch) {
            cached.epochs.push(Arc::new(epoch));
        }
        Ok(placement)
    }

    pub fn store(&self, id: u64) -> Option<Arc<Store>> {
        self.cached.read().stores.get(&id).cloned()
    }

    pub fn stores(&self) -> Vec<Arc<Store>> {
        self.cached.read().stores.values().cloned().collect()
    }

    pub fn is_empty(&self) -> bool {
        self.cached.read().stores.is_empty()
    }

    /// The oldest epoch that an upload on this node uses or may use.
    pub fn oldest_epoch(&self) -> u32 {
        self.cached.read().epochs.first().map_or(0, |epoch| **epoch)
    }

    pub fn start_upload(&self, store: Arc<Store>, is_move: bool) -> Upload {
        Upload::new(
            store,
            self.cached.read().epochs.last().cloned().unwrap_or_default(),
            self.clock.clone(),
            is_move,
        )
    }

    fn worker(&self) -> Result<Arc<Worker>, ObjectError> {
        let stopped = || ObjectError::Behind("the node is starting or stopping".into());
        self.worker.read().upgrade().ok_or_else(stopped)
    }

    fn copies(&self, digest: &Digest) -> Result<Vec<(u64, Place)>, BlockError> {
        match self.tables().and_then(|tables| locate(&tables, digest)) {
            Ok(copies) => Ok(copies.into_iter().filter(|(store, _)| *store > self.restored_at).collect()),
            // A node without stores needs no index, as during a view rebuild. Only a loaded cache has an epoch.
            Err(_) if self.is_empty() && !self.cached.read().epochs.is_empty() => Ok(Vec::new()),
            Err(error) => Err(unreadable(error)),
        }
    }

    /// Tries each copy. If none is intact, also returns the stores that responded with something else.
    async fn read_any(
        &self,
        digest: &Digest,
        copies: &[(u64, Place)],
    ) -> Result<Result<Bytes, Vec<Arc<Store>>>, BlockError> {
        let (mut failure, mut wrong) = (None, Vec::new());
        for (id, place) in copies {
            if self.store(*id).is_none()
                && let Err(error) = self.refresh()
            {
                // The copy may be intact, so the block must not be reported as lost.
                failure = Some(BlockError::unavailable("cannot list the external stores", error));
            }
            let Some(store) = self.store(*id) else {
                continue;
            };
            match store.get(PackId(*place.pack), Some(place)).await {
                Ok(record) => match record.and_then(|record| store.decode(digest, place, record)) {
                    Some(bytes) => return Ok(Ok(bytes)),
                    None => wrong.extend((!place.damaged).then_some(store)),
                },
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(Err(wrong)), Err)
    }

    async fn read_block(&self, digest: Digest, mut copies: Vec<(u64, Place)>) -> Result<Bytes, BlockError> {
        let cid = cids::from_digest(cids::RAW, digest);
        loop {
            let wrong = match self.read_any(&digest, &copies).await? {
                Ok(bytes) => return Ok(bytes),
                Err(wrong) => wrong,
            };
            // GC may have moved the block to another pack.
            if let Ok(worker) = self.worker() {
                let caught_up = worker.host.context().caught_up().await;
                caught_up.map_err(|error| BlockError::unavailable("cannot locate a block", error))?;
            }
            let current = self.copies(&digest)?;
            if current == copies {
                for store in wrong {
                    tracing::error!(store = store.row.name, %cid, "a block in an external store is missing or damaged");
                    store.condition.lock().wrong_bytes = true;
                }
                return Err(BlockError::damaged(
                    cid,
                    "its external store has lost it or returned wrong bytes",
                ));
            }
            copies = current;
        }
    }

    fn with_class(&self, class: &str) -> Option<Arc<Store>> {
        self.stores()
            .into_iter()
            .find(|store| !store.row.draining && store.row.class.eq_ignore_ascii_case(class))
    }

    fn moved_to(&self, object: Position) -> Option<Arc<Store>> {
        if self.is_empty() {
            return None;
        }
        let store = self.store(self.tables().ok()?.get(&OBJECTS, object.to_be_bytes()).ok()??)?;
        (!store.row.draining).then_some(store)
    }
}

impl External for Catalog {
    fn size_of(&self, key: &Key) -> Result<Option<u64>, BlockError> {
        let mut copies = self.copies(&digest_of(key))?.into_iter();
        Ok(copies.find(|(_, place)| !place.damaged).map(|(_, place)| place.length.into()))
    }

    fn read(self: Arc<Self>, key: Key) -> Option<ExternalRead> {
        let digest = digest_of(&key);
        match self.copies(&digest) {
            Ok(copies) if copies.is_empty() => None,
            copies => Some(Box::pin(async move { self.read_block(digest, copies?).await })),
        }
    }

    fn wait(&self, read: ExternalRead) -> Result<Bytes, BlockError> {
        tokio::task::block_in_place(|| self.runtime.block_on(read))
    }
}

#[async_trait]
impl Stores for Catalog {
    fn upload(&self, bucket: &str) -> Result<Option<Box<dyn DataUpload>>, ObjectError> {
        let id = self.cached.read().buckets.get(bucket).copied();
        let Some(store) = id.and_then(|id| self.store(id)) else {
            return Ok(None);
        };
        store.check_writable()?;
        Ok(Some(Box::new(self.start_upload(store, false))))
    }

    fn upload_to_class(&self, class: &str) -> Result<Option<Box<dyn DataUpload>>, ObjectError> {
        let Some(store) = self.with_class(class) else {
            return Ok(None);
        };
        store.check_writable()?;
        Ok(Some(Box::new(self.start_upload(store, false))))
    }

    fn is_external(&self, bucket: &str, object: Position) -> bool {
        let assigned = self.cached.read().buckets.get(bucket).is_some_and(|store| *store != LOCAL);
        assigned || self.moved_to(object).is_some()
    }

    fn has_class(&self, class: &str) -> bool {
        self.with_class(class).is_some()
    }

    fn class_of(&self, object: Position) -> Option<String> {
        self.moved_to(object).map(|store| store.row.class.clone())
    }

    async fn transition(&self, class: &str, objects: Vec<(Position, Cid)>) -> Result<u64, ObjectError> {
        let unknown = || ObjectError::Invalid(format!("no store has the storage class {class:?}"));
        let store = self.with_class(class).ok_or_else(unknown)?;
        self.worker()?.transition(store.row.id, objects).await.map_err(object_error)
    }

    fn placement(&self) -> Result<Option<Box<dyn DataPlacement>>, ObjectError> {
        let placement = self.refresh().map_err(object_error)?;
        Ok((!placement.stores.is_empty()).then(|| Box::new(placement) as _))
    }

    fn move_generation(&self) -> u64 {
        let progress = self.tables().and_then(|tables| tables.get(&PROGRESS, b""));
        // GC is worth a run after each 4 GiB.
        progress.ok().flatten().map_or(0, |progress| progress.scans_finished + (progress.moved_bytes >> 32))
    }

    async fn collect(&self, options: StoreCollection) -> Result<CollectReport, ObjectError> {
        if self.is_empty() {
            return Ok(CollectReport::default());
        }
        self.worker()?.request_collection(options).await
    }

    async fn scrub(&self, options: ScrubOptions) -> Result<ScrubReport, ObjectError> {
        crate::scrub::run(self, self.worker().ok().as_deref(), &options).await.map_err(object_error)
    }
}
