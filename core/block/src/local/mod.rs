//! The default backend: pack files in one directory, and an index over them.
//!
//! Lock order: key locks, a lane, the pins, the index. A lane is a pack that is open for appends. Small blocks have
//! their own lane, so they never wait behind large ones. Only key locks and lanes are held during a write, and no
//! lock during a read.

mod append;
mod backend;
mod compact;
mod directory;
mod evict;
mod faults;
mod files;
mod member;
mod open;
mod read;
mod rebuild;
mod relocate;
mod rewrite;
mod scrub;
mod shrink;
mod slots;
mod sweep;
mod sync;
mod torn;
mod wipe;

pub(crate) use append::KeyLocks;
pub use directory::{Directory, DirectoryState};
pub(crate) use member::RecordState;

use crate::BlockError;
use crate::index::Index;
use crate::pack::Pack;
use append::Lane;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use stead_runtime::{Buffers, Clock, Rng, Space, Tasks};
use sync::Syncer;

/// The options of a [`PackStore`].
#[derive(Clone, Debug)]
pub struct LocalOptions {
    /// A pack is closed at this many bytes (1 GiB; at most 2 GiB).
    pub pack_bytes: u64,
    /// Page cache of the index, in bytes (8 MiB).
    pub cache_bytes: usize,
    /// Timestamps records for the GC grace period.
    pub clock: Clock,
    /// Generates the salt of packs.
    pub rng: Rng,
    /// Runs background work, such as index writes.
    pub tasks: Tasks,
    /// Opens the store without changing the disk, and refuses writes. Missing index entries are kept in memory.
    pub read_only: bool,
}

impl Default for LocalOptions {
    fn default() -> Self {
        Self {
            pack_bytes: 1 << 30,
            cache_bytes: 8 << 20,
            clock: Clock::system(),
            rng: Rng::system(),
            tasks: Tasks::new(),
            read_only: false,
        }
    }
}

/// Pack files and their index. Cheap to clone. A directory can be open only once. Dropping it loses no durable data,
/// but only [`crate::BlockStore::close`] avoids a scan at the next start.
#[derive(Clone)]
pub struct PackStore(Arc<Inner>);

pub(crate) struct Inner {
    dir: PathBuf,
    /// The [slot](slots) of a pool disk that an earlier release used in `storage.blocks`, or 0.
    slot: u32,
    index_path: PathBuf,
    options: LocalOptions,
    space: Space,
    /// The disk of the index, which differs from that of the packs in a pool.
    index_space: Space,
    packs: RwLock<HashMap<u32, Arc<Pack>>>,
    /// The lanes of small and of large blocks.
    lanes: [Mutex<Lane>; 2],
    supply: Mutex<files::Supply>,
    key_locks: KeyLocks,
    index: Index,
    syncer: Syncer,
    /// Whether a pack was compacted since the store was opened.
    has_compacted: std::sync::atomic::AtomicBool,
    /// Counts external changes to open packs.
    pack_faults: AtomicU64,
    /// Held while the index is written or rebuilt.
    flushing: Mutex<()>,
    /// Whether a thread has been started to do so.
    flush_requested: AtomicBool,
    /// Bytes appended since the index was last written.
    unindexed: AtomicU64,
    buffers: Buffers,
    /// The packs and offsets of torn writes that a read-only store cannot repair.
    torn: Mutex<Vec<(u32, u64)>>,
    /// Serializes sweeps and other operations that move packs.
    maintenance: Mutex<()>,
    /// Last, so that a disk of a pool cannot be opened again until its files are closed.
    directory_locks: Vec<std::fs::File>,
}

impl std::fmt::Debug for PackStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PackStore").field(&self.0.dir).finish()
    }
}

impl PackStore {
    /// Opens the packs in `packs`, with the index `blocks.redb` in `state`. It creates missing directories, and
    /// rebuilds a damaged or missing index. With [`LocalOptions::read_only`], it changes nothing on disk.
    pub fn open(packs: &Path, state: &Path, options: LocalOptions, space: Space) -> Result<Self, BlockError> {
        Ok(Self(Arc::new(open::open(packs, state, options, space)?)))
    }

    pub(crate) fn index_directory(&self) -> PathBuf {
        self.0.index_path.with_file_name("")
    }

    /// A fault may affect any partition, so it changes all versions.
    pub(crate) fn partition_versions(&self) -> Vec<u64> {
        let faults = self.fault_count();
        self.0.index.versions().map(|version| version + faults).collect()
    }
}
