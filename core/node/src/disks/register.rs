//! The list of a pool's disks. The data directory and every disk have it twice, so that one damaged file hides no disk.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_module::{Failure, codes};
use stead_runtime::checked_json;

/// In the data directory: the [`Register`].
pub(super) const FILE: &str = "pool.json";
/// On each disk: the directory with all of its files.
pub(super) const ROOT: &str = "stead-disk";
/// In [`ROOT`]: the [`Label`], the packs, and the numbered copies of the data directory.
pub(super) const LABEL: &str = "disk.json";
pub(super) const BLOCKS: &str = "blocks";
pub(super) const COPIES: &str = "data";
/// The extension of the second file of a register or a label.
const SPARE: &str = "spare.json";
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
    /// The position that the data directory's manifest has reached. `None` from a release without manifests and checksums.
    pub position: Option<u64>,
    /// The path of the data directory when it last ran.
    pub data: Option<PathBuf>,
    /// The inode of the data directory. A rename keeps it and a copy does not.
    pub inode: u64,
    /// False after a clean stop.
    pub running: bool,
    pub parity: u8,
    pub disks: Vec<Entry>,
    /// The missing disk that was forgotten last. An interrupted command can name it again.
    pub forgotten: Option<PathBuf>,
    /// Added directories on the system disk. They store nothing, and only lift that disk's limit.
    #[serde(default)]
    pub system_directories: Vec<PathBuf>,
    /// Oldest first.
    #[serde(default)]
    pub takeovers: Vec<Takeover>,
}

/// A recovery or a claim, and what it knew.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Takeover {
    /// Random.
    id: String,
    /// The revision that it continued from.
    revision: u64,
    /// Whether it had a current and intact replica.
    was_complete: bool,
    /// The ids of the disks that it has compared. A full disk cannot record the takeover itself.
    disks: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Random.
    pub id: String,
    pub path: PathBuf,
    /// The number of its last complete copy of the data directory, or 0.
    pub copy: u64,
    /// Whether that copy has every acknowledged write.
    pub is_current: bool,
    /// The position that the manifest of that copy has reached.
    #[serde(default)]
    pub position: u64,
}

/// Identifies a disk. A mount point without it has no disk mounted.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Label {
    pub id: String,
    pub register: Register,
}

/// Whether a data directory has a pool. It does not depend on any one file.
pub fn has_register(data: &Path) -> bool {
    let path = data.join(FILE);
    path.exists() || path.with_extension(SPARE).exists()
}

/// Reads the newer of the two files that is intact.
fn read<T: DeserializeOwned>(path: &Path, register: fn(&T) -> &Register) -> io::Result<Option<T>> {
    let read = |path: &Path| checked_json::read(path, |value: &T| register(value).position.is_none());
    match (read(path), read(&path.with_extension(SPARE))) {
        (Ok(Some(main)), Ok(Some(spare))) if register(&spare).is_newer_than(register(&main)) => {
            Ok(Some(spare))
        }
        (Ok(Some(intact)), _) | (_, Ok(Some(intact))) => Ok(Some(intact)),
        (Err(error), _) | (_, Err(error)) => Err(error),
        (Ok(None), Ok(None)) => Ok(None),
    }
}

fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    checked_json::write(path, value)?;

    let spare = path.with_extension(SPARE);
    if let Err(error) = checked_json::write(&spare, value) {
        tracing::warn!(file = %spare.display(), %error, "cannot update a spare file");
    }
    Ok(())
}

pub(super) fn copy_path(disk: &Path, number: u64) -> PathBuf {
    disk.join(ROOT).join(COPIES).join(number.to_string())
}

impl Label {
    pub fn read(disk: &Path) -> io::Result<Option<Self>> {
        read(&disk.join(ROOT).join(LABEL), |label: &Self| &label.register)
    }

    pub fn write(&self, disk: &Path) -> io::Result<()> {
        write(&disk.join(ROOT).join(LABEL), self)
    }
}

