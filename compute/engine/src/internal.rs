//! Helpers for Stead's own crates. They are not part of the stable API.

pub use crate::layers::{add_layer_above, has_layer_above};
pub use crate::probe::{probe, wait_until_started};
pub use crate::usage::{NO_MEMORY_LIMITS, has_memory_cgroup};
use rustix::io::Errno;
use std::path::Path;
use std::{fs, io};

/// Requests to the kernel over netlink.
pub mod netlink {
    pub use crate::netlink::*;
}

/// The front ends of mounted volumes.
pub mod volume {
    pub use crate::volume::{abort, daemon, front_end, mount};
}

/// Whether the error proves that the path leads to no file.
pub fn is_absent(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG)
    )
}

/// Converts the error of an absent path to `None`.
pub fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if is_absent(&error) => Ok(None),
        result => result.map(Some),
    }
}

/// Like [`crate::list`], but an unreadable directory is an error.
pub fn try_list(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    if let Some(entries) = if_present(fs::read_dir(directory))? {
        for entry in entries {
            names.extend(entry?.file_name().into_string().ok());
        }
    }
    Ok(names)
}

/// Like [`crate::Engine::containers`], but an unreadable directory is an error.
pub fn try_containers(engine: &crate::Engine) -> io::Result<Vec<String>> {
    try_list(&engine.root.join("containers"))
}

/// Like [`crate::Container::is_running`], but an unreadable lock file is an error.
pub fn try_is_running(container: &crate::Container) -> io::Result<bool> {
    Ok(if_present(container.is_locked())?.unwrap_or(false))
}
