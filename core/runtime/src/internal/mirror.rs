//! Keeps synchronous copies of a data directory's essential files on other disks.
//!
//! Code that changes such a file calls one of these functions afterwards, and before it relies on the change. A copy
//! therefore always looks like the original after a power cut. Only reported changes are copied, so deleting the
//! original by mistake leaves the copies intact. [`super::durable`] reports its own changes.
//!
//! A failure to read the original is the caller's error. A failure to write a copy only retires that copy.
//!
//! Mirrors are found by path, because the released constructors of the log, the WAL and the journals take only a path.

mod files;
mod target;
#[cfg(test)]
mod tests;

pub use files::{essential_files, is_sealed_segment};
pub use target::Target;

use bytes::Bytes;
use parking_lot::RwLock;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use target::{Change, apply, send_file, send_tail};

static MIRRORS: RwLock<Vec<Weak<Mirror>>> = RwLock::new(Vec::new());

/// The copies of one data directory. Dropping it stops the copying.
pub struct Mirror {
    source: PathBuf,
    /// Read-locked while a change is copied, and write-locked while a new copy catches up.
    targets: RwLock<Vec<Arc<Target>>>,
}

impl Mirror {
    /// Starts watching the paths that begin with `source`.
    pub fn new(source: &Path) -> Arc<Self> {
        let mirror = Arc::new(Self {
            source: source.to_owned(),
            targets: RwLock::default(),
        });
        let mut mirrors = MIRRORS.write();
        mirrors.retain(|mirror| mirror.strong_count() > 0);
        mirrors.push(Arc::downgrade(&mirror));
        mirror
    }

    /// Fills the target's empty directory, and keeps it current until it is retired. Sealed log segments are linked
    /// from `previous`, an earlier copy on the same disk. Writers pause while the other files are copied.
    pub fn attach(&self, target: &Arc<Target>, previous: Option<&Path>) -> io::Result<()> {
        let send = |name: &Path| match send_file(std::slice::from_ref(target), &self.source.join(name), name)
        {
            // Its owner removed it after the listing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            // The node has started without it, so it is not one of its files.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && name.iter().count() == 1 => {
                tracing::warn!(file = %name.display(), %error, "not copying an unreadable file in the data directory");
                Ok(())
            }
            result => result.and_then(|()| target.check()),
        };
        let mut sealed = essential_files(&self.source)?;
        sealed.retain(|name| is_sealed_segment(name));
        for name in &sealed {
            if !previous.is_some_and(|previous| target.link(previous, name)) {
                send(name)?;
            }
        }
        // Each writer is now at most one change ahead of the copy, and reports that change after the lock is released.
        let mut targets = self.targets.write();
        let names = essential_files(&self.source)?;
        for name in names.difference(&sealed) {
            send(name)?;
        }
        for name in sealed.difference(&names) {
            apply(std::slice::from_ref(target), name, Change::Remove, || ());
        }
        files::check_complete(&self.source)?;
        targets.retain(|target| target.is_current());
        targets.push(target.clone());
        target.check()
    }
}

/// Calls `act` with the copies of `path`, which are usually none, and its name in them.
fn with_targets<T>(path: &Path, act: impl FnOnce(&[Arc<Target>], &Path) -> T) -> T {
    let found = MIRRORS
        .read()
        .iter()
        .filter_map(Weak::upgrade)
        .find_map(|mirror| {
            let name = path.strip_prefix(&mirror.source).ok()?;
            files::is_essential(name).then_some((mirror, name))
        });
    match found {
        Some((mirror, name)) => act(&mirror.targets.read(), name),
        None => act(&[], path),
    }
}

/// Reports that `parts` were written at `offset`. The copies are synced while `sync` syncs the original.
pub fn written(
    path: &Path,
    offset: u64,
    parts: &[&[u8]],
    sync: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    with_targets(path, |targets, name| {
        if targets.is_empty() {
            return sync();
        }
        let bytes = Bytes::from(parts.concat());
        apply(targets, name, Change::Write { offset, bytes }, sync)
    })
}

/// Reports a new or replaced file, or a new directory.
pub fn replaced(path: &Path) -> io::Result<()> {
    with_targets(path, |targets, name| send_file(targets, path, name))
}

/// Reports that a file has changed from `offset` on.
pub fn changed_from(path: &Path, offset: u64) -> io::Result<()> {
    with_targets(path, |targets, name| send_tail(targets, path, name, offset))
}

/// Reports that a file was truncated. A copy that has not received that much yet stays as it is.
pub fn truncated(path: &Path, length: u64) {
    with_targets(path, |targets, name| {
        apply(targets, name, Change::Truncate(length), || ())
    });
}

/// Reports the removal of a file or a directory tree.
pub fn removed(path: &Path) {
    with_targets(path, |targets, name| apply(targets, name, Change::Remove, || ()));
}
