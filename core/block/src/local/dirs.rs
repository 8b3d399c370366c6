//! Block directories: the primary one, and extra ones on other disks.
//!
//! Each extra directory has a slot. The slot is stored in its marker file, in a register in the primary directory,
//! and in the top eight bits of its pack numbers. Packs on an offline disk therefore never share a number with new
//! ones, and a bare mount point is never mistaken for an empty disk.

use super::LocalOptions;
use super::register::{MARKER, Marker, REGISTER, Register, Registered};
use crate::BlockError;
use crate::key::Key;
use crate::pack::file::sync_dir;
use crate::pack::numbers;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use stead_runtime::owner::Owner;
use stead_runtime::{Clock, Space, free_bytes, total_bytes};

/// Bits of a pack's number below its slot.
const SLOT_SHIFT: u32 = 24;
/// An extra directory is stalled once a metadata call has taken this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a measurement of an extra directory is reused. Each new one costs a round trip to the disk's thread.
const MEASUREMENT_LIFETIME: Duration = Duration::from_millis(100);

/// The state of a block directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// Readable and writable.
    InUse,
    /// Read-only, because it is being drained.
    Draining,
    /// Its disk was missing when the store was opened. Its blocks count as missing.
    Offline,
    /// A write failed. Its blocks count as missing until the store is reopened. A stalled directory also has this
    /// state until it responds, but keeps its blocks.
    Failed,
}

/// The status of a block directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    /// Its path.
    pub path: PathBuf,
    /// Its state.
    pub state: DirectoryState,
    /// Packs in it.
    pub packs: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The free bytes in its file system, or 0 if it is offline.
    pub free: u64,
    /// The size of its file system in bytes, or 0 if it is offline.
    pub total: u64,
}

impl Directory {
    pub(crate) fn away(path: &Path) -> Self {
        Self { path: path.to_owned(), state: DirectoryState::Offline, packs: 0, bytes: 0, free: 0, total: 0 }
    }
}

/// A directory that was present at startup.
pub(super) struct Dir {
    pub path: PathBuf,
    pub slot: u8,
    /// The file system that it is in.
    pub device: u64,
    leaving: AtomicBool,
    failed: AtomicBool,
    /// Runs the metadata calls of an extra directory. The primary directory has none.
    pub owner: Option<Owner>,
    recent: Mutex<Option<(Instant, Measurements)>>,
}

/// The recent measurements of an extra directory.
#[derive(Default)]
pub(super) struct Measurements {
    free: Option<u64>,
    pub pack_lengths: HashMap<u32, u64>,
}

impl std::fmt::Debug for Dir {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Dir").field(&self.path).field(&self.state()).finish()
    }
}

/// All directories. The first is the primary one.
#[derive(Debug)]
pub(super) struct Dirs {
    pub all: Vec<Dir>,
    pub away: Vec<Registered>,
}

fn refused(path: &Path, why: impl Into<String>) -> BlockError {
    BlockError::Directory { path: path.to_owned(), why: why.into() }
}

fn io_at(doing: &str, path: &Path) -> impl FnOnce(io::Error) -> BlockError {
    let what = format!("{doing} {}", path.display());
    move |e| BlockError::io(what, e)
}

impl Dir {
    fn new(path: &Path, slot: u8) -> Result<Self, BlockError> {
        let device = match std::fs::metadata(path) {
            Ok(found) => found.dev(),
            // Only read, the own directory need not be there.
            Err(e) if e.kind() == io::ErrorKind::NotFound => 0,
            Err(e) => return Err(io_at("inspecting", path)(e)),
        };
        Ok(Self {
            path: path.to_owned(),
            slot,
            device,
            leaving: AtomicBool::new(false),
            failed: AtomicBool::new(false),
            owner: (slot != 0).then(|| Owner::new(STALL_TIMEOUT)),
            recent: Mutex::default(),
        })
    }

    pub fn state(&self) -> DirectoryState {
        match (self.failed.load(Ordering::Acquire), self.leaving.load(Ordering::Acquire)) {
            (true, _) => DirectoryState::Failed,
            (false, true) => DirectoryState::Draining,
            (false, false) => DirectoryState::InUse,
        }
    }

    /// Marks it as failed. Returns whether it was in use.
    pub fn fail(&self) -> bool {
        !self.failed.swap(true, Ordering::AcqRel)
    }

    /// Stops or resumes writes to it.
    pub fn set_draining(&self, leaving: bool) {
        self.leaving.store(leaving, Ordering::Release);
    }

    /// Like [`Self::state`], but a stalled directory counts as failed.
    pub fn reported_state(&self) -> DirectoryState {
        if self.owner.as_ref().is_some_and(Owner::is_stalled) {
            return DirectoryState::Failed;
        }
        self.state()
    }

