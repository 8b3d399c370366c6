//! Segment paths and errors. The crate's documentation describes the format.

use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use stead_event::{ChainError, ChainHead, EventError, Position, Tenant};
use stead_runtime::{Mirror, durable};

/// The default rotation size.
pub const ROTATE_BYTES: u64 = 64 << 20;

/// The end of a line: the chain's head, and the offset in its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPoint {
    /// Position and CID of the line that ends here.
    pub head: ChainHead,
    /// First position of the segment; 1 at the start.
    pub segment: Position,
    /// The offset in that segment.
    pub offset: u64,
}

impl Default for LogPoint {
    fn default() -> Self {
        Self { head: ChainHead::default(), segment: 1, offset: 0 }
    }
}

/// Options for segment rotation.
#[derive(Clone, Copy, Debug)]
pub struct SegmentOptions {
    /// A segment is rotated once it has at least this many bytes.
    pub rotate_bytes: u64,
}

impl Default for SegmentOptions {
    fn default() -> Self {
        Self { rotate_bytes: ROTATE_BYTES }
    }
}

/// A damaged line and its location.
#[derive(Debug, thiserror::Error)]
#[error("{}, line {line}: {source}", segment.display())]
pub struct Damage {
    /// The file.
    pub segment: PathBuf,
    /// The line's number in it, from 1.
    pub line: u64,
    /// The expected position.
    pub position: Position,
    /// The kind of damage.
    pub source: DamageKind,
}

/// The kind of damage.
#[derive(Debug, thiserror::Error)]
pub enum DamageKind {
    /// The line breaks the chain.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The line is a valid event, but its intact successor links to a different CID.
    #[error("position {0}: the line was changed and no longer matches the hash chain")]
    Changed(Position),
    /// The last line of a segment has no line feed, or the segment ends where lines should follow.
    #[error("position {0} is missing: the segment is truncated")]
    Truncated(Position),
    /// The line exceeds the maximum length.
    #[error("position {0}: the line exceeds the maximum length")]
    TooLong(Position),
    /// A compressed segment does not match its index.
    #[error("position {at}: the compressed segment is damaged: {why}")]
    Frame {
        /// The first position that cannot be read.
        at: Position,
        /// The decoder's error message.
        why: String,
    },
}

/// The reason why segments cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum SegmentError {
    /// An I/O operation failed.
    #[error("{what} {}: {source}", path.display())]
    Io {
        /// The operation, such as `write` or `open`.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// Stored lines are corrupt.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The event cannot be written as a line.
    #[error(transparent)]
    Event(#[from] EventError),
    /// The log ends before the requested point.
    #[error("tenant {tenant}: offset {offset} is past the end of segment {segment}")]
    NoSuchPoint {
        /// The tenant of the log.
        tenant: Tenant,
        /// First position of the segment.
        segment: Position,
        /// The requested offset.
        offset: u64,
    },
    /// An earlier fdatasync failed. It is unknown which data is durable, so the writer must be reopened.
    #[error("{}: an earlier fsync failed; reopen the log from its last durable position", path.display())]
    SyncFailed {
        /// The tenant's directory.
        path: PathBuf,
    },
}

impl SegmentError {
    /// Whether the disk is full or a quota is exceeded. The call can then be retried.
    pub fn is_full(&self) -> bool {
        let Self::Io { source, .. } = self else {
            return false;
        };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { what, path, source }
    }
}

/// A segment file in a tenant's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SegmentFile {
    pub(crate) first: Position,
    pub(crate) path: PathBuf,
    pub(crate) sealed: bool,
}

/// The maximum length of a line. An object of 10,000 parts needs 2 MiB.
pub(crate) const MAX_LINE: usize = 16 << 20;

impl SegmentFile {
    /// Opens the segment, or its sealed form if it was sealed after it was listed.
    pub(crate) fn open(&self) -> Result<(Self, File), SegmentError> {
        let failed = match File::open(&self.path) {
            Ok(handle) => return Ok((self.clone(), handle)),
            Err(e) => e,
        };
        if failed.kind() == io::ErrorKind::NotFound && !self.sealed {
            let sealed = Self { path: self.path.with_added_extension("zst"), sealed: true, ..self.clone() };
            if let Ok(handle) = File::open(&sealed.path) {
                return Ok((sealed, handle));
            }
        }
        Err(SegmentError::io("open", &self.path)(failed))
    }
}

/// `<dir>/<tenant>`
pub(crate) fn tenant_dir(dir: &Path, tenant: &Tenant) -> PathBuf {
    dir.join(tenant.as_str())
}

/// `<first, 20 digits>.jsonl`
pub(crate) fn open_path(dir: &Path, first: Position) -> PathBuf {
    dir.join(format!("{first:020}.jsonl"))
}

/// The file of a sealed segment of a tenant's log, below `<data>/log`.
pub fn sealed_file(dir: &Path, tenant: &Tenant, first: Position) -> PathBuf {
    sealed_path(&tenant_dir(dir, tenant), first)
}

/// `<first, 20 digits>.jsonl.zst`
pub(crate) fn sealed_path(dir: &Path, first: Position) -> PathBuf {
    dir.join(format!("{first:020}.jsonl.zst"))
}

pub(crate) fn parse_name(name: &str) -> Option<(Position, bool)> {
    let (digits, sealed) = match name.strip_suffix(".jsonl.zst") {
        Some(digits) => (digits, true),
        None => (name.strip_suffix(".jsonl")?, false),
    };
    (digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit())).then_some(())?;
    Some((digits.parse().ok()?, sealed))
}

/// The segments in a tenant's directory, by first position. If a crash left both forms, the uncompressed one is
/// listed. A missing directory is an empty log.
pub(crate) fn list(dir: &Path) -> Result<Vec<SegmentFile>, SegmentError> {
    let entries = match std::fs::read_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other.map_err(SegmentError::io("list", dir))?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.map_err(SegmentError::io("list", dir))?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some((first, sealed)) = name.and_then(parse_name) {
            files.push(SegmentFile { first, path, sealed });
        }
    }
    files.sort_by_key(|file| (file.first, file.sealed));
    files.dedup_by_key(|file| file.first);
    Ok(files)
}

/// Makes the names in a directory durable.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), SegmentError> {
    durable::sync_dir(dir).map_err(SegmentError::io("sync", dir))
}

/// Removes a file. Its absence is not an error.
pub(crate) fn remove(path: &Path, mirror: &Mirror) -> Result<(), SegmentError> {
    durable::remove_if_present(mirror, path).map_err(SegmentError::io("remove", path))
}
