//! One store on one node: its connection and its condition.
//!
//! While a store is offline, requests fail at once instead of waiting for their timeouts. The monitor brings it back.

use crate::state::{Digest, Place, StoreRow};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_auth::SecretBox;
use stead_block::BlockError;
use stead_event::Tenant;
use stead_location::Location;
use stead_remote::{Codec, PackId, Status, Storage, StorageError};
use stead_runtime::{Buffers, Rng, Tasks};
use tokio::sync::Semaphore;

/// Holds the store's prefix. Its absence means that the storage was emptied, replaced or not mounted.
const MARKER: &str = "meta/store";
/// The size of the largest pack.
pub const PROBE_BYTES: usize = 5 << 20;
const PURPOSE: &str = "stores";
const CONCURRENT_READS: usize = 64;
/// Uploads that may fill a whole pack, and further ones that may send a single block.
const CONCURRENT_PACKS: usize = 16;

/// How to reach and decode a store.
#[derive(Clone, Serialize, Deserialize)]
pub struct Access {
    pub location: Location,
    /// Random, so that clusters and stores can share a pool or bucket.
    pub prefix: String,
    pub key: Option<[u8; 32]>,
}

impl Access {
    pub fn seal(&self, secrets: &SecretBox, rng: &Rng) -> String {
        secrets.seal(PURPOSE, &serde_json::to_string(self).unwrap_or_default(), rng)
    }

    pub fn unseal(sealed: &str, secrets: &SecretBox) -> Result<Self, StorageError> {
        let json = secrets.unseal(PURPOSE, sealed).map_err(StorageError::failed)?;
        serde_json::from_str(&json).map_err(|_| StorageError::failed("its settings are from a newer release"))
    }

    /// Connects, and checks that the storage holds this store. `create` initializes it.
    pub async fn open(
        &self,
        tenant: &Tenant,
        create: bool,
        tasks: &Tasks,
    ) -> Result<Arc<dyn Storage>, StorageError> {
        let storage = self.location.open(tenant.as_str(), &self.prefix, create, tasks).await?;
        if create {
            stead_remote::probe(&*storage, PROBE_BYTES, &Rng::system()).await?;
            storage.put(MARKER, self.prefix.clone().into()).await?;
        }
        self.check_marker(&*storage).await.map(|()| storage)
    }

    pub async fn check_marker(&self, storage: &dyn Storage) -> Result<(), StorageError> {
        let problem = match storage.get(MARKER, None).await {
            Ok(marker) if marker == self.prefix => return Ok(()),
            Ok(_) => "returns wrong bytes for",
            Err(StorageError::NotFound) => "was deleted or emptied, or is not the same storage: it lacks",
            Err(error) => return Err(error),
        };
        Err(StorageError::Failed(format!("{} {problem} {}/{MARKER}", self.location, self.prefix)))
    }
}

/// A store's health, as seen by this node.
#[derive(Clone, Default)]
pub struct Condition {
    /// The result of the last probe; `None` before the first.
    pub status: Option<Status>,
    pub offline: Option<String>,
    /// Cleared when a test write succeeds.
    pub write_error: Option<String>,
    /// The store is probed early after a failed read.
    pub read_failed: bool,
    /// The log position that the leader last compared with the store's.
    pub head: String,
    /// The store's head marker has this position or a later one. It is 0 until this node has seen the marker.
    pub marked: u64,
    /// A read failed its check. Cleared by a scrub.
    pub wrong_bytes: bool,
    /// Another copy of this cluster uses the store.
    pub conflict: bool,
    /// Requests that have succeeded.
    pub responses: u64,
}

impl Condition {
    /// Whether GC may delete a copy because this store has one.
    pub fn is_trusted(&self) -> bool {
        let is_well = self.status.as_ref().is_some_and(|status| !status.critical);
        is_well && self.offline.is_none() && !self.wrong_bytes && !self.conflict
    }
}

pub struct Store {
    pub row: StoreRow,
    pub access: Result<Access, StorageError>,
    pub codec: Codec,
    pub condition: Mutex<Condition>,
    /// Held while the owner is checked, because a WebDAV server may show a write in progress.
    pub owner_check: tokio::sync::Mutex<()>,
    pub tasks: Tasks,
    pub buffers: Buffers,
    pub whole_packs: Arc<Semaphore>,
    pub single_blocks: Arc<Semaphore>,
    reads: Semaphore,
    tenant: Tenant,
    connection: tokio::sync::Mutex<Option<Arc<dyn Storage>>>,
}

