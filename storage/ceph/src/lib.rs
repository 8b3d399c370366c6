//! Object storage in a Ceph pool. librados is loaded at run time, so only Ceph users need it.

#[allow(unsafe_code)]
mod exit;
#[allow(unsafe_code)]
mod ffi;
#[allow(unsafe_code)]
mod pool;
#[allow(unsafe_code)]
mod rbd;

pub use rbd::RbdImage;

use async_trait::async_trait;
use bytes::Bytes;
use pool::{Pool, Request};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_remote::{MAX_OBJECT_BYTES, Status, Storage, StorageError};
use stead_runtime::Threads;
use tokio::sync::Semaphore;

/// Requests in flight, in units of [`UNIT_BYTES`]. This stays below the limits at which librados blocks the caller.
const UNITS: usize = 256;
const UNIT_BYTES: usize = 256 << 10;
/// Covers the wait for a permit, and a request that librados does not time out.
const TIMEOUT: Duration = Duration::from_secs(35);

/// Threads for blocking calls. A hung cluster must not occupy those of other work.
static THREADS: Threads = Threads::new(8);

/// The pool to connect to.
#[derive(Clone, Debug)]
pub struct Options {
    /// The `ceph.conf` file.
    pub conf: PathBuf,
    /// Replaces the keyring that the configuration names.
    pub keyring: Option<PathBuf>,
    /// The Ceph user, without `client.`.
    pub user: String,
    /// The pool's name.
    pub pool: String,
    /// The RADOS namespace.
    pub namespace: String,
    /// Precedes every object name.
    pub prefix: String,
}

/// A connection to a pool.
pub struct CephStorage {
    pool: Arc<Pool>,
    options: Options,
    in_flight: Arc<Semaphore>,
}

impl CephStorage {
    /// Connects, or fails within about ten seconds.
    pub async fn connect(options: Options) -> Result<Self, StorageError> {
        let connect = move || {
            let pool = Arc::new(Pool::connect(&options, &[])?);
            Ok(Self { pool, options, in_flight: Arc::new(Semaphore::new(UNITS)) })
        };
        THREADS.run(connect).await
    }

    async fn run(&self, name: &str, bytes: usize, request: Request) -> Result<Bytes, StorageError> {
        let units = bytes.div_ceil(UNIT_BYTES).clamp(1, UNITS) as u32;
        let exchange = async {
            let permit = self.in_flight.clone().acquire_many_owned(units).await;
            let name = format!("{}/{name}", self.options.prefix);
            let result = self.pool.submit(&name, request, permit.map_err(StorageError::failed)?)?;
            result.await.map_err(StorageError::failed)?
        };
        let result = tokio::time::timeout(TIMEOUT, exchange).await;
        result.unwrap_or_else(|_| Err(StorageError::failed("Ceph did not respond in time")))
    }

    fn no_pool(&self) -> StorageError {
        StorageError::Failed(format!("the Ceph pool {:?} does not exist", self.options.pool))
    }
}

#[async_trait]
impl Storage for CephStorage {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        match self.run(name, bytes.len(), Request::Write(bytes)).await {
            Err(StorageError::NotFound) => Err(self.no_pool()),
            result => result.map(drop),
        }
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        let range = range.unwrap_or(0..MAX_OBJECT_BYTES as u64);
        let (offset, length) = (range.start, range.end.saturating_sub(range.start) as usize);
        // A length of zero would read the whole object.
        if length == 0 {
            return Ok(Bytes::new());
        }
        self.run(name, length, Request::Read { offset, length }).await
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        match self.run(name, 0, Request::Remove).await {
            Err(StorageError::NotFound) => Ok(()),
            result => result.map(drop),
        }
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        let (pool, prefix) = (self.pool.clone(), format!("{}/{directory}/", self.options.prefix));
        THREADS.run(move || pool.list(&prefix)).await
    }

    async fn status(&self) -> Result<Status, StorageError> {
        let pool = self.pool.clone();
        let (health, usage) = THREADS.run(move || (pool.command("health"), pool.command("df"))).await;
        let health = health?;
        let checks = health["checks"].as_object().into_iter().flat_map(|checks| checks.values());
        let messages = checks
            .filter(|check| check["muted"] != true)
            .filter_map(|check| check["summary"]["message"].as_str());
        let usage = usage.unwrap_or_default();
        let pool =
            usage["pools"].as_array().into_iter().flatten().find(|pool| pool["name"] == *self.options.pool);
        Ok(Status {
            warnings: messages.map(|message| format!("Ceph: {message}")).collect(),
            critical: health["status"] == "HEALTH_ERR",
            free_bytes: pool.and_then(|pool| pool["stats"]["max_avail"].as_u64()),
        })
    }
}
