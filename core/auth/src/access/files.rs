//! The permissions of files and folders: owner, mode, POSIX ACL and Windows ACL.
//!
//! They are the last step of [`Access::check`](super::Access::check), and can only restrict what roles, shares and
//! policies allow. They bind anonymous callers, and every account that is not an administrator. Service keys, which have
//! no roles, are exempt.
//!
//! - A home's owner has full access to everything in it, and a file's owner to that file.
//! - If the owner's id belongs to no user, a file that everyone may read restricts nothing. Any other stays closed.
//! - Every folder above a file must let the user in, except for those above a folder that was shared with the user.

mod carry;
mod decide;
mod defaults;
mod history;
mod metadata;
mod permissions;
mod posix_acl;
mod rules;
mod windows_acl;
mod withhold;

pub use decide::FileAccess;
pub use defaults::{FILE_DEFAULTS, FileDefaults};
pub use metadata::{
    ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA, POSIX_METADATA, WINDOWS_ACL, XATTRS_METADATA, stored_acl,
    stored_xattrs,
};
pub use permissions::{FilePermissions, KEY_UIDS, UnixUser, right};
pub use posix_acl::{Acl, fuzz_acl};
pub(super) use rules::FolderCache;
pub use rules::{FileRules, ROOTS, folder_of, parent, path_to};
pub use stead_view::folders::changed_root;
pub use windows_acl::{WindowsDomain, fuzz_windows_acl};
pub use withhold::{WITHHELD_METADATA, is_withheld, withheld_after_change, withheld_with_ids};
