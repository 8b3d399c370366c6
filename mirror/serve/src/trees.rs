//! Opens files inside a project's tree. The kernel resolves each path, so no symlink or rename can lead outside.

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_mirror_fleet::options::Aliases;
use stead_runtime::Threads;

/// Threads for operations that wait for the disk. Cached files never queue behind them.
pub(crate) static DISK: Threads = Threads::new(32);

/// `NONBLOCK` keeps a FIFO from blocking the open.
const READ: OFlags = OFlags::RDONLY.union(OFlags::NONBLOCK).union(OFlags::NOCTTY);
const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY);
/// Resolving `..` in a symlink fails if any file on the system is renamed at the same moment.
const RENAME_RETRIES: usize = 64;

/// A decoded request path, `PROJECT[/NAME]...`, without empty, `.` or `..` segments. The root is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TreePath(Vec<u8>);

impl TreePath {
    /// Returns `None` if the path contains NUL or rises above the root.
    pub fn parse(encoded: &str) -> Option<Self> {
        let decoded: std::borrow::Cow<[u8]> = percent_encoding::percent_decode_str(encoded).into();
        let mut segments = Vec::new();
        for segment in decoded.split(|byte| *byte == b'/') {
            match segment {
                b"" | b"." => {}
                b".." => _ = segments.pop()?,
                _ if segment.contains(&0) => return None,
                _ => segments.push(segment),
            }
        }
        Some(Self(segments.join(&b'/')))
    }

    /// The path with its alias replaced, if it starts with one.
    pub fn resolve(&self, aliases: &Aliases) -> Option<Self> {
        aliases.resolve(&self.0).map(Self)
    }

    /// The path of an entry in this directory.
    pub fn join(&self, name: &str) -> Self {
        Self([&self.0, &b"/"[..], name.as_bytes()].concat())
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The first segment; empty if it is not UTF-8.
    pub fn project(&self) -> &str {
        str::from_utf8(self.split().0).unwrap_or_default()
    }

    /// The path inside the project.
    pub fn relative(&self) -> &Path {
        Path::new(OsStr::from_bytes(self.split().1))
    }

    fn split(&self) -> (&[u8], &[u8]) {
        let mut parts = self.0.splitn(2, |byte| *byte == b'/');
        (parts.next().unwrap_or_default(), parts.next().unwrap_or(b"."))
    }
}

/// The directory that holds one tree for each project.
pub(crate) struct Trees {
    pub path: PathBuf,
    directory: OwnedFd,
}

impl Trees {
    pub fn new(path: &Path) -> io::Result<Self> {
        let path = path.canonicalize()?;
        match open(CWD, &path, DIRECTORY, ResolveFlags::empty()) {
            Ok(directory) => Ok(Self { path, directory }),
            Err(Errno::NOSYS | Errno::PERM) => Err(io::Error::other(
                "openat2 is unavailable: use Linux 5.6 or later, without systemd's RestrictSUIDSGID",
            )),
            Err(error) => Err(error.into()),
        }
    }

    /// Opens a file or directory. A cached path without symlinks takes one system call and no thread switch.
    pub async fn open(self: &Arc<Self>, path: &TreePath) -> io::Result<(File, Metadata)> {
        let cached = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::CACHED;
        let file = match open(&self.directory, OsStr::from_bytes(&path.0).as_ref(), READ, cached) {
            Ok(file) => file.into(),
            Err(Errno::NOENT) => return Err(io::ErrorKind::NotFound.into()),
            Err(_) => {
                let (trees, path) = (self.clone(), path.clone());
                DISK.run(move || trees.open_blocking(path.project(), path.relative())).await?
            }
        };
        let metadata = File::metadata(&file)?;
        Ok((file, metadata))
    }

    /// Follows symlinks that stay inside the project. All others are reported as not found.
    pub fn open_blocking(&self, project: &str, path: &Path) -> io::Result<File> {
        // A sync replaces the project's directory, so its descriptor cannot be cached.
        let tree = open(&self.directory, project.as_ref(), DIRECTORY, ResolveFlags::BENEATH)?;
        for _ in 0..RENAME_RETRIES {
            return match open(&tree, path, READ, ResolveFlags::BENEATH) {
                Err(Errno::AGAIN) => continue,
                Err(Errno::XDEV | Errno::LOOP | Errno::NOTDIR | Errno::NAMETOOLONG | Errno::NXIO) => {
                    Err(io::ErrorKind::NotFound.into())
                }
                result => Ok(result?.into()),
            };
        }
        Err(Errno::AGAIN.into())
    }
}

fn open(base: impl AsFd, path: &Path, flags: OFlags, resolve: ResolveFlags) -> Result<OwnedFd, Errno> {
    openat2(base, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve)
}
