//! Keeps synchronous copies of a data directory's essential files on other disks.
//!
//! Code that changes such a file calls a method of [`Mirror`] afterwards, and before it relies on the change. A copy
//! therefore always looks like the original after a power cut. Only reported changes are copied, so deleting the
//! original by mistake leaves the copies intact. [`crate::durable`] reports its own changes.
//!
//! A failure to read the original is the caller's error. A failure to write a copy only retires that copy.

mod files;
mod target;
#[cfg(test)]
mod tests;

pub use files::{essential_files, is_sealed_segment};
pub use target::Target;

use bytes::Bytes;
use parking_lot::RwLock;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};
use target::{Change, apply, send_file, send_tail};

/// A handle to the copies of one data directory. Cheap to clone.
///
/// It has no default, so that code which changes a file must state whether the file can have copies.
#[derive(Clone)]
pub struct Mirror(Option<Arc<Copies>>);

struct Copies {
    source: PathBuf,
    /// Read-locked while a change is copied, and write-locked while a new copy catches up.
    targets: RwLock<Vec<Arc<Target>>>,
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = self.0.as_ref().map(|copies| &copies.source);
        f.debug_tuple("Mirror").field(&source).finish()
    }
}

impl Mirror {
    /// Copies nothing. It is for files that are not part of a node's data directory.
    pub const NONE: Self = Self(None);

    /// Covers the essential files whose paths begin with `source`. All writers of a directory must share one mirror.
    pub fn new(source: &Path) -> Self {
        Self(Some(Arc::new(Copies { source: source.to_owned(), targets: RwLock::default() })))
    }

    /// Fills the target's empty directory, and keeps it current until it is retired. Sealed log segments are linked
    /// from `previous`, an earlier copy on the same disk. Writers pause while the other files are copied.
    pub fn attach(&self, target: &Arc<Target>, previous: Option<&Path>) -> io::Result<()> {
        let Some(copies) = &self.0 else {
            return Err(io::Error::other("the data directory was opened without a mirror"));
        };
        let source = &copies.source;
        let send = |name: &Path| match send_file(std::slice::from_ref(target), &source.join(name), name) {
            // Its owner removed it after the listing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            // The node has started without it, so it is not one of its files.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && name.iter().count() == 1 => {
                tracing::warn!(file = %name.display(), %error, "not copying an unreadable file in the data directory");
                Ok(())
            }
            result => result.and_then(|()| target.check()),
        };

        let mut sealed = essential_files(source)?;
        sealed.retain(|name| is_sealed_segment(name));
        for name in &sealed {
            if !previous.is_some_and(|previous| target.link(previous, name)) {
                send(name)?;
            }
        }

        // Each writer is now at most one change ahead of the copy, and reports that change after the lock is released.
        let mut targets = copies.targets.write();
        let names = essential_files(source)?;
        for name in names.difference(&sealed) {
            send(name)?;
        }
        for name in sealed.difference(&names) {
            apply(std::slice::from_ref(target), name, Change::Remove, || ());
        }
        files::check_complete(source)?;

        targets.retain(|target| target.is_current());
        targets.push(target.clone());
        target.check()
    }

    /// Stops copying, without retiring the copies. Call it after the last write to the data directory.
    pub fn detach_all(&self) {
        if let Some(copies) = &self.0 {
            copies.targets.write().clear();
        }
    }

    /// Reports that `parts` were written at `offset`. The copies are synced while `sync` syncs the original.
    pub fn written(
        &self,
        path: &Path,
        offset: u64,
        parts: &[&[u8]],
        sync: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.with_targets(path, |targets, name| {
            if targets.is_empty() {
                return sync();
            }
            let bytes = Bytes::from(parts.concat());
            apply(targets, name, Change::Write { offset, bytes }, sync)
        })
    }

    /// Reports a new or replaced file, or a new directory.
    pub fn replaced(&self, path: &Path) -> io::Result<()> {
        self.with_targets(path, |targets, name| send_file(targets, path, name))
    }

    /// Reports that a file has changed from `offset` on.
    pub fn changed_from(&self, path: &Path, offset: u64) -> io::Result<()> {
        self.with_targets(path, |targets, name| send_tail(targets, path, name, offset))
    }

    /// Reports that a file was truncated. A copy that has not received that much yet stays as it is.
    pub fn truncated(&self, path: &Path, length: u64) {
        self.with_targets(path, |targets, name| apply(targets, name, Change::Truncate(length), || ()));
    }

    /// Reports the removal of a file or a directory tree.
    pub fn removed(&self, path: &Path) {
        self.with_targets(path, |targets, name| apply(targets, name, Change::Remove, || ()));
    }

    /// Calls `act` with the copies of `path`, which are usually none, and its name in them.
    fn with_targets<T>(&self, path: &Path, act: impl FnOnce(&[Arc<Target>], &Path) -> T) -> T {
        // Other files must not take the lock: `on_retire` writes one while the lock is held.
        if let Some(copies) = &self.0
            && let Ok(name) = path.strip_prefix(&copies.source)
            && files::is_essential(name)
        {
            return act(&copies.targets.read(), name);
        }
        act(&[], path)
    }
}
