//! The Debian base system and the disk layout that mirror appliances and installed nodes share.
//!
//! An image is built in two steps: a cached [`Base`] system, and an [`Overlay`] with its own files. Neither step needs
//! root or a loop device.

mod base;
mod overlay;
mod script;

pub use base::Base;
pub use overlay::{Overlay, public_keys};
pub use script::{check_tools, run, script};

use std::io::Error;
use std::path::Path;

/// Adds a path to an error.
pub fn at(path: &Path) -> impl Fn(Error) -> Error {
    move |error| Error::new(error.kind(), format!("{}: {error}", path.display()))
}
