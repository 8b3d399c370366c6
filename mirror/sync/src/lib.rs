//! Copies upstream repositories into local trees and publishes them atomically.
//!
//! The [`Supervisor`] runs one worker per project. A sync updates a private copy of the source, plans from its
//! manifest which repositories to publish, links the result into a stage, and exchanges that with the published tree
//! in one system call. Published files are never rewritten, so a failure at any step leaves the last good tree.

mod adopt;
mod apt;
mod attempt;
mod damage;
mod dates;
mod directory;
mod download;
mod error;
mod fill;
pub mod index;
mod manifest;
mod materialize;
mod plan;
mod prefetch;
mod process;
mod published;
mod quiet;
mod repository;
mod rsync;
mod signature;
mod status;
mod store;
mod supervisor;
mod trace;
mod trees;
mod turn;
mod update;
mod worker;

pub use adopt::{Adopted, adopt};
pub use directory::DIRECTORY_MARKER;
pub use error::{Error, PAGES};
pub use fill::{DOCUMENTS_PATH, document_path};
pub use manifest::pages::{Entry, Page, Root, hash_of, parse_page};
pub use process::ProcessGroup;
pub use rsync::is_stamp;
pub use signature::verify_signature;
pub use supervisor::Supervisor;