    /// Runs a call that does not write to the disk. A stall returns [`BlockError::Directory`], because callers treat
    /// an I/O error as damage or loss.
    pub fn query<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, BlockError> {
        let Some(owner) = &self.owner else {
            return Ok(call());
        };
        let result = owner.submit(call).wait();
        result.map_err(|_| refused(&self.path, "its disk does not respond"))
    }

    /// Measures the file system. Fails only on a stall; an I/O error counts as zero bytes.
    pub fn measure(&self, bytes: fn(&Path) -> io::Result<u64>) -> Result<u64, BlockError> {
        let path = self.path.clone();
        self.query(move || bytes(&path).unwrap_or(0))
    }

    /// Zero during a stall, so that new blocks go to other directories.
    pub fn free(&self) -> u64 {
        self.measure(free_bytes).unwrap_or(0)
    }

    /// Reads or adds to the measurements that have not expired.
    pub fn recent<T>(&self, act: impl FnOnce(&mut Measurements) -> T) -> T {
        let mut recent = self.recent.lock();
        recent.take_if(|(since, _)| since.elapsed() >= MEASUREMENT_LIFETIME);
        let (_, measurements) =
            recent.get_or_insert_with(|| (Clock::system().instant(), Measurements::default()));
        act(measurements)
    }

    /// Like [`Self::free`], but reuses a recent result while the disk is far from full.
    fn estimated_free(&self, space: &Space) -> u64 {
        let ample = space.reserve().saturating_add(1 << 30);
        let known = self.recent(|recent| recent.free).filter(|free| *free > ample);
        known.unwrap_or_else(|| {
            let free = self.free();
            self.recent(|recent| recent.free = Some(free));
            free
        })
    }

    pub fn total(&self) -> u64 {
        self.measure(total_bytes).unwrap_or(0)
    }
}

impl Dirs {
    /// Opens the primary and extra directories. It initializes new ones, and omits those whose disk is missing.
    pub fn open(own: &Path, options: &LocalOptions) -> Result<Self, BlockError> {
        let more = &options.more;
        let read_only = options.read_only;
        let mut this = Self { all: vec![Dir::new(own, 0)?], away: Vec::new() };
        if let Some(twice) = more.iter().enumerate().find(|(n, path)| more[..*n].contains(path)) {
            return Err(refused(twice.1, "it is listed twice"));
        }
        let path = own.join(REGISTER);
        let known = Register::read(&path)?;
        if more.is_empty() && known.is_none() {
            return Ok(this);
        }
        let mut register = known.unwrap_or_else(|| Register::new(&options.rng));
        let before = register.clone();
        for path in more {
            this.add(path, &mut register, read_only)?;
        }
        if register != before && !read_only {
            register.write(&path, &options.mirror)?;
        }
        let there = |slot: u8| this.all.iter().any(|dir| dir.slot == slot);
        let gone = register.directories.iter().filter(|known| !there(known.slot));
        this.away = gone.cloned().collect();
        for away in &this.away {
            tracing::error!(path = %away.path.display(), slot = away.slot, "a block directory is offline; its blocks are missing on this node");
        }
        Ok(this)
    }

