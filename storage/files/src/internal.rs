//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub use crate::restore::{matches_backup, root_matches_backup};
