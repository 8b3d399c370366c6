//! Binds storage outside the data directory to that one data directory.
//!
//! A copy of a data directory still points at the original's disks, through symbolic links. Its log lacks newer
//! objects, so its garbage collector would delete their blocks. Each external directory therefore records its owner
//! and a generation, which increases at every start and clean stop. The data directory records the generation first,
//! so a disk that is ahead of it proves that another copy has used the disk.
//!
//! The disks of a pool have labels instead. A directory of `storage.blocks` has such a record until its migration.

use super::write_private;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_module::Failure;
use stead_module::codes;
use stead_runtime::{Mirror, Rng, durable};

/// In the data directory: the generation of each external directory, by its id.
const GENERATIONS: &str = "disks.json";
/// In each external directory: an [`Owner`].
const OWNER: &str = "stead-owner.json";
/// Subdirectories that operators move to another disk and link back.
const LINKABLE: [&str; 4] = ["blocks", "log", "raft", "state"];

type Generations = BTreeMap<String, Expected>;

/// The generations that a disk may have. They differ if the last update of the disk failed or was interrupted.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Expected {
    min: u64,
    max: u64,
}

#[derive(Serialize, Deserialize)]
struct Owner {
    id: String,
    generation: u64,
    /// Canonical path of the external directory. It differs after the directory was moved or copied.
    path: String,
    /// Canonical path of the data directory.
    data: String,
    /// Inode of the data directory. A rename keeps it and a copy does not.
    inode: u64,
    /// False after a clean stop.
    running: bool,
}

/// Exclusive use of a node's block directories, until it is dropped.
pub struct Binding {
    data: PathBuf,
    /// Not canonical, because the mirror recognizes a file by the path that the directory was opened with.
    generations_file: PathBuf,
    external: Vec<PathBuf>,
    locks: BTreeMap<PathBuf, File>,
}

impl Binding {
    /// Checks ownership and locks the directories that exist. Writes nothing.
    pub fn acquire(data: &Path) -> Result<Self, Failure> {
        check(data)?;
        Self::locked(data, linked(data))
    }

    /// Locks the linked directories and `others` whatever their generation, unless their owner still exists.
    pub fn take_over(data: &Path, others: &[PathBuf]) -> Result<Self, Failure> {
        let binding = Self::locked(data, [&linked(data), others].concat())?;
        for path in &binding.external {
            if let Ok(owner) = read::<Owner>(&path.join(OWNER))
                && !owner.is_copied_to(path)
                && owner.exists_apart_from(data)
            {
                let message = format!("{} still exists and owns {}", owner.data, path.display());
                return Err(Failure::new(codes::DISK_OWNER, message).next(
                    "start that directory instead; if it is unusable, rename it and repeat the command",
                ));
            }
        }
        Ok(binding)
    }

    fn locked(data: &Path, external: Vec<PathBuf>) -> Result<Self, Failure> {
        let mut binding = Self {
            data: canonical(data),
            generations_file: data.join(GENERATIONS),
            external,
            locks: BTreeMap::new(),
        };
        binding.lock()?;
        Ok(binding)
    }

    fn lock(&mut self) -> Result<(), Failure> {
        let own = canonical(&self.data.join("blocks"));
        for path in self.external.iter().cloned().chain([own]) {
            if self.locks.contains_key(&path) {
                continue;
            }
            // The block store creates or reports a directory that cannot be opened.
            let Ok(file) = File::open(&path) else { continue };
            match file.try_lock() {
                Ok(()) => drop(self.locks.insert(path, file)),
                Err(TryLockError::WouldBlock) => {
                    let message = format!("{} is in use by another stead process", path.display());
                    return Err(Failure::new(codes::LOCKED, message)
                        .next("stop the other node, or give this one block directories of its own"));
                }
                Err(TryLockError::Error(error)) => {
                    tracing::warn!(path = %path.display(), %error, "cannot lock the block directory");
                }
            }
        }
        Ok(())
    }

    /// Starts a new generation and returns the directories that recorded it. Call it after the block store has
    /// accepted the directories. A full or failing disk keeps its generation and does not stop the node.
    pub fn advance(&mut self, mirror: &Mirror, running: bool) -> Result<Vec<PathBuf>, Failure> {
        self.lock()?;
        let mut bound = self.external.clone();
        bound.retain(|path| {
            let warn = |error: &io::Error| {
                tracing::warn!(path = %path.display(), %error, "cannot record the owner of the directory");
            };
            self.bind(path, mirror, running).inspect_err(warn).is_ok()
        });
        Ok(bound)
    }

