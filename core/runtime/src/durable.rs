//! Atomic, durable replacement of files. After a crash, a file has either its old or its new content.
//!
//! The functions that change a file report the change to a [`Mirror`]. Pass the node's own for every path in its data
//! directory, and [`Mirror::NONE`] elsewhere.

use crate::Mirror;
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The mode of a file that only its owner can read.
pub const PRIVATE: u32 = 0o600;
/// The mode that [`File::create`] uses.
pub const DEFAULT: u32 = 0o666;

static WRITING: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
static WRITTEN: Condvar = Condvar::new();

/// Excludes other writers of one path. A stalled disk must not delay the files on other disks.
struct PathLock<'a>(&'a Path);

impl<'a> PathLock<'a> {
    fn acquire(path: &'a Path) -> Self {
        let mut writing = WRITING.lock();
        while !writing.insert(path.to_owned()) {
            WRITTEN.wait(&mut writing);
        }
        Self(path)
    }
}

impl Drop for PathLock<'_> {
    fn drop(&mut self) {
        WRITING.lock().remove(self.0);
        WRITTEN.notify_all();
    }
}

/// Replaces a file with `bytes`. See [`replace_with`].
pub fn replace(mirror: &Mirror, path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    replace_with(mirror, path, mode, |file| file.write_all(bytes))
}

/// Replaces a file with what `write` produces. The umask applies to `mode`.
///
/// The temporary file is `PATH.tmp`, so crashes leave at most one. Threads that write one path take turns. Separate
/// processes must instead use temporary files of their own, and [`rename`].
pub fn replace_with(
    mirror: &Mirror,
    path: &Path,
    mode: u32,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let _lock = PathLock::acquire(path);
    let temporary = path.with_added_extension("tmp");
    // A leftover could have another mode, or be a link.
    remove_if_present(mirror, &temporary)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
    let result = write(&mut file).and_then(|()| rename(mirror, &file, &temporary, path));
    if result.is_err()
        && let Err(error) = remove_if_present(mirror, &temporary)
    {
        tracing::warn!(file = %temporary.display(), %error, "cannot remove a temporary file");
    }
    result
}

/// Syncs `file`, which is at `from`, and renames it durably.
pub fn rename(mirror: &Mirror, file: &File, from: &Path, to: &Path) -> io::Result<()> {
    file.sync_all()?;
    mirror.replace(from, to, || fs::rename(from, to).and_then(|()| sync_parent(to)))
}

/// Creates a directory and its missing parents, and makes the last `levels` names of its path durable.
///
/// It syncs names that already exist too, because their creator may have been killed before its sync.
pub fn create_dir_all(path: &Path, mode: u32, levels: usize) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(mode).create(path)?;
    sync_dir(path)?;
    path.ancestors().take(levels).try_for_each(sync_parent)
}

/// Makes the creation, renaming or removal of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync_dir(parent.unwrap_or(Path::new(".")))
}

/// Makes the names in a directory durable.
pub fn sync_dir(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Removes a file. Its absence is not an error.
pub fn remove_if_present(mirror: &Mirror, path: &Path) -> io::Result<()> {
    mirror.remove(path, || match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt, symlink};

    #[test]
    fn a_failed_write_keeps_the_old_content_and_leaves_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.json");
        replace(&Mirror::NONE, &path, DEFAULT, b"old").unwrap();
        let result = replace_with(&Mirror::NONE, &path, DEFAULT, |file| {
            file.write_all(b"ne")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_leftover_does_not_expose_a_secret() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        let public = directory.path().join("public");
        fs::write(&public, "").unwrap();
        symlink(&public, directory.path().join("key.tmp")).unwrap();
        replace(&Mirror::NONE, &path, PRIVATE, b"secret").unwrap();
        assert_eq!(fs::read(&public).unwrap(), b"");
        assert_eq!(fs::read(&path).unwrap(), b"secret");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, PRIVATE);
    }

    #[test]
    fn concurrent_writers_never_expose_a_partial_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        let write = || {
            for _ in 0..10 {
                replace(&Mirror::NONE, &path, DEFAULT, b"whole").unwrap();
                assert_eq!(fs::read(&path).unwrap(), b"whole");
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(write);
            write();
        });
    }

    #[test]
    fn a_bare_name_is_in_the_working_directory() {
        assert!(sync_parent(Path::new("kit.txt")).is_ok());
    }
}
