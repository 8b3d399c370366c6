//! Manifests: the path, mode, link target, hash and date of everything in a tree.
//!
//! If a listing is lost, a sync scans the files again, and checks them against the hashes in [`pages`].

mod file;
mod hashes;
mod links;
mod listing;
pub mod pages;
mod scan;
#[cfg(test)]
mod tests;

pub use file::{Index, Manifest};
pub use hashes::{Hashes, digest, sha256};
pub use links::{Lookup, Resolution, is_safe_link, resolve};
pub use listing::Listing;
pub use scan::walk;

use rustix::fs::FileType;
use serde::{Deserialize, Serialize};
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io::{ErrorKind, Result};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A path relative to the root of a tree. Directories sort directly before their contents.
pub type Key = Arc<Path>;

/// One file, link or directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The file type and permissions.
    pub mode: u32,
    pub size: u64,
    /// Unix seconds and nanoseconds.
    pub modified: (i64, i64),
    /// Equal for hard links. The creation time is mixed in, because inode numbers are reused. Zero for directories.
    pub inode: u64,
    /// Set for regular files once they are hashed.
    pub sha256: Option<[u8; 32]>,
    #[serde(with = "serde_bytes")]
    target: Vec<u8>,
}

impl Record {
    /// Returns `None` if nothing is at the path.
    pub fn read(path: &Path) -> Result<Option<Self>> {
        match path.symlink_metadata() {
            Ok(metadata) => Self::new(&metadata, || path.into()).map(Some),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Calls `path` only for a symbolic link.
    pub fn new(metadata: &Metadata, path: impl FnOnce() -> PathBuf) -> Result<Self> {
        let mut record = Self {
            mode: metadata.mode(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            ..Self::default()
        };
        if !metadata.is_dir() {
            let created = metadata.created().ok();
            let created = created.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            let seed = created.unwrap_or_default().as_nanos() as u64;
            record.inode = xxh3_64_with_seed(&metadata.ino().to_le_bytes(), seed);
            record.size = metadata.len();
        }
        if metadata.is_symlink() {
            record.target = fs::read_link(path())?.into_os_string().into_vec();
        }
        Ok(record)
    }

    pub fn is_dir(&self) -> bool {
        FileType::from_raw_mode(self.mode as _).is_dir()
    }

    pub fn is_file(&self) -> bool {
        FileType::from_raw_mode(self.mode as _).is_file()
    }

    /// The target of a symbolic link.
    pub fn target(&self) -> Option<&Path> {
        (!self.target.is_empty()).then(|| OsStr::from_bytes(&self.target).as_ref())
    }

    /// Whether every user may read it.
    pub fn is_public(&self) -> bool {
        let bits = self.public_bits();
        self.mode & bits == bits
    }

    /// A copy that every user may read.
    pub fn made_public(&self) -> Self {
        Self { mode: self.mode | self.public_bits(), ..self.clone() }
    }

    /// A copy that its owner may change.
    pub fn made_writable(&self) -> Self {
        Self { mode: self.mode | 0o700, ..self.clone() }
    }

    fn public_bits(&self) -> u32 {
        if self.is_dir() { 0o005 } else { 0o004 }
    }

    /// Combines the size and the time in seconds, which are equal on every node that has the file.
    pub fn size_and_time(&self) -> u64 {
        self.size ^ self.modified.0.cast_unsigned().rotate_left(32)
    }

    /// Changes whenever the content does.
    pub fn version(&self) -> (u64, u64, (i64, i64)) {
        (self.inode, self.size, self.modified)
    }
}

/// Whether two records are equal, apart from hashes that are not computed yet.
pub fn is_same(a: Option<&Record>, b: Option<&Record>) -> bool {
    let identity = |record: &Record| (record.mode, record.version());
    a.map(identity) == b.map(identity)
}

/// Whether two hashed records have the same bytes or link target.
pub fn has_same_content(a: &Record, b: &Record) -> bool {
    a.sha256 == b.sha256 && a.target() == b.target()
}

/// Whether an error means that a path does not exist.
pub fn is_absent(error: &std::io::Error) -> bool {
    use ErrorKind::{InvalidFilename, NotADirectory, NotFound};
    matches!(error.kind(), NotFound | NotADirectory | InvalidFilename)
        || error.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error())
}

/// The directories above a path, nearest first, without the root.
pub fn parents(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().skip(1).filter(|parent| *parent != Path::new(""))
}

pub fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

pub fn hash_path(path: &Path, seed: u64) -> u64 {
    xxh3_64_with_seed(path.as_os_str().as_bytes(), seed)
}

/// A path in a stored file. Names need not be UTF-8.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredPath(pub Key);

impl Serialize for StoredPath {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0.as_os_str().as_bytes())
    }
}

impl<'de> Deserialize<'de> for StoredPath {
    fn deserialize<D: serde::Deserializer<'de>>(input: D) -> std::result::Result<Self, D::Error> {
        let bytes = <&serde_bytes::Bytes>::deserialize(input)?;
        Ok(Self(Path::new(OsStr::from_bytes(bytes)).into()))
    }
}
