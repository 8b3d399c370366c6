//! The state of modules: typed events, folded into tables per tenant.
//!
//! The engine evaluates preconditions and tracks revisions without module code, so every node writes the same log
//! whichever modules it has. If a module is missing or its fold fails, only that module's tables become unavailable:
//! they cannot be read, and their GC roots count as unknown. The next start with the module rebuilds them from the log.

mod fold;
mod layout;
mod released;
mod schema;
mod status;
mod table;

pub(crate) use fold::{ModulesFold, revisions_match};
pub(crate) use layout::{decode_roots, prefixes, root_rows, tenant_prefixes};
pub use released::ReleasedRoots;
pub use schema::{EventKind, Recorded, Schema};
pub(crate) use status::StatusCache;
pub use status::{ModuleStatus, Modules};
pub use table::{Reader, Table, Writer};

use crate::ViewError;
use stead_block::BlockError;
use stead_log::LogError;

/// The reason why module state could not be read or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// A precondition failed. Nothing was written.
    #[error("a precondition failed")]
    Conflict,
    /// An event or row is malformed or exceeds a limit.
    #[error("{0}")]
    Invalid(String),
    /// A member has not reported support for an event kind. Nothing was written.
    #[error("{0}")]
    Unsupported(String),
    /// This node cannot provide the module's tables.
    #[error("{0}")]
    Unavailable(String),
    /// The views are being rebuilt. A later attempt can succeed.
    #[error("{}", ViewError::Rebuilding)]
    Rebuilding,
    /// The log failed or has no quorum.
    #[error(transparent)]
    Log(LogError),
    /// A block could not be stored or read.
    #[error(transparent)]
    Block(Box<BlockError>),
}

impl StateError {
    /// An [`Invalid`](Self::Invalid) error with this message.
    pub fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(reason.to_string())
    }
}

impl From<ViewError> for StateError {
    fn from(error: ViewError) -> Self {
        match error {
            ViewError::Rebuilding => Self::Rebuilding,
            error => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<BlockError> for StateError {
    fn from(error: BlockError) -> Self {
        Self::Block(Box::new(error))
    }
}

impl From<LogError> for StateError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Rejected(_) => Self::Conflict,
            error => Self::Log(error),
        }
    }
}
