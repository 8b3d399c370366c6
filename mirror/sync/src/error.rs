//! Sync failures and their stable codes.

use std::io::{self, ErrorKind};
use stead_codes::{Code, Page};
use stead_mirror_fleet::SyncError;

const MAX_MESSAGE_CHARS: usize = 600;

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

/// A failed sync.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    page: &'static Page,
    message: String,
    cause: Cause,
}

/// The causes that a sync can recover from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    DiskFull,
    UpstreamBusy,
    Other,
}

impl Error {
    /// Truncates the message and replaces control characters, because it may quote an upstream.
    pub(crate) fn new(page: &'static Page, message: impl AsRef<str>) -> Self {
        let chars = message.as_ref().chars().take(MAX_MESSAGE_CHARS);
        let message = chars.map(|c| if c.is_control() { ' ' } else { c }).collect();
        Self { page, message, cause: Cause::Other }
    }

    /// Unlike an exceeded budget, this can be fixed by deleting files that are no longer served.
    pub(crate) fn disk_full(cause: impl std::fmt::Display) -> Self {
        Self { cause: Cause::DiskFull, ..Self::new(&NO_SPACE, format!("the disk is full: {cause}")) }
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.cause == Cause::DiskFull
    }

    /// The upstream has reached its connection limit, so a retry may succeed.
    pub(crate) fn upstream_busy(message: impl AsRef<str>) -> Self {
        Self { cause: Cause::UpstreamBusy, ..Self::new(&UPSTREAM, message) }
    }

    pub(crate) fn is_upstream_busy(&self) -> bool {
        self.cause == Cause::UpstreamBusy
    }

    pub(crate) fn is(&self, page: &Page) -> bool {
        self.page.code == page.code
    }

    /// Whether another source could succeed.
    pub(crate) fn allows_failover(&self) -> bool {
        !self.is(&NO_SPACE) && !self.is(&LOCAL)
    }

    pub(crate) fn context(self, context: impl std::fmt::Display) -> Self {
        Self { cause: self.cause, ..Self::new(self.page, format!("{context}: {self}")) }
    }

    /// Appends the consequence.
    pub(crate) fn note(self, note: impl std::fmt::Display) -> Self {
        Self { cause: self.cause, ..Self::new(self.page, format!("{self}; {note}")) }
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::disk_full(error),
            _ => Self::new(&LOCAL, error.to_string()),
        }
    }
}

impl From<Error> for SyncError {
    fn from(error: Error) -> Self {
        Self { code: error.page.code.0, message: error.message, next: error.page.next.into() }
    }
}

/// Returns an [`Error`] with a formatted message.
macro_rules! bail {
    ($page:ident, $($message:tt)+) => {
        return Err($crate::Error::new(&$crate::error::$page, format!($($message)+)))
    };
}
pub(crate) use bail;

/// The error pages of this crate.
pub const PAGES: &[Page] =
    &[UPSTREAM, TIMEOUT, EMPTY, INCONSISTENT, SIGNATURE, OUTDATED, MASS_DELETION, NO_SPACE, LOCAL];

pub(crate) const UPSTREAM: Page = Page {
    code: Code(520),
    title: "Upstream transfer failed",
    meaning: "The upstream is unreachable, refused the request or closed the connection.",
    next: "check the upstream URL and `credentials`, and that the upstream allows this node's address",
};

pub(crate) const TIMEOUT: Page = Page {
    code: Code(521),
    title: "Sync timed out",
    meaning: "The upstream stopped sending, or the sync exceeded its maximum duration.",
    next: "check the upstream, or raise the project's `timeout` or `max_duration`",
};

pub(crate) const EMPTY: Page = Page {
    code: Code(522),
    title: "Upstream is empty",
    meaning: "The upstream has no files that match the project's filters.",
    next: "check the upstream URL, the project's filters and the node's subtrees",
};

pub(crate) const INCONSISTENT: Page = Page {
    code: Code(523),
    title: "Upstream is inconsistent",
    meaning: "An index is invalid, or names a file that is missing or has different contents. That repository keeps \
              its last good copy.",
    next: "wait for the upstream to finish its update, and if a repository stays broken, add it or its missing file to `exclude`",
};

pub(crate) const SIGNATURE: Page = Page {
    code: Code(524),
    title: "Signature verification failed",
    meaning: "The file has no valid signature from a configured key.",
    next: "compare the configured signing key with the key that the publisher uses",
};

pub(crate) const OUTDATED: Page = Page {
    code: Code(525),
    title: "Upstream is outdated",
    meaning: "The upstream's content is older than the published one, has expired, or is dated in the future.",
    next: "check the upstream and this node's clock; to follow a deliberate rollback, set `allow_rollback`",
};

pub(crate) const MASS_DELETION: Page = Page {
    code: Code(526),
    title: "Mass deletion needs confirmation",
    meaning: "The sync would delete more than `max_delete_percent` of the project's files.",
    next: "if the deletion is intended, run `stead mirror sync PROJECT --confirm-deletion`",
};

pub(crate) const NO_SPACE: Page = Page {
    code: Code(527),
    title: "Not enough space for the project",
    meaning: "The disk is full, or the project would exceed the node's disk budget.",
    next: "free disk space, raise the node's disk budget or assign fewer projects",
};

pub(crate) const LOCAL: Page = Page {
    code: Code(528),
    title: "Sync failed on this node",
    meaning: "A file operation failed, or a required program could not run.",
    next: "check the node's disk and permissions, and that rsync and gpgv are installed",
};
