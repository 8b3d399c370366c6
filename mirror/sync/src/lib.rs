//! Copies upstream repositories into local trees and publishes them atomically.
//!
//! The [`Supervisor`] runs one worker per project. A sync builds a complete tree in a staging directory, with hard
//! links to unchanged files, verifies it, and exchanges it with the published tree in one system call. Published
//! files are never rewritten, so a failure at any step leaves the last good tree in place.

mod apt;
mod attempt;
mod directory;
mod download;
mod embargo;
mod error;
pub mod index;
mod inventory;
mod process;
mod rsync;
mod signature;
mod store;
mod supervisor;
mod verify;
mod worker;

pub use directory::DIRECTORY_MARKER;
pub use error::{Error, PAGES};
pub use process::ProcessGroup;
pub use signature::verify_signature;
pub use supervisor::Supervisor;
