//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub use crate::exclusion::{ShareModes, WebDavLocks};
pub use crate::names::UNLINKED_PREFIX;
pub use crate::restore::{matches_backup, root_matches_backup};
pub use crate::samba::names::smb_name;
pub use crate::samba::names::with_reserved_characters;
pub use crate::shared_mount::{
    CALLERS_PATH, CLIENT_HEADER, Callers, DescribedRequest, VERSIONS_PATH, Versions,
};
pub use crate::usage::{UsageRequest, usage_at};
