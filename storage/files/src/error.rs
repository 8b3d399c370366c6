//! Errors, classified as file protocols need them.

use serde::{Deserialize, Serialize};
use stead_module::Failure;
use stead_module::state::StateError;
use stead_objects::ObjectError;
use stead_view::ViewError;

/// The result of a file operation.
pub type Result<T> = std::result::Result<T, Error>;

/// The class of an error. Most correspond to one `errno` value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum ErrorKind {
    NotFound,
    Exists,
    NotDirectory,
    IsDirectory,
    NotEmpty,
    Invalid,
    NameTooLong,
    /// The inode no longer exists.
    Stale,
    Denied,
    NotPermitted,
    ReadOnly,
    NoSpace,
    Quota,
    TooLarge,
    TooManyLinks,
    /// The rename cannot be atomic, so the client must copy.
    CrossDevice,
    /// Another writer changed the file first.
    Conflict,
    /// There is no quorum, or the node is busy. The request can be repeated.
    Unavailable,
    Io,
    /// Another client has the file open, or has locked it.
    InUse,
}

/// A failed file operation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Error {
    /// The class.
    pub kind: ErrorKind,
    /// The cause, for people.
    pub message: String,
}

impl ErrorKind {
    /// An error of this kind.
    pub fn with(self, message: impl Into<String>) -> Error {
        Error { kind: self, message: message.into() }
    }
}

impl std::fmt::Display for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<ErrorKind> for Error {
    fn from(kind: ErrorKind) -> Self {
        kind.with(format!("{kind:?}"))
    }
}

impl From<ObjectError> for Error {
    fn from(error: ObjectError) -> Self {
        use ObjectError as E;
        let kind = match &error {
            E::QuotaExceeded { .. } => ErrorKind::Quota,
            E::NoSuchBucket(_) | E::NoSuchKey { .. } | E::DeleteMarker { .. } => ErrorKind::NotFound,
            E::HistoryExpired { .. } => ErrorKind::Stale,
            E::KeyTooLong { .. } => ErrorKind::NameTooLong,
            E::KeyName { .. } | E::Invalid(_) => ErrorKind::Invalid,
            E::TooLarge { .. } => ErrorKind::TooLarge,
            E::Precondition(_) => ErrorKind::Conflict,
            E::Denied { .. } | E::CustomerKeyRequired | E::NoSuchAccessKey(_) => ErrorKind::Denied,
            E::Locked { .. } => ErrorKind::NotPermitted,
            E::InUse { .. } => ErrorKind::InUse,
            E::NameConflict { .. } => ErrorKind::Exists,
            E::Full => ErrorKind::NoSpace,
            E::Busy | E::Unavailable(_) | E::Behind(_) | E::Rebuilding => ErrorKind::Unavailable,
            _ => {
                tracing::warn!(%error, "a file operation failed");
                ErrorKind::Io
            }
        };
        kind.with(error.to_string())
    }
}

impl From<ViewError> for Error {
    fn from(error: ViewError) -> Self {
        ObjectError::from(error).into()
    }
}

impl From<StateError> for Error {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Conflict => ErrorKind::Conflict.into(),
            StateError::Log(error) => ObjectError::from(error).into(),
            error => ObjectError::Internal(error.to_string()).into(),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        use stead_module::codes;
        let code = match error.kind {
            ErrorKind::NotFound => codes::NO_SUCH_BUCKET,
            ErrorKind::Stale => codes::FORGOTTEN,
            ErrorKind::Denied => codes::ACCESS_DENIED,
            ErrorKind::Unavailable => codes::UNAVAILABLE,
            ErrorKind::InUse => codes::FILE_IN_USE,
            ErrorKind::Io => codes::INTERNAL,
            _ => codes::INVALID,
        };
        Self::new(code, error.message)
    }
}
