//! Keeps synchronous copies of a data directory's essential files on other disks, and a [`Manifest`] of those files.
//!
//! Code changes such a file through a method of [`Mirror`], and relies on the change only after that returns. A copy
//! therefore always looks like the original after a power cut. Any other change is damage: it is not copied, and the
//! manifest exposes it. [`crate::durable`] uses the mirror itself.
//!
//! A failure to read the original is the caller's error. A failure to write a copy only retires that copy. The closures
//! that change the original must not use the mirror.

mod files;
mod manifest;
mod target;
#[cfg(test)]
mod tests;

pub use files::{Growth, essential_files, is_sealed_segment};
pub use manifest::{Listed, Manifest, Sum};
pub use target::Target;

use crate::durable;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, fs, io};
use target::{Change, apply, send_tail};

/// A handle to the copies of one data directory. Cheap to clone.
///
/// It has no default, so that code which changes a file must state whether the file can have copies.
#[derive(Clone)]
pub struct Mirror(Option<Arc<Copies>>);

struct Copies {
    source: PathBuf,
    /// Read-locked during a change, and write-locked during a pause.
    targets: RwLock<Vec<Arc<Target>>>,
    /// Orders the writes of the manifest.
    saving: Mutex<()>,
    /// `None` in a directory that has never had a copy. Never held during I/O.
    manifest: Mutex<Option<Manifest>>,
    /// The position of the manifest that was written last.
    saved: AtomicU64,
}

/// One change to an essential file of a directory that has a manifest.
struct Tracked<'a> {
    copies: &'a Copies,
    targets: &'a [Arc<Target>],
    name: &'a Path,
}

/// Holds back all changes to essential files until it is dropped.
pub struct Paused<'a> {
    copies: &'a Copies,
    targets: RwLockWriteGuard<'a, Vec<Arc<Target>>>,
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
        // A start reports a damaged manifest, and replaces it.
        let manifest = Manifest::read(source).ok().flatten();
        Self(Some(Arc::new(Copies {
            source: source.to_owned(),
            targets: RwLock::default(),
            saving: Mutex::default(),
            saved: AtomicU64::new(manifest.as_ref().map_or(0, |manifest| manifest.position)),
            manifest: Mutex::new(manifest),
        })))
    }

    /// The manifest with all changes so far.
    pub fn manifest(&self) -> Option<Manifest> {
        self.0.as_ref()?.manifest.lock().clone()
    }

    /// The position that the data directory and all current copies have reached.
    pub fn position(&self) -> u64 {
        self.0.as_ref().map_or(0, |copies| copies.saved.load(Ordering::SeqCst))
    }

    /// Waits for the running changes. Growing files can still get bytes beyond their listed length.
    pub fn pause(&self) -> io::Result<Paused<'_>> {
        let copies = self.0.as_deref().ok_or_else(|| io::Error::other("the directory has no mirror"))?;
        Ok(Paused { copies, targets: copies.targets.write() })
    }

    /// Stops copying, without retiring the copies. Call it after the last write to the data directory.
    pub fn detach_all(&self) {
        if let Some(copies) = &self.0 {
            let mut targets = copies.targets.write();
            copies.save(&targets);
            targets.clear();
        }
    }

    /// Reports that `records` were written at `offset`, followed by `padding`. The copies are synced while `sync` syncs
    /// the original. Records have their own checksums, so the manifest on the disks may lag behind.
    pub fn appended(
        &self,
        path: &Path,
        offset: u64,
        (records, padding): (&[u8], &[u8]),
        sync: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.change(path, sync, |change, sync| {
            let bytes = Bytes::from([records, padding].concat());
            apply(change.targets, change.name, Change::Write { offset, bytes }, sync)?;

            let mut sum = change.sum_until(path, offset)?;
            sum.extend(records);
            change.list(sum);
            Ok(())
        })
    }

    /// Reports that a file has been written and synced from `offset` to its end.
    pub fn changed_from(&self, path: &Path, offset: u64) -> io::Result<()> {
        self.change(path, unchanged, |change, _| {
            let end = send_tail(change.targets, path, change.name, offset)?;
            let sum = change.sum_until(path, offset)?;
            change.list(sum.extended_from(path, end)?);
            Ok(())
        })
    }

    /// Replaces the file `to` with the synced file `from`, which `rename` does durably.
    pub fn replace(&self, from: &Path, to: &Path, rename: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.change(to, rename, |change, rename| change.replace(from, rename))
    }

    /// Lets `write` create or overwrite a file durably, or create a directory.
    pub fn write(&self, path: &Path, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.change(path, write, |change, write| {
            write()?;
            if !path.is_dir() {
                return change.replace(path, unchanged);
            }

            apply(change.targets, change.name, Change::CreateDirectory, || ());
            change.copies.edit(|manifest| manifest.files.insert(change.name.to_owned(), Listed::Directory));
            change.copies.save(change.targets);
            Ok(())
        })
    }

    /// Reports a new file or directory.
    pub fn created(&self, path: &Path) -> io::Result<()> {
        self.write(path, unchanged)
    }

    /// Lets `truncate` shorten a file to `length`. A copy that has not received that much yet stays as it is.
    pub fn truncate(
        &self,
        path: &Path,
        length: u64,
        truncate: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.change(path, truncate, |change, truncate| {
            if change.sum().length > length {
                change.list(change.sum_until(path, length)?);
                change.copies.save(change.targets);
            }
            apply(change.targets, change.name, Change::Truncate(length), truncate)
        })
    }

    /// Lets `remove` remove a file or a directory tree.
    pub fn remove(&self, path: &Path, remove: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.change(path, remove, |change, remove| {
            let was_listed = change.copies.edit(|manifest| {
                let before = manifest.files.len();
                manifest.files.retain(|name, _| !name.starts_with(change.name));
                manifest.files.len() < before
            });
            if was_listed == Some(true) {
                change.copies.save(change.targets);
            }
            apply(change.targets, change.name, Change::Remove, remove)
        })
    }

    /// Runs `tracked` if `path` is tracked, and otherwise only `original`.
    fn change<F: FnOnce() -> io::Result<()>>(
        &self,
        path: &Path,
        original: F,
        tracked: impl FnOnce(Tracked<'_>, F) -> io::Result<()>,
    ) -> io::Result<()> {
        // Other files must not take the lock: `on_retire` writes one while the lock is held.
        if let Some(copies) = &self.0
            && let Ok(name) = path.strip_prefix(&copies.source)
            && files::is_essential(name)
        {
            let targets = copies.targets.read();
            let has_manifest = copies.manifest.lock().is_some();
            return match has_manifest {
                true => tracked(Tracked { copies, targets: &targets, name }, original),
                false => original(),
            };
        }
        original()
    }
}

