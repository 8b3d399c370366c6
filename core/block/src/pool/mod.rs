//! A backend that keeps each block on several disks of one node, as copies or as shards with parity.
//!
//! Each disk is a [`PackStore`]. No table records where a block is: the disks' indexes answer that, so a disk can leave
//! and return at any time. A piece is removed only after a complete set of other pieces has been verified and synced.
//!
//! Until it is configured, a pool passes every call to the store in the data directory.

mod backend;
mod code;
mod disk;
mod layout;
mod plan;
mod read;
mod remove;
mod repair;
mod scrub;
#[cfg(test)]
mod tests;
mod verify;
mod watch;
mod write;

pub use code::MAX_PARITY;
pub use disk::Disk;
pub use layout::Layout;
pub use repair::{Pass, Repair};

use crate::local::KeyLocks;
use crate::{BlockError, Directory, PackStore};
use parking_lot::{Mutex, RwLock};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;
use stead_runtime::owner::Owner;
use stead_runtime::{Buffers, Space, total_bytes};

/// Uploads leave a tenth of a disk, up to this size, to compaction and to the copy of the log.
const MAX_RESERVE: u64 = 1 << 30;
const IDLE_BUFFERS: usize = 8;

/// The disks of one node.
pub struct Pool {
    system: Arc<Disk>,
    layout: RwLock<Option<Arc<Layout>>>,
    /// Counts the events that outdate the last repair pass.
    changes: AtomicU64,
    /// The last complete pass, and the version at its start.
    last_pass: Mutex<Option<(u64, Pass)>>,
    /// The fewest spare pieces that a write has had since that pass began.
    weakest_write: AtomicU8,
    /// Held while the pieces of a block are chosen and written, or its surplus is removed.
    key_locks: KeyLocks,
    /// Keeps repair from restoring a block while GC deletes it.
    maintenance: Mutex<()>,
    buffers: Buffers,
}

impl Pool {
    /// A pool that has only the store in the data directory.
    pub fn new(packs: PackStore) -> Arc<Self> {
        let path = packs.own_directory().to_owned();
        Arc::new(Self {
            // Consensus watches the system disk for stalls.
            system: Disk::new(&path, packs, Owner::new(Duration::MAX), true),
            layout: RwLock::default(),
            changes: 0.into(),
            last_pass: Mutex::default(),
            weakest_write: u8::MAX.into(),
            key_locks: KeyLocks::default(),
            maintenance: Mutex::default(),
            buffers: Buffers::new(IDLE_BUFFERS),
        })
    }

    /// The data directory's disk.
    pub fn system(&self) -> &Arc<Disk> {
        &self.system
    }

    /// The store in the data directory.
    pub fn system_packs(&self) -> &PackStore {
        &self.system.packs
    }

    /// The directory with the index of the disk `id`.
    pub fn index_directory(&self, id: &str) -> PathBuf {
        self.system.packs.index_directory().join("disks").join(id)
    }

    /// Opens the existing directory `packs` of the disk at `path`. Fails while an earlier handle to it is in use.
    pub fn open_disk(
        &self,
        id: &str,
        path: &Path,
        packs: &Path,
        owner: Owner,
    ) -> Result<Arc<Disk>, BlockError> {
        let system = self.system.clone();
        let directory = packs.to_owned();
        let index = self.index_directory(id);
        let open = move || {
            let total = total_bytes(&directory)
                .map_err(|error| BlockError::io(directory.display().to_string(), error))?;
            let space = Space::new(&directory, MAX_RESERVE.min(total / 10));
            system.packs.open_member(&directory, &index, space)
        };
        let packs = watch::watched(&owner, path, open, || {})?;
        let disk = Disk::new(path, packs, owner, false);
        disk.measure();
        Ok(disk)
    }

    /// Replaces the configuration. When it returns, no upload is still writing by the previous one.
    pub fn configure(&self, layout: Layout) {
        self.system.measure();
        self.system.look_for_shards(layout.lifts_system_limit);

        // Closing a disk can take long, so the previous layout must outlive the lock.
        let _previous = self.layout.write().replace(Arc::new(layout));
        self.changes.fetch_add(1, Ordering::SeqCst);
        self.key_locks.wait_for_holders();
    }

    /// The configuration, if there is one.
    pub fn layout(&self) -> Option<Arc<Layout>> {
        self.layout.read().clone()
    }

    /// A number that changes when a disk comes or goes, or damage is found. It is 0 while there is no configuration.
    pub fn version(&self) -> u64 {
        let Some(layout) = self.layout() else { return 0 };
        let mut hasher = DefaultHasher::new();
        self.changes.load(Ordering::SeqCst).hash(&mut hasher);
        for disk in &layout.disks {
            (disk.is_healthy(), disk.owner.stalls(), disk.packs.fault_count()).hash(&mut hasher);
        }
        // Callers add counters to it.
        hasher.finish() >> 16
    }

    pub(crate) fn partition_versions(&self) -> Vec<u64> {
        let Some(layout) = self.layout() else {
            return self.system.packs.partition_versions();
        };
        let mut sums = vec![self.version(); crate::PARTITIONS];
        for disk in &layout.disks {
            for (sum, version) in sums.iter_mut().zip(disk.packs.partition_versions()) {
                *sum += version;
            }
        }
        sums
    }

    pub(crate) fn directories(&self) -> Vec<Directory> {
        let mut directories = vec![self.system.packs.directory()];
        let Some(layout) = self.layout() else {
            return directories;
        };
        directories.extend(layout.disks[1..].iter().map(|disk| disk.directory()));
        directories.extend(layout.missing.iter().map(|path| Directory::away(path)));
        directories
    }
}
