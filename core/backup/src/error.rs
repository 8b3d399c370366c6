//! Backup errors.

use std::io;
use std::path::Path;
use stead_block::BlockError;

/// The reason why a backup operation failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The directory or snapshot does not fit the request.
    #[error("{0}")]
    Refused(String),
    /// Part of the backup is missing or fails its checksum.
    #[error("{0}")]
    Damaged(String),
    /// The cluster could not be read.
    #[error(transparent)]
    Source(Box<dyn std::error::Error + Send + Sync>),
    /// A block or file could not be read or written.
    #[error(transparent)]
    Storage(#[from] BlockError),
    /// The restored log could not be written.
    #[error(transparent)]
    Log(#[from] stead_log::SegmentError),
}

impl BackupError {
    /// Whether the destination disk is full.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Log(error) => error.is_full(),
            other => matches!(other, Self::Storage(BlockError::Full)),
        }
    }

    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| BlockError::io(path.display().to_string(), error).into()
    }

    pub(crate) fn damaged(reason: impl ToString) -> Self {
        Self::Damaged(reason.to_string())
    }
}
