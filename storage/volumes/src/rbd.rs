//! Volumes whose data is an RBD image in the pool of a Ceph store.
//!
//! The log still decides which node is attached. The journal holds no records, and serves only as the lease.

use crate::disk::Disk;
use crate::service::{Volumes, invalid};
use crate::state::{Rbd, Volume};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use stead_location::FindStore;
use stead_module::{Failure, codes};
use stead_runtime::Threads;
use stead_store_ceph::{Options, RbdImage};

const TIMEOUT: Duration = Duration::from_secs(60);
/// If closing takes longer, the next attachment breaks the image's lock.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A hung Ceph cluster must not occupy the threads of other work.
static THREADS: Threads = Threads::new(64);

async fn run<T: Send + 'static>(
    action: String,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    let result = tokio::time::timeout(TIMEOUT, THREADS.run(work)).await;
    result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())).map_err(|error| {
        let full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        let code = if full { codes::DISK_FULL } else { codes::UNAVAILABLE };
        Failure::new(code, format!("cannot {action}: {error}")).next("check `ceph status` and `rbd status`")
    })
}

impl Volume {
    /// Refuses a feature that needs the volume's data to be in blocks.
    pub fn require_blocks(&self, feature: &str) -> Result<(), Failure> {
        let Some(rbd) = &self.rbd else { return Ok(()) };
        Err(invalid(format!("volumes in Ceph do not support {feature}"))
            .next(format!("use Ceph's own tools on the RBD image {}", rbd.image)))
    }
}

impl Volumes {
    /// The store's id, and its pool if it is a Ceph store.
    fn find_store(&self, name: &str) -> Result<Option<(u64, Option<Options>)>, Failure> {
        let Some(find) = self.host.registry().service::<FindStore>() else {
            return Ok(None);
        };
        Ok(find.0(name)?.map(|(id, location)| (id, location.ceph_options("", ""))))
    }

    /// `None` if the store was removed, or was detached by a restore.
    fn pool_of(&self, rbd: &Rbd) -> Result<Option<Options>, Failure> {
        Ok(self.find_store(&rbd.store)?.filter(|(id, _)| *id == rbd.store_id).and_then(|(_, pool)| pool))
    }

    pub(crate) async fn create_rbd(&self, name: &str, store: String, size: u64) -> Result<Rbd, Failure> {
        let Some((store_id, Some(pool))) = self.find_store(&store)? else {
            return Err(invalid(format!("there is no Ceph store named {store:?}"))
                .next("run `stead store list`; other types of store cannot hold volumes"));
        };
        // Clusters may share a pool.
        let image = format!("stead-{name}-{}", hex::encode(self.host.context().rng.bytes::<4>()));
        let rbd = Rbd { store, store_id, image: image.clone() };
        run(format!("create RBD image {image}"), move || RbdImage::create(&pool, &image, size)).await?;
        Ok(rbd)
    }

    /// Leaves the image in place if its store is gone.
    pub(crate) async fn remove_rbd(&self, rbd: Rbd) -> Result<(), Failure> {
        let Some(pool) = self.pool_of(&rbd)? else {
            return Ok(());
        };
        run(format!("delete RBD image {}", rbd.image), move || RbdImage::remove(&pool, &rbd.image)).await
    }

    pub(crate) async fn open_rbd(&self, disk: &Disk, rbd: Rbd) -> Result<(), Failure> {
        let missing = || invalid(format!("store {} of volume {} was removed", rbd.store, disk.name));
        let pool = self.pool_of(&rbd)?.ok_or_else(missing)?;
        let size = disk.size;
        let image =
            run(format!("open RBD image {}", rbd.image), move || RbdImage::attach(&pool, &rbd.image, size));
        let _ = disk.rbd.set(Arc::new(image.await?));
        // A node that was delayed may have taken the lock from its successor. It must not use it.
        disk.lease().await
    }
}

/// Runs a request. Unless the pool is full, a failure ends the attachment, because Ceph may have fenced this node.
pub async fn request<T: Send + 'static>(
    disk: &Disk,
    image: Arc<RbdImage>,
    request: impl FnOnce(&RbdImage) -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    match run("access the RBD image".into(), move || request(&image)).await {
        Err(failure) if !failure.is(codes::DISK_FULL) => Err(disk.stop(&failure.message)),
        result => result,
    }
}

/// Closes the disk's image, if it has one.
pub async fn close(disk: &Disk) {
    if let Some(image) = disk.rbd.get().cloned() {
        let (done, closed) = tokio::sync::oneshot::channel();
        // Not in the pool, whose threads may all be waiting for Ceph.
        stead_runtime::blocking_detached(move || {
            image.close();
            let _ = done.send(());
        });
        if tokio::time::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::warn!(volume = disk.name, "timed out closing an RBD image");
        }
    }
}