fn unchanged() -> io::Result<()> {
    Ok(())
}

impl Copies {
    fn edit<T>(&self, edit: impl FnOnce(&mut Manifest) -> T) -> Option<T> {
        self.manifest.lock().as_mut().map(edit)
    }

    /// Writes the manifest to the data directory and to the copies, at the next position.
    fn save(&self, targets: &[Arc<Target>]) {
        let _saving = self.saving.lock();
        let advance = |manifest: &mut Manifest| {
            manifest.position += 1;
            manifest.clone()
        };
        let Some(manifest) = self.edit(advance).map(Arc::new) else {
            return;
        };

        let name = Path::new(manifest::FILE);
        let written =
            apply(targets, name, Change::Manifest(manifest.clone()), || manifest.write(&self.source));
        if let Err(error) = written {
            // Deletes and votes must work on a full disk. An outdated manifest would make them look like damage.
            let removed = durable::remove_if_present(&Mirror::NONE, &self.source.join(name));
            tracing::warn!(%error, is_removed = removed.is_ok(), "cannot update the manifest of the data directory");
        }
        self.saved.store(manifest.position, Ordering::SeqCst);
    }
}

impl Tracked<'_> {
    fn sum(&self) -> Sum {
        let listed = self.copies.edit(|manifest| manifest.files.get(self.name).and_then(Listed::sum));
        listed.flatten().unwrap_or_default()
    }

    /// The sum of the file's first `length` bytes. It reads none that the manifest covers, unless those were rewritten.
    fn sum_until(&self, path: &Path, length: u64) -> io::Result<Sum> {
        let known = Some(self.sum()).filter(|sum| sum.length <= length);
        known.unwrap_or_default().extended_from(path, length)
    }

    fn list(&self, sum: Sum) {
        self.copies.edit(|manifest| manifest.files.insert(self.name.to_owned(), Listed::File(sum)));
    }

    /// The manifest changes between the two steps. After a crash, either the file or its temporary file matches it.
    fn replace(&self, from: &Path, rename: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let temporary = self.name.with_added_extension("tmp");
        send_tail(self.targets, from, &temporary, 0)?;

        // A new file of records has only padding.
        let length = if Growth::of(self.name) == Growth::Records { 0 } else { fs::metadata(from)?.len() };
        self.list(Sum::default().extended_from(from, length)?);
        self.copies.save(self.targets);

        apply(self.targets, self.name, Change::RenameFrom(temporary), rename)
    }
}

impl Paused<'_> {
    /// Replaces the manifest, after the caller has made the data directory match it. `target` is a new copy that matches
    /// it too, and is kept current until it is retired.
    pub fn resume(mut self, mut manifest: Manifest, target: Option<&Arc<Target>>) {
        self.targets.retain(|target| target.is_current());
        self.targets.extend(target.cloned());

        manifest.position = manifest.position.max(self.copies.saved.load(Ordering::SeqCst));
        *self.copies.manifest.lock() = Some(manifest);
        self.copies.save(&self.targets);
    }
}
