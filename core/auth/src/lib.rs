//! Authentication and authorization.
//!
//! [`identity`], [`tokens`], [`sigv4`] and [`sigv2`] establish who a caller is, and [`access`] decides what it may do.
//! [`ObjectError`], the error type of all services, is defined here because the decision returns it.

pub mod access;
pub mod directory;
mod error;
pub mod identity;
pub mod keyring;
pub mod plaintext;
pub mod scope;
pub mod secrets;
pub mod sigv2;
pub mod throttle;
pub mod tokens;

pub use error::{BodyError, IpfsError, ObjectError, SizeLimit};
pub use identity::permission::{
    Permission, has_denials, has_roles, keeps_rights, role_decision, with_permit,
};
pub use identity::{Caller, Credentials, Identity};
pub use secrets::SecretBox;
pub use stead_sigv4 as sigv4;
