//! The interface to object storage.

use async_trait::async_trait;
use bytes::Bytes;
use std::ops::Range;
use std::time::Duration;
use stead_runtime::Rng;

/// The largest object that is written or read.
pub const MAX_OBJECT_BYTES: usize = 16 << 20;

/// The reason why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StorageError {
    /// The object does not exist.
    #[error("the object does not exist")]
    NotFound,
    /// The request was refused or got no response. A write may still take effect.
    #[error("{0}")]
    Failed(String),
}

impl StorageError {
    /// A [`Self::Failed`] with this message.
    pub fn failed(message: impl ToString) -> Self {
        Self::Failed(message.to_string())
    }
}

/// The health that a storage system reports.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Its own health warnings.
    pub warnings: Vec<String>,
    /// Whether it considers one of them critical.
    pub critical: bool,
    /// Free bytes, if known.
    pub free_bytes: Option<u64>,
}

/// Objects with names of the form `DIRECTORY/NAME`. Every request times out.
#[async_trait]
pub trait Storage: Send + Sync + 'static {
    /// Stores an object durably.
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError>;

    /// Reads an object or a range of it. The result is unverified, and may be short.
    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError>;

    /// Deletes an object, if it exists.
    async fn delete(&self, name: &str) -> Result<(), StorageError>;

    /// The names in a directory, without the directory, in any order. Interrupted writes may appear with a suffix.
    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError>;

    /// Queries the health of the storage system.
    async fn status(&self) -> Result<Status, StorageError> {
        Ok(Status::default())
    }
}

/// The time limit for transferring this many bytes over a slow link: 30 s, plus 1 s for each 32 KiB.
pub fn timeout_for(bytes: usize) -> Duration {
    Duration::from_secs(30 + bytes as u64 / (32 << 10))
}

/// A probe of this size finds proxies that refuse packs.
pub const PROBE_PACK_BYTES: usize = 10 << 20;

/// Checks that the storage accepts a write of about this size, and returns the same bytes.
pub async fn probe(storage: &dyn Storage, size: usize, rng: &Rng) -> Result<(), StorageError> {
    let bytes = Bytes::from(rng.bytes::<4096>().repeat(1 + size / 4096));
    let name = format!("probes/{}", hex::encode(&bytes[..16]));
    storage.put(&name, bytes.clone()).await?;
    let read = storage.get(&name, Some(100..4000)).await;
    storage.delete(&name).await?;
    match read {
        Ok(read) if read == bytes[100..4000] => Ok(()),
        Ok(_) | Err(StorageError::NotFound) => {
            Err(StorageError::failed("a test object was read back with wrong bytes"))
        }
        Err(error) => Err(error),
    }
}
