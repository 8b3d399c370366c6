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
pub use directories::Emptied;
pub use dirs::{Directory, DirectoryState};
pub(crate) use member::RecordState;
// Released import paths.
pub use crate::{
    BlockWriter, CollectOptions, CollectReport, Damage, GivenUp, LocalStore, Pin, ScrubOptions,
    ScrubProgress, ScrubReport, WriteGuard, Written,
};

use crate::BlockError;
use crate::index::{Covered, Index};
use crate::pack::Pack;
use append::Lane;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use stead_runtime::{Buffers, Clock, Rng, Space, Tasks};
use sync::Syncer;

/// How a [`PackStore`] is set up.
#[derive(Clone, Debug)]
pub struct LocalOptions {
    /// More directories for packs, one on each further disk: large blocks go to all in the measure of their free
    /// room, small ones stay in the store's own (none).
    pub more: Vec<PathBuf>,
    /// A pack is closed at this many bytes (1 GiB; at most 2 GiB).
    pub pack_bytes: u64,
    /// Page cache of the index, in bytes (8 MiB).
    pub cache_bytes: usize,
    /// Gives records their time, which the collector's grace is measured against.
    pub clock: Clock,
    /// Gives packs their salt.
    pub rng: Rng,
    /// Where background work (writing the index) is listed.
    pub tasks: Tasks,
    /// Nothing on the disk is changed, and nothing there need be writable: what the index lacks is kept in
    /// memory, and what is to be stored is refused (false).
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
            read_only: false,
        }
    }
}

/// Packs in a directory and an index over them; cheap to clone. At most one may be open on a directory.
/// Dropping it loses nothing that was durable, but only [`crate::BlockStore::close`] leaves nothing to scan at the next
/// start.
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
    /// Counts directories that failed: what was written before may be lost with one.
    losses: AtomicU64,
    /// Whether a pack was compacted since the store was opened.
    has_compacted: std::sync::atomic::AtomicBool,
    /// Counts external changes to open packs.
    pack_faults: AtomicU64,
    /// What the index covers of packs that are away.
    away_covered: Mutex<BTreeMap<u32, Covered>>,
    /// Held by whoever writes the index to disk or rebuilds it.
    flushing: Mutex<()>,
    /// Whether a thread is on its way to do so.
    flush_asked: AtomicBool,
    /// Bytes appended since the index was last written.
    unindexed: AtomicU64,
    buffers: Buffers,
    /// Packs and offsets of what is left of unfinished writes, where it cannot be filled: the directory is only read.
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
    /// Opens the packs in `packs` with the index `blocks.redb` in `state`; both directories are made where
    /// missing. A damaged or missing index is rebuilt from the packs. With [`LocalOptions::read_only`] nothing is
    /// made or changed.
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
