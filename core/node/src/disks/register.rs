//! The list of a pool's disks. The data directory and every disk have a copy.

use super::member::Member;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_module::files::write_private;
use stead_module::{Failure, codes};
use stead_runtime::Mirror;

/// In the data directory: the [`Register`].
pub(super) const FILE: &str = "pool.json";
/// On each disk: the directory with all of its files.
pub(super) const ROOT: &str = "stead-disk";
/// In [`ROOT`]: the [`Label`], the packs, and the numbered copies of the data directory.
pub(super) const LABEL: &str = "disk.json";
pub(super) const BLOCKS: &str = "blocks";
pub(super) const COPIES: &str = "data";
/// Marks an outdated copy on a disk that may be too full for a new label.
pub(super) const OUTDATED: &str = "outdated";
/// More starts and changes than an abandoned data directory can catch up with.
const TAKEOVER_STEP: u64 = 1 << 32;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Register {
    /// Random. Empty until the first disk is added.
    pub pool: String,
    /// Increases at each start, stop and change of disks, and while the log grows. The data directory records it first,
    /// so a disk that is ahead proves that the data directory is outdated.
    pub generation: u64,
    /// Increases at each write. The highest tells which copies are current.
    pub revision: u64,
    /// The inode of the data directory. A rename keeps it and a copy does not.
    pub inode: u64,
    /// False after a clean stop.
    pub running: bool,
    pub parity: u8,
    pub disks: Vec<Entry>,
    /// The missing disk that was forgotten last. An interrupted command can name it again.
    pub forgotten: Option<PathBuf>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Random.
    pub id: String,
    pub path: PathBuf,
    /// The number of its last complete copy of the data directory, or 0.
    pub copy: u64,
    /// Whether that copy has every acknowledged write.
    pub is_current: bool,
}

/// Identifies a disk. A mount point without it has no disk mounted.
#[derive(Serialize, Deserialize)]
pub(super) struct Label {
    pub id: String,
    pub register: Register,
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => serde_json::from_slice(&bytes?).map(Some).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged: {error}", path.display()))
        }),
    }
}

pub(super) fn copy_path(disk: &Path, number: u64) -> PathBuf {
    disk.join(ROOT).join(COPIES).join(number.to_string())
}

impl Label {
    pub fn read(disk: &Path) -> io::Result<Option<Self>> {
        read(&disk.join(ROOT).join(LABEL))
    }

    pub fn write(&self, disk: &Path) -> io::Result<()> {
        write_private(&Mirror::NONE, &disk.join(ROOT).join(LABEL), &serde_json::to_vec_pretty(self)?)
    }
}

impl Register {
    pub fn read(data: &Path) -> Result<Option<Self>, Failure> {
        let path = data.join(FILE);
        let reason = match read(&path) {
            Ok(None) if crate::directory::has_pool(data) => "it is missing".to_owned(),
            Ok(register) => return Ok(register),
            Err(error) => error.to_string(),
        };
        Err(Failure::new(codes::START, format!("cannot read {}: {reason}", path.display()))
            .next("rename the data directory, then run `stead up --from-disk DISK`"))
    }

    pub fn write(&self, data: &Path) -> io::Result<()> {
        // A mirrored write could wait for `saving`, which the caller holds. The disks get the register in their labels.
        write_private(&Mirror::NONE, &data.join(FILE), &serde_json::to_vec_pretty(self)?)
    }

    /// Corrects the paths of disks that have exchanged their mount points, as disks that are mounted by device name do.
    pub fn follow_swaps(&mut self) {
        let mounted_at = |entry: &Entry| {
            // The caller's own inspection reports an unreadable disk.
            let label = Member::new(&entry.id, &entry.path).run(Label::read).ok()??;
            Some((label.id, entry.path.clone()))
        };
        let mounted: Vec<_> = self.disks.iter().filter_map(mounted_at).collect();
        for (id, path) in &mounted {
            if !self
                .disks
                .iter()
                .any(|entry| entry.id == *id && mounted.contains(&(id.clone(), entry.path.clone())))
            {
                self.move_disk(id, path);
            }
        }
    }

    /// Gives a disk a new path. A disk that had that path takes the old one.
    pub fn move_disk(&mut self, id: &str, path: &Path) {
        let Some(moved) = self.disks.iter_mut().find(|entry| entry.id == id) else {
            return;
        };
        let old = std::mem::replace(&mut moved.path, path.to_owned());
        if let Some(other) = self.disks.iter_mut().find(|entry| entry.id != id && entry.path == path) {
            other.path = old;
        }
    }

    /// Makes `data` the only data directory that may use the disks, once they have been labelled again.
    pub fn take_over(&mut self, data: &Path) -> io::Result<()> {
        self.generation += TAKEOVER_STEP;
        self.revision += TAKEOVER_STEP;
        self.inode = data.metadata()?.ino();
        self.write(data)
    }

    /// Fails if a newer data directory has used the disk. This one's GC would delete the newer blocks.
    pub fn check_owner(&self, disk: &Path, label: &Label) -> Result<(), Failure> {
        if label.register.generation <= self.generation {
            return Ok(());
        }
        let message = format!("a newer copy of this data directory has used {}", disk.display());
        Err(Failure::new(codes::DISK_OWNER, message)
            .next("start that copy, or run `stead up --from-disk DISK` with an empty data directory"))
    }
}
