//! Opens the encrypted backup that a kit describes.

use crate::friend::{FriendStorage, Tagged};
use crate::kit::{Destination, Kit};
use crate::state::Target;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use stead_backup::{BackupError, Catalog, Repository};
use stead_block::{BlockError, BlockStore};
use stead_location::Location;
use stead_module::Failure;
use stead_remote::{Codec, PackedBackend, Storage, StorageError};
use stead_runtime::{Clock, Rng, Tasks};
use tokio::runtime::Handle;

/// The RADOS namespace of backups, which hold all tenants.
const NAMESPACE: &str = "backups";

pub struct Opened {
    pub repository: Repository,
    pub backend: Arc<PackedBackend>,
    /// Whether the next backup must reread all blocks.
    pub recheck: Arc<AtomicBool>,
}

/// The purpose of a connection.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    Create,
    Use,
    /// A friend also returns the objects that were deleted within its retention period.
    Recover,
}

impl Kit {
    /// The path of a directory target.
    pub fn directory(&self) -> Option<&Path> {
        match &self.1 {
            Destination::Storage(Location::Dir { path }) => Some(path.as_path()),
            _ => None,
        }
    }

    /// The directory of this kit's backup, if the target is a directory. An empty mount point lacks it.
    pub fn backup_directory(&self) -> Option<PathBuf> {
        self.directory().map(|root| root.join(self.prefix()))
    }

    /// The local files that a connection to the storage needs.
    pub fn files(&self) -> Vec<&Path> {
        match &self.1 {
            Destination::Storage(Location::Ceph { conf, keyring, .. }) => {
                Vec::from_iter([conf.as_path()].into_iter().chain(keyring.as_deref()))
            }
            Destination::Storage(Location::S3 { ca, .. } | Location::Webdav { ca, .. }) => {
                Vec::from_iter(ca.as_deref())
            }
            _ => Vec::new(),
        }
    }

    pub fn failure(&self, error: impl std::fmt::Display) -> Failure {
        let next = "check the storage; pass a new address with --at, and new credentials in the environment";
        Failure::new(crate::TARGET_FAILED.code, format!("cannot use {}: {error}", self.1)).next(next)
    }

    /// Connects from this machine. A node opens its own targets with a [`Connector`](crate::connector::Connector).
    pub async fn connect(&self, purpose: Purpose, tasks: &Tasks) -> Result<Arc<dyn Storage>, Failure> {
        let storage = match &self.1 {
            Destination::Storage(location) => {
                location.open(NAMESPACE, &self.prefix(), purpose == Purpose::Create, tasks).await
            }
            Destination::Friend(address) => {
                let friend = FriendStorage::new(address.clone(), purpose == Purpose::Recover, tasks.clone());
                Ok(match self.tag() {
                    Some(tag) => Arc::new(Tagged::new(friend, tag)) as Arc<dyn Storage>,
                    None => Arc::new(friend),
                })
            }
        };
        storage.map_err(|error| self.failure(error))
    }

    /// Fails unless this machine reaches the storage, and finds a snapshot there.
    pub async fn find(&self, purpose: Purpose, tasks: &Tasks) -> Result<(), Failure> {
        self.require_snapshot(&*self.connect(purpose, tasks).await?).await
    }

    pub async fn require_snapshot(&self, storage: &dyn Storage) -> Result<(), Failure> {
        let snapshots = storage.list("snapshots").await.map_err(|error| self.failure(error))?;
        match snapshots.is_empty() {
            true => Err(self.failure(format_args!(
                "it has no snapshot in {}, or this kit was replaced and revoked",
                self.prefix()
            ))),
            false => Ok(()),
        }
    }

    /// Loads the backup's index. Writing requires the `target`.
    pub async fn open(
        &self,
        storage: Arc<dyn Storage>,
        target: Option<&Target>,
        tasks: &Tasks,
    ) -> Result<Opened, Failure> {
        let (codec, recheck) = (Codec::new(Some(&self.0)), Arc::<AtomicBool>::default());
        let backend = PackedBackend::open(storage.clone(), codec.clone(), tasks.clone()).await;
        let backend = Arc::new(backend.map_err(|error| self.failure(error))?.with_tag(self.tag()));
        let catalog = Manifests {
            storage,
            codec,
            runtime: Handle::current(),
            last_used: target.map_or(0, |target| target.last_snapshot),
            taken_over: target.is_some_and(|target| target.taken_over),
            recheck: recheck.clone(),
        };
        let store = BlockStore::new(backend.clone(), Clock::system());
        Ok(Opened {
            repository: Repository::new(self.1.to_string(), store, Box::new(catalog)),
            backend,
            recheck,
        })
    }

    /// Opens the backup for reading.
    pub async fn read(&self, purpose: Purpose, tasks: &Tasks) -> Result<Repository, Failure> {
        Ok(self.open(self.connect(purpose, tasks).await?, None, tasks).await?.repository)
    }
}

struct Manifests {
    storage: Arc<dyn Storage>,
    codec: Codec,
    runtime: Handle,
    last_used: u64,
    taken_over: bool,
    recheck: Arc<AtomicBool>,
}

fn name(number: u64) -> String {
    format!("snapshots/{number:08}")
}

impl Manifests {
    fn wait<T>(&self, request: impl Future<Output = Result<T, StorageError>>) -> Result<T, BackupError> {
        let result = self.runtime.block_on(request);
        result.map_err(|error| BlockError::unavailable("the storage failed", error).into())
    }
}

impl Catalog for Manifests {
    fn numbers(&self) -> Result<Vec<u64>, BackupError> {
        let names = self.wait(self.storage.list("snapshots"))?;
        Ok(names.iter().filter_map(|name| name.parse::<u32>().ok().map(u64::from)).collect())
    }

    fn last_used(&self) -> u64 {
        self.last_used
    }

    fn accepts_other_log(&self) -> bool {
        self.taken_over
    }

    /// An object that cannot be decrypted is returned as an empty, and so damaged, manifest.
    fn read(&self, number: u64) -> Result<Option<Vec<u8>>, BackupError> {
        let decode = |object: Bytes| self.codec.unseal(&name(number), object).unwrap_or_default().into();
        self.wait(async {
            match self.storage.get(&name(number), None).await {
                Err(StorageError::NotFound) => Ok(None),
                result => result.map(decode).map(Some),
            }
        })
    }

    fn write(&self, number: u64, manifest: &[u8]) -> Result<(), BackupError> {
        let object = self.codec.seal(&name(number), manifest, &Rng::system());
        if object.len() > stead_remote::MAX_OBJECT_BYTES {
            return Err(BackupError::Refused("the snapshot's manifest exceeds the limit of 16 MiB".into()));
        }
        if self.read(number)?.is_some() {
            let message = format!("another copy of this cluster has just written snapshot {number}");
            return Err(BackupError::Refused(message));
        }
        self.wait(self.storage.put(&name(number), object))
    }

    fn remove(&self, number: u64) -> Result<(), BackupError> {
        self.wait(self.storage.delete(&name(number)))
    }

    fn needs_recheck(&self) -> bool {
        self.recheck.load(Ordering::Relaxed)
    }

    fn set_recheck(&self, needed: bool) {
        self.recheck.store(needed, Ordering::Relaxed);
    }
}
