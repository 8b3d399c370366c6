//! Volumes that a workload owns. Its client reconnects transparently, so nobody else may change them in between.

use crate::disk::Disk;
use crate::group::Freeze;
use crate::service::Volumes;
use crate::state::Created;
use crate::{IN_USE, NOT_FOUND};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use stead_module::auth::Caller;
use stead_module::resources::trash;
use stead_module::state::Position;
use stead_module::{Failure, owners};

/// A service that names the workload that uses a volume, if any.
#[allow(clippy::type_complexity)]
pub struct Reservations(pub Box<dyn Fn(&str) -> Result<Option<String>, Failure> + Send + Sync>);

/// A module that mounts volumes provides this service, as an `Arc<dyn Freezer>`.
#[stead_module::async_trait]
pub trait Freezer: Send + Sync {
    /// If this node has mounted the volume, writes its cache back and holds new writes until the result is dropped.
    async fn freeze(&self, volume: &str) -> std::io::Result<Option<Box<dyn Send>>>;
}

impl Volumes {
    /// Freezes a volume if this node has mounted it. A second freeze would wait for a group's, so it shares that one.
    pub(crate) async fn freeze(&self, name: &str) -> std::io::Result<Option<Freeze>> {
        if let Some(freeze) = self.freezes.find(name) {
            return Ok(Some(freeze));
        }
        let Some(freezer) = self.host.registry().service::<Arc<dyn Freezer>>() else {
            return Ok(None);
        };
        Ok(freezer.freeze(name).await?.map(|guard| Arc::new(Mutex::new(guard))))
    }

    /// Writes a checkpoint that includes the page cache of the workload. A broken file system can still be copied.
    pub(crate) async fn sync_frozen(&self, disk: &Disk) -> Result<(), Failure> {
        let frozen = self.freeze(&disk.name).await;
        if let Err(error) = &frozen {
            tracing::warn!(volume = disk.name, %error, "cannot freeze the file system; the copy has only synced files");
        }
        disk.sync().await
    }

    /// The workload that has reserved a volume, as `KIND NAME`.
    pub(crate) fn user_of(&self, name: &str) -> Result<Option<String>, Failure> {
        let reservations = self.host.registry().service::<Reservations>();
        reservations.map_or(Ok(None), |reservations| (reservations.0)(name))
    }

    /// Authorizes a volume that is not the first parameter of a route, as far as a workload owns it.
    pub(crate) fn authorize_owners(&self, caller: &Caller, name: &str, writes: bool) -> Result<(), Failure> {
        let action = if writes { "volumes:Write" } else { "volumes:Read" };
        owners::authorize(self.host.registry(), &caller.identity, action, name)
    }

    /// The caller must have made a linearizable read.
    pub(crate) fn require_unreserved(&self, name: &str) -> Result<(), Failure> {
        match self.user_of(name)? {
            Some(user) => Err(Failure::new(IN_USE, format!("volume {name} is in use by {user}"))
                .next("stop it first, with `stead app stop` or `stead vm stop`")),
            None => Ok(()),
        }
    }

    /// Whether the trash has a volume of this name that was deleted after a log position.
    pub async fn was_trashed_after(&self, name: &str, position: Position) -> Result<bool, Failure> {
        let entries = trash::entries(&self.host.state().read(&self.system).await?)?;
        Ok(entries.iter().any(|entry| entry.name == name && entry.id > position))
    }

    /// Whether a volume exists. The calling module authorizes its user.
    pub async fn exists(&self, name: &str) -> Result<bool, Failure> {
        match self.current(name).await {
            Err(failure) if failure.is(NOT_FOUND) => Ok(false),
            current => current.map(|_| true),
        }
    }

    /// Grows a volume that is smaller than `size`.
    pub async fn grow(self: &Arc<Self>, name: &str, size: u64) -> Result<(), Failure> {
        match self.current(name).await?.volume.image.size < size {
            true => self.resize(&self.system, name, size, false).await,
            false => Ok(()),
        }
    }

    /// Creates a volume from data at offsets. It exists only once all of it is stored.
    pub async fn create_sparse(
        &self,
        name: &str,
        size: u64,
        parts: impl Iterator<Item = Result<(u64, Bytes), Failure>>,
    ) -> Result<(), Failure> {
        let staged = self.stage_sparse(size, parts).await?;
        self.commit_new(&self.system, name, Created { image: staged.image, write_back: false, rbd: None })
            .await
    }
}
