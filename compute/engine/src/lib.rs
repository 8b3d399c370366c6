//! Runs containers on this machine with runc or crun. It knows nothing about the cluster.
//!
//! All state is in files, and a separate [`shim`] process supervises each container. Another process can therefore
//! take over a running container, which is how containers survive a restart of Stead.

pub mod archive;
mod capabilities;
mod container;
mod devices;
mod disk;
pub mod dockerfile;
pub mod ext4;
pub mod forwarding;
pub mod ignore;
mod layers;
pub mod logs;
pub mod names;
pub mod netlink;
mod oci;
mod probe;
pub mod programs;
pub mod shim;
mod stack;
#[cfg(test)]
mod tests;
mod tree;
mod usage;
pub mod volume;
pub mod wireguard;
mod writable;

pub use container::{Container, Engine, Setup, is_mount_point};
pub use devices::is_present;
pub use probe::{probe, wait_until_started};
pub use tree::Tree;
pub use usage::{NO_MEMORY_LIMITS, Usage, has_memory_cgroup};

use rustix::io::Errno;
use std::io;
use std::path::Path;

/// The machine's architecture, as images name it.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Prefixes an error with what failed.
pub fn context(what: impl std::fmt::Display) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{what}: {error}"))
}

/// Treats a missing file as success.
pub fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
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

/// The names in a directory. A missing one is empty.
pub fn try_list(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    if let Some(entries) = if_present(std::fs::read_dir(directory))? {
        for entry in entries {
            names.extend(entry?.file_name().into_string().ok());
        }
    }
    Ok(names)
}

/// Like [`try_list`], but skips what it cannot read.
pub fn list(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

/// Runs every parser on `input`. No input may panic.
pub fn fuzz(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let _ = dockerfile::replace_images(&text, &Default::default(), "", &mut str::to_owned);
    let _ = ignore::Rules::parse(&text).map(|rules| rules.excludes(text.lines().last().unwrap_or_default()));
    let _ = volume::client::read_handshake(&mut &*input);
    let _ = devices::parse(&text);
}