    fn add(&mut self, path: &Path, register: &mut Register, read_only: bool) -> Result<(), BlockError> {
        let marker = match Marker::read(&path.join(MARKER)) {
            Ok(marker) => marker,
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "cannot read a block directory");
                return Ok(());
            }
        };
        let slot = match marker {
            Some(marker) if marker.store != register.store => {
                return Err(refused(path, "it belongs to another node's store"));
            }
            Some(marker) => marker.slot,
            None if is_offline(register, path) => return Ok(()),
            None if read_only => return Ok(()),
            None => self.make(path, register)?,
        };
        let dir = Dir::new(path, slot)?;
        if self.all.iter().any(|other| other.slot == slot) || same_place(&self.all, path) {
            return Err(refused(path, "it is listed twice, or is a copy of another block directory"));
        }
        register.set(slot, path);
        self.all.push(dir);
        Ok(())
    }

    /// Durably initializes a new directory.
    fn make(&self, path: &Path, register: &Register) -> Result<u8, BlockError> {
        if !path.is_absolute() {
            return Err(refused(path, "its path is not absolute"));
        }
        match std::fs::create_dir(path) {
            Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(io_at("creating", path)(e)),
            _ => {}
        }
        if same_place(&self.all, path) {
            return Err(refused(path, "it is listed twice, or is the primary block directory"));
        }
        if !numbers(path, "pack")?.is_empty() {
            return Err(refused(path, "it contains packs that do not belong to this node"));
        }
        let slot = register.next_slot().ok_or_else(|| {
            refused(path, "a node can register at most 255 block directories, including removed ones")
        })?;
        Marker { store: register.store.clone(), slot }.write(&path.join(MARKER))?;
        path.parent().map_or(Ok(()), sync_dir)?;
        tracing::info!(path = %path.display(), slot, "added a block directory");
        Ok(slot)
    }

    /// Whether the directory in which a pack was created is offline.
    pub fn is_offline(&self, pack: u32) -> bool {
        self.away.iter().any(|away| u32::from(away.slot) == pack >> SLOT_SHIFT)
    }

    /// The files with that extension, by number, each with its directory.
    pub fn numbers(&self, extension: &str) -> Result<Vec<(u32, &Path)>, BlockError> {
        let mut found: Vec<(u32, &Path)> = Vec::new();
        for dir in &self.all {
            let listed = numbers(&dir.path, extension)?;
            found.extend(listed.into_iter().map(|number| (number, dir.path.as_path())));
        }
        found.sort_unstable();
        Ok(found)
    }

    /// The next pack number of a directory.
    pub fn first_number(&self, at: usize, used: &[u32]) -> u32 {
        let slot = u32::from(self.all[at].slot);
        let own = used.iter().filter(|number| *number >> SLOT_SHIFT == slot);
        own.max().map_or((slot << SLOT_SHIFT) + 1, |last| last + 1)
    }

    /// Chooses the directory of a large block, weighted by free space, so that all disks fill evenly and work in
    /// parallel.
    pub fn choose(&self, key: &Key, space: &Space) -> usize {
        if self.all.len() == 1 {
            return 0;
        }
        let usable = |dir: &Dir| dir.state() == DirectoryState::InUse;
        let room = |dir: &Dir| u128::from(dir.estimated_free(space).saturating_sub(space.reserve()));
        let rooms: Vec<u128> = self.all.iter().map(|dir| if usable(dir) { room(dir) } else { 0 }).collect();
        let point = (u128::from(key.prefix()) * rooms.iter().sum::<u128>()) >> 64;
        let mut passed = 0;
        let hit = rooms.iter().position(|room| {
            passed += room;
            point < passed
        });
        hit.unwrap_or(0)
    }

    /// Whether a client's write fits in some directory, and the log still has space.
    pub fn admits(&self, bytes: u64, space: &Space) -> bool {
        let wanted = space.reserve().saturating_add(bytes);
        let mut others = self.all[1..].iter();
        space.admits(bytes)
            || space.admits(0)
                && others.any(|dir| dir.state() == DirectoryState::InUse && dir.free() >= wanted)
    }
}

/// The total size of the mounted file systems that hold packs, each counted once.
pub(super) fn capacity(own: &Path, more: &[PathBuf]) -> u64 {
    let register = Register::read(&own.join(REGISTER)).ok().flatten();
    let away = |path: &Path| {
        let away = |register: &Register| is_offline(register, path);
        !path.join(MARKER).exists() && register.as_ref().is_some_and(away)
    };
    // A directory that is still to be made is on its parent's.
    let place = |path: &Path| path.ancestors().find(|path| path.exists()).map(Path::to_owned);
    let dirs = std::iter::once(own).chain(more.iter().map(PathBuf::as_path));
    let places = dirs.filter(|path| !away(path)).filter_map(place);
    let known = places.map(|place| (std::fs::metadata(&place).map(|found| found.dev()).ok(), place));
    one_per_device(known).iter().filter_map(|place| total_bytes(place).ok()).sum()
}

/// One of the directories in each file system.
pub(super) fn one_per_device<D: PartialEq, P>(dirs: impl Iterator<Item = (D, P)>) -> Vec<P> {
    let mut once: Vec<(D, P)> = Vec::new();
    for (device, path) in dirs {
        if once.iter().all(|(known, _)| *known != device) {
            once.push((device, path));
        }
    }
    once.into_iter().map(|(_, path)| path).collect()
}

/// Whether a directory without a marker is one whose disk is not mounted.
fn is_offline(register: &Register, path: &Path) -> bool {
    register.by_path(path) && !is_empty_disk(path)
}

/// Whether a path refers to one of these directories.
fn same_place(dirs: &[Dir], path: &Path) -> bool {
    let place = |path: &Path| std::fs::canonicalize(path).ok();
    dirs.iter().any(|dir| place(&dir.path) == place(path))
}

/// Whether an empty disk is mounted there, as the replacement of a lost one.
fn is_empty_disk(path: &Path) -> bool {
    let device = |path: &Path| std::fs::metadata(path).map(|found| found.dev()).ok();
    let mounted =
        device(path).is_some() && path.parent().is_some_and(|parent| device(parent) != device(path));
    let bare =
        |entry: io::Result<std::fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == "lost+found");
    mounted && std::fs::read_dir(path).is_ok_and(|mut entries| entries.all(bare))
}