impl Register {
    pub fn read(data: &Path) -> Result<Option<Self>, Failure> {
        let path = data.join(FILE);
        let reason = match read(&path, |register: &Self| register) {
            Ok(None) if crate::directory::has_pool(data) => "it is missing".to_owned(),
            Ok(register) => return Ok(register),
            Err(error) => error.to_string(),
        };
        Err(Failure::new(codes::START, format!("cannot read {}: {reason}", path.display()))
            .next("rename the data directory, then run `stead up --from-disk DISK`"))
    }

    pub fn write(&self, data: &Path) -> io::Result<()> {
        write(&data.join(FILE), self)
    }

    pub fn entry(&self, id: &str) -> Option<&Entry> {
        self.disks.iter().find(|entry| entry.id == id)
    }

    /// Two registers of one revision differ only if one without a checksum is damaged. The higher parity deletes nothing.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let rank = |register: &Self| (register.revision, register.position.is_some(), register.parity);
        rank(self) > rank(other)
    }

    /// Whether one data directory wrote both registers.
    pub fn has_same_owner(&self, other: &Self) -> bool {
        // Takeovers by earlier releases show only in the generation.
        let takeovers = |register: &Self| register.generation / TAKEOVER_STEP;
        self.pool == other.pool
            && self.inode == other.inode
            && self.takeovers == other.takeovers
            && takeovers(self) == takeovers(other)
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

    /// Makes `data` the only data directory that may use the disks, once they have been labelled again. `disks` are the
    /// ids of those that were compared, and `newest` is the highest revision on any mounted one.
    pub fn take_over(
        &mut self,
        data: &Path,
        disks: Vec<String>,
        newest: u64,
        was_complete: bool,
    ) -> io::Result<()> {
        let id = super::request::random_id();
        self.takeovers.push(Takeover { id, revision: self.revision, was_complete, disks });

        self.revision = self.revision.max(newest) + TAKEOVER_STEP;
        // No generation exceeds the revision that it was written in.
        self.generation = self.revision;
        self.position.get_or_insert(0);
        self.data = Some(std::path::absolute(data)?);
        self.inode = data.metadata()?.ino();
        self.write(data)
    }

    /// Whether a disk missed a takeover, and may have writes that the takeover did not get.
    pub fn is_ahead(&self, label: &Label) -> bool {
        let mut missed = self.takeovers.iter().filter(|takeover| {
            !takeover.disks.contains(&label.id) && !label.register.takeovers.contains(takeover)
        });
        let has_copy = label.register.entry(&label.id).is_some_and(|entry| entry.is_current);
        missed
            .any(|takeover| label.register.revision > takeover.revision || has_copy && !takeover.was_complete)
    }

    /// Whether `other` comes from a takeover that missed writes which this register knows.
    pub fn is_missed_by(&self, other: &Self) -> bool {
        let mut unknown = other.takeovers.iter().filter(|takeover| !self.takeovers.contains(takeover));
        unknown.any(|takeover| self.revision > takeover.revision)
    }

    /// Fails if the disk may have writes that this data directory lacks. Using it would delete them.
    pub fn check_owner(&self, disk: &Path, label: &Label) -> Result<(), Failure> {
        let disk = disk.display();
        if self.is_ahead(label) {
            let message = format!(
                "{disk} may have writes that the last recovery or claim missed, so it is kept unchanged"
            );
            return Err(Failure::new(codes::DISK_OWNER, message).next(format!(
                "to return to them, stop the node and run `stead disk recover --force {disk}` with an empty data \
                 directory; to discard them, run `stead disk add --force {disk}`"
            )));
        }
        if label.register.generation > self.generation {
            return Err(newer_owner(&disk));
        }
        Ok(())
    }
}

/// The error for a data directory that is older than a disk.
pub(super) fn newer_owner(disk: &dyn std::fmt::Display) -> Failure {
    Failure::new(codes::DISK_OWNER, format!("a newer copy of this data directory has used {disk}"))
        .next(
            "start that copy, or run `stead up --from-disk DISK` with an empty data directory; without parity, run \
             `stead disk claim`",
        )
}
