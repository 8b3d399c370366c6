//! The default backend: pack files in one or more directories, and an index over them.
//!
//! Lock order: key locks, a lane, the pins, the index. A lane is a pack that is open for appends. Small blocks have
//! their own lane, so they never wait behind large ones, and each disk has one for large blocks. Only key locks and
//! lanes are held during a write, and no lock during a read.

mod append;
mod backend;
mod compact;
mod directories;
mod dirs;
mod evict;
mod faults;
mod files;
mod member;
mod open;
mod read;
mod rebuild;
mod register;
mod relocate;
mod rewrite;
mod scrub;
mod shrink;
mod sweep;
mod sync;
mod torn;

pub(crate) use append::KeyLocks;
pub use directories::DrainReport;
pub use dirs::{Directory, DirectoryState};
pub(crate) use member::RecordState;

use crate::BlockError;
use crate::index::{Covered, Index};
use crate::pack::Pack;
use append::Lane;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use stead_runtime::{Buffers, Clock, Mirror, Rng, Space, Tasks};
use sync::Syncer;

/// The options of a [`PackStore`].
#[derive(Clone, Debug)]
pub struct LocalOptions {
    /// Extra directories, one per disk (default: none). Large blocks are spread by free space, and small ones stay in
    /// the primary directory.
    pub more: Vec<PathBuf>,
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
    /// Receives changes to the list of directories. A node must set it (default: [`Mirror::NONE`]).
    pub mirror: Mirror,
    /// Opens the store without changing the disk, and refuses writes. Missing index entries are kept in memory.
    pub read_only: bool,
}

impl Default for LocalOptions {
    fn default() -> Self {
        Self {
            more: Vec::new(),
            pack_bytes: 1 << 30,
            cache_bytes: 8 << 20,
            clock: Clock::system(),
            rng: Rng::system(),
            tasks: Tasks::new(),
            mirror: Mirror::NONE,
            read_only: false,
        }
    }
}

/// Pack files and their index. Cheap to clone. A directory can be open only once. Dropping it loses no durable data,
/// but only [`crate::BlockStore::close`] avoids a scan at the next start.
#[derive(Clone)]
pub struct PackStore(Arc<Inner>);

pub(crate) struct Inner {
    dirs: dirs::Dirs,
    index_path: PathBuf,
    options: LocalOptions,
    space: Space,
    /// The disk of the index, which differs from that of the packs in a pool.
    index_space: Space,
    packs: RwLock<HashMap<u32, Arc<Pack>>>,
    /// The lane of small blocks, and one of large ones for each directory.
    lanes: Vec<Mutex<Lane>>,
    /// One lock per directory, because it is held while a pack is created.
    supply: Vec<Mutex<files::Supply>>,
    key_locks: KeyLocks,
    index: Index,
    syncer: Syncer,
    /// Counts directory failures, each of which may have lost earlier writes.
    losses: AtomicU64,
    /// Whether a pack was compacted since the store was opened.
    has_compacted: std::sync::atomic::AtomicBool,
    /// Counts external changes to open packs.
    pack_faults: AtomicU64,
    /// The index's coverage of offline packs.
    offline_covered: Mutex<BTreeMap<u32, Covered>>,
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
        f.debug_tuple("PackStore").field(&self.0.dirs.all).finish()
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
