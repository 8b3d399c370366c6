//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub use crate::identity::permission::{
    Permission, has_denials, has_roles, keeps_rights, ruling, with_permit,
};