    fn bind(&self, path: &Path, mirror: &Mirror, running: bool) -> io::Result<()> {
        let (id, on_disk) = match read::<Owner>(&path.join(OWNER)) {
            Ok(owner) => (owner.id, owner.generation),
            Err(_) => (hex::encode(Rng::system().bytes::<16>()), 0),
        };
        let mut known = generations(&self.data);
        let before = known.get(&id).copied().unwrap_or_default();
        let generation = on_disk.max(before.max).saturating_add(1);
        let mut expect_from = |min| {
            known.insert(id.clone(), Expected { min, max: generation });
            write_private(mirror, &self.generations_file, &serde_json::to_vec(&known)?)
        };
        expect_from(before.min)?;
        let owner = Owner {
            id: id.clone(),
            generation,
            path: path.display().to_string(),
            data: self.data.display().to_string(),
            inode: fs::metadata(&self.data)?.ino(),
            running,
        };
        write_private(&Mirror::NONE, &path.join(OWNER), &serde_json::to_vec(&owner)?)?;
        expect_from(generation)
    }
}

/// Fails if a linked directory belongs to another data directory, or to a newer state of this one.
pub fn check(data: &Path) -> Result<(), Failure> {
    check_directories(data, &linked(data))
}

/// Like [`check`], for the directories at these canonical paths.
pub fn check_directories(data: &Path, paths: &[PathBuf]) -> Result<(), Failure> {
    let known = generations(data);
    for path in paths {
        let refuse = |reason: &str| {
            Failure::new(codes::DISK_OWNER, format!("cannot use {}: {reason}", path.display()))
        };
        let owner: Owner = match read(&path.join(OWNER)) {
            Ok(owner) => owner,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(refuse(&format!("its {OWNER} is unreadable: {error}"))),
        };
        let Some(expected) = known.get(&owner.id) else {
            let reason =
                format!("it belongs to another node, or a newer copy of this one, in {}", owner.data);
            // Programs know another node's disk as a settings error.
            return Err(Failure { code: codes::SETTINGS.to_string(), ..refuse(&reason) });
        };
        if owner.generation < expected.min {
            return Err(refuse("it is an older copy of the disk that this node used last")
                .next("mount the current disk; if it is lost, run `stead disk claim`, then `stead scrub`"));
        }
        if let Some(reason) = owner.conflict(data, path, expected.max) {
            return Err(refuse(&reason));
        }
    }
    Ok(())
}

/// Removes the owner record from a directory that has become a disk of the pool.
pub fn release(path: &Path) -> io::Result<()> {
    durable::remove_if_present(&Mirror::NONE, &path.join(OWNER))
}

impl Owner {
    /// Whether `path` is a copy of the directory that this record was written to.
    fn is_copied_to(&self, path: &Path) -> bool {
        let recorded = Path::new(&self.path);
        recorded.join(OWNER).exists() && identity(recorded) != identity(path)
    }

    /// Whether the owner is another directory than `data`, and is still in place.
    fn exists_apart_from(&self, data: &Path) -> bool {
        let original = Path::new(&self.data);
        let current = |expected: &Expected| expected.max >= self.generation;
        identity(original) != identity(data) && generations(original).get(&self.id).is_some_and(current)
    }

    fn conflict(&self, data: &Path, path: &Path, generation: u64) -> Option<String> {
        let this = data.display();
        if generation < self.generation {
            return Some(format!(
                "{this} is an older copy of its data directory (generation {generation}; the disk is at {}, \
                 last used from {})",
                self.generation, self.data
            ));
        }
        if self.is_copied_to(path) {
            return None;
        }
        if self.exists_apart_from(data) {
            return Some(format!("{this} is a copy of {}, which still owns the disk", self.data));
        }
        let data_is_copy = identity(data).is_some_and(|(_, inode)| inode != self.inode);
        (self.running && data_is_copy).then(|| {
            format!(
                "{this} was copied from a node that had not stopped cleanly, so it may lack newer objects"
            )
        })
    }
}

/// Canonical paths of the directories that a copy of `data` would share with it.
fn linked(data: &Path) -> Vec<PathBuf> {
    let data = canonical(data);
    let linked = LINKABLE.iter().map(|name| canonical(&data.join(name)));
    linked.filter(|path| !path.starts_with(&data)).collect()
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|meta| (meta.dev(), meta.ino()))
}

fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// A missing or damaged file owns no disk.
fn generations(data: &Path) -> Generations {
    crate::state_file::read_json(&data.join(GENERATIONS)).unwrap_or_default()
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<T> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}
