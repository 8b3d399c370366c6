//! User-facing errors, each with a stable code, a message and a next step, and the exit codes of commands.

use crate::codes;
use serde::Serialize;
use std::fmt;
use stead_backup::BackupError;
use stead_client::wire;
use stead_codes::Code;

/// The exit code of a successful command.
pub const OK: u8 = 0;
/// The exit code of a failed command.
pub const FAILED: u8 = 1;
/// The exit code for an invalid command line.
pub const USAGE: u8 = 2;

/// An error for the user.
#[derive(Clone, Debug, Serialize)]
pub struct Failure {
    /// `STEAD-nnnn`; `stead explain` has its page.
    pub code: String,
    /// The failure and its cause, in one sentence without a full stop.
    pub message: String,
    /// The suggested next step; may be empty.
    pub next: String,
    /// The process's exit code.
    #[serde(skip)]
    pub exit: u8,
}

impl Failure {
    /// A failure with the code's own next step.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        let code = code.to_string();
        let next = crate::codes::explain(&code).map(|page| page.next.to_owned()).unwrap_or_default();
        Self { code, message: message.into(), next, exit: FAILED }
    }

    /// Whether it has this code.
    pub fn is(&self, code: Code) -> bool {
        self.code == code.to_string()
    }

    /// Replaces the next step with a more specific one.
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = next.into();
        self
    }

    /// An invalid command line.
    pub fn usage(message: impl Into<String>) -> Self {
        Self { exit: USAGE, ..Self::new(crate::codes::USAGE, message) }
    }

    /// A file that could not be read or written.
    pub fn io(what: impl fmt::Display, source: &std::io::Error) -> Self {
        use std::io::ErrorKind;
        let code = match source.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => crate::codes::DISK_FULL,
            _ => crate::codes::FILE,
        };
        Self::new(code, format!("{what}: {source}"))
    }
}

impl From<wire::Problem> for Failure {
    fn from(error: wire::Problem) -> Self {
        Self { code: error.code, message: error.detail, next: error.next, exit: FAILED }
    }
}

impl From<stead_objects::ObjectError> for Failure {
    fn from(error: stead_objects::ObjectError) -> Self {
        Self::new(error.code(), error.to_string())
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Refused(message) => Self::new(codes::BACKUP_REFUSED, message),
            BackupError::Damaged(message) => Self::new(codes::BACKUP_DAMAGED, message),
            BackupError::Source(error) => match error.downcast::<Self>() {
                Ok(failure) => *failure,
                Err(error) => Self::new(codes::LOG_DAMAGED, error.to_string()),
            },
            BackupError::Storage(error) if error.is_unavailable() => {
                Self::new(codes::BACKUP_REFUSED, error.to_string())
                    .next("check the backup storage and repeat the command, which resumes")
            }
            error if error.is_full() => Self::new(codes::DISK_FULL, "the destination disk is full").next(
                "free space there and repeat the command, which resumes; on a backup disk, \
                 `stead backup prune` needs 12 MiB free to reclaim old snapshots",
            ),
            error => Self::new(codes::FILE, error.to_string()),
        }
    }
}

impl From<stead_client::Error> for Failure {
    fn from(error: stead_client::Error) -> Self {
        use stead_client::Error;
        match error {
            Error::Refused(problem) => (*problem).into(),
            Error::Unreachable(why) => Self::new(codes::NOT_RUNNING, why),
            Error::Interrupted(_) => Self::new(codes::NOT_RUNNING, error.to_string())
                .next("repeat the command; if the error persists, check the node's log"),
            Error::InvalidResponse(why) => Self::new(codes::PROTOCOL, why),
            Error::Invalid(why) => Self::usage(why),
            Error::Source(_) => Self::new(codes::FILE, error.to_string()),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error[{}]: {}", self.code, self.message)?;
        if !self.next.is_empty() {
            write!(f, "\nnext step: {}", self.next)?;
        }
        Ok(())
    }
}

impl std::error::Error for Failure {}
