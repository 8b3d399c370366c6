//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub use crate::cli::files::RestoreFilesArgs;
pub use crate::cli::only_target::{only_target, or_only_target};