impl Store {
    pub fn new(row: StoreRow, secrets: &SecretBox, tenant: Tenant, tasks: Tasks) -> Self {
        let access = Access::unseal(&row.sealed, secrets);
        Self {
            codec: Codec::new(access.as_ref().ok().and_then(|access| access.key.as_ref())),
            row,
            access,
            condition: Mutex::default(),
            owner_check: Default::default(),
            tasks,
            buffers: Buffers::new(4),
            whole_packs: Arc::new(Semaphore::new(CONCURRENT_PACKS)),
            single_blocks: Arc::new(Semaphore::new(CONCURRENT_PACKS)),
            reads: Semaphore::new(CONCURRENT_READS),
            tenant,
            connection: Default::default(),
        }
    }

    pub fn error(&self, why: impl ToString) -> BlockError {
        BlockError::unavailable(format!("store {} is unavailable", self.row.name), why)
    }

    pub fn check_writable(&self) -> Result<(), BlockError> {
        let condition = self.condition.lock();
        let problem = condition.offline.as_ref().or(condition.write_error.as_ref());
        problem.map_or(Ok(()), |why| Err(self.error(why)))
    }

    /// Returns the connection, even if the store is offline.
    pub async fn connect(&self) -> Result<Arc<dyn Storage>, StorageError> {
        let mut connection = self.connection.lock().await;
        if let Some(storage) = &*connection {
            return Ok(storage.clone());
        }
        let access = self.access.as_ref().map_err(Clone::clone)?;
        Ok(connection.insert(access.open(&self.tenant, false, &self.tasks).await?).clone())
    }

    pub async fn disconnect(&self) {
        self.connection.lock().await.take();
    }

    pub async fn storage(&self) -> Result<Arc<dyn Storage>, BlockError> {
        if let Some(why) = &self.condition.lock().offline {
            return Err(self.error(why));
        }
        let connected = tokio::time::timeout(stead_remote::timeout_for(0), self.connect()).await;
        let connected = connected.unwrap_or_else(|_| Err(StorageError::failed("the connection timed out")));
        connected.map_err(|error| self.error(self.condition.lock().offline.insert(error.to_string())))
    }

    /// Fails if the storage was deleted or unmounted. An open connection would list it as empty.
    pub async fn check_present(&self) -> Result<(), BlockError> {
        let access = self.access.as_ref().map_err(|error| self.error(error))?;
        let result = access.check_marker(&*self.storage().await?).await;
        self.condition.lock().read_failed |= result.is_err();
        result.map_err(|error| self.error(error))
    }

    /// Stores a pack. With `verify`, it is read back, because the caller is about to release another copy.
    pub async fn put(&self, id: PackId, bytes: Bytes, verify: bool) -> Result<(), BlockError> {
        self.check_writable()?;
        let (storage, name) = (self.storage().await?, id.name());
        let mut result = storage.put(&name, bytes.clone()).await;
        if verify && result.is_ok() {
            let wrong = || StorageError::failed("a pack was read back with wrong bytes");
            result = storage
                .get(&name, None)
                .await
                .and_then(|read| (read == bytes).then_some(()).ok_or_else(wrong));
        }
        let mut condition = self.condition.lock();
        condition.responses += u64::from(result.is_ok());
        result.map_err(|error| self.error(condition.write_error.insert(error.to_string())))
    }

    /// Reads a pack or one record. `None` if the store is intact but lacks the pack.
    pub async fn get(&self, id: PackId, record: Option<&Place>) -> Result<Option<Bytes>, BlockError> {
        let _permit = self.reads.acquire().await;
        let (storage, name) = (self.storage().await?, id.name());
        let range = record.map(|place| self.range(place)).map(|range| range.start as u64..range.end as u64);
        let result = match (storage.get(&name, range).await, &self.access) {
            (Err(StorageError::NotFound), Ok(access)) => access.check_marker(&*storage).await.map(|()| None),
            (result, _) => result.map(Some),
        };
        let mut condition = self.condition.lock();
        condition.responses += u64::from(result.is_ok());
        condition.read_failed |= result.is_err();
        result.map_err(|error| self.error(error))
    }

    fn range(&self, place: &Place) -> std::ops::Range<usize> {
        let start = place.after.1 + place.after.0 * self.codec.overhead();
        start as usize..(start + place.length + self.codec.overhead()) as usize
    }

    /// Verifies and decodes a record.
    pub fn decode(&self, digest: &Digest, place: &Place, record: Bytes) -> Option<Bytes> {
        self.codec.decode(&PackId(*place.pack), self.range(place).start as u32, digest, record)
    }

    /// Like [`Self::decode`], from a whole pack.
    pub fn extract(&self, digest: &Digest, place: &Place, pack: &Bytes) -> Option<Bytes> {
        self.decode(digest, place, pack.slice_ref(pack.get(self.range(place))?))
    }
}
