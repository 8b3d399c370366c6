//! A backup directory: its format marker, lock, block store and manifests.

use crate::{BackupError, Catalog, Repository, Result};
use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use stead_block::{BlockStore, LocalOptions};
use stead_runtime::{Space, total_bytes};

const MARKER: &str = "stead-backup";
const FORMAT: &str = "1";
/// The same layout, with module data. A release without modules would restore that data and then collect it.
const MODULE_FORMAT: &str = "2";
const SNAPSHOTS: &str = "snapshots";
/// Left by a failed verification. The next backup rereads every block instead of trusting the index.
const RECHECK: &str = "recheck";
/// Free space kept for the index, the manifest and pruning.
const MIN_RESERVE_BYTES: u64 = 12 << 20;
const MAX_RESERVE_BYTES: u64 = 64 << 20;

/// Readers share the directory; a writer excludes all other processes.
struct Directory {
    path: PathBuf,
    /// The locked format file.
    marker: File,
}

impl Repository {
    /// Whether a directory holds a backup.
    pub fn exists(path: &Path) -> Result<bool> {
        path.join(MARKER).try_exists().map_err(BackupError::io(path))
    }

    /// Opens a backup for writing. A missing or empty directory becomes a new backup.
    pub fn open_or_init(path: &Path) -> Result<Self> {
        let io = BackupError::io(path);
        fs::create_dir_all(path).map_err(&io)?;
        if !Self::exists(path)? {
            for entry in fs::read_dir(path).map_err(&io)? {
                let name = entry.map_err(&io)?.file_name();
                if name != "lost+found" && !name.to_string_lossy().starts_with('.') {
                    return Err(refused(
                        path,
                        &format!("is not a Stead backup and is not empty: it holds {name:?}"),
                    ));
                }
            }
            if let Err(error) = fs::set_permissions(path, Permissions::from_mode(0o700)) {
                tracing::warn!(%error, "cannot restrict access to the backup, which holds the cluster's keys");
            }
            write_new(path, MARKER, format!("{FORMAT}\n").as_bytes()).map_err(&io)?;
            if let Ok(parent) = File::open(path.join("..")) {
                parent.sync_all().map_err(&io)?;
            }
        }
        Self::open(path)
    }

    /// Opens an existing backup for writing.
    pub fn open(path: &Path) -> Result<Self> {
        Self::open_as(path, false)
    }

    /// Opens an existing backup, which may be on a read-only file system.
    pub fn open_read_only(path: &Path) -> Result<Self> {
        Self::open_as(path, true)
    }

    fn open_as(path: &Path, read_only: bool) -> Result<Self> {
        let io = BackupError::io(path);
        let marker = path.join(MARKER);
        match fs::read(&marker) {
            Ok(format) if [FORMAT, MODULE_FORMAT].map(str::as_bytes).contains(&format.trim_ascii()) => {}
            Ok(_) => {
                return Err(refused(
                    &marker,
                    "names a newer backup format, or is damaged and should contain `1` or `2`",
                ));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(refused(
                    path,
                    "is not a Stead backup: it has no `stead-backup` file. An encrypted backup needs --kit",
                ));
            }
            Err(error) => return Err(io(error)),
        }
        // NFS grants an exclusive lock only on a file that is open for writing.
        let lock = File::options().read(true).write(!read_only).open(marker).map_err(&io)?;
        let locked = if read_only { lock.try_lock_shared() } else { lock.try_lock() };
        locked.map_err(|error| match error {
            TryLockError::WouldBlock => refused(path, "is in use by another `stead backup` command"),
            TryLockError::Error(error) => io(error),
        })?;
        if !read_only {
            // Opening the store syncs the parent directory.
            fs::create_dir_all(path.join(SNAPSHOTS)).map_err(&io)?;
        }
        let options = LocalOptions { read_only, ..LocalOptions::default() };
        let space = Space::new(
            path,
            (total_bytes(path).map_err(&io)? / 10).clamp(MIN_RESERVE_BYTES, MAX_RESERVE_BYTES),
        );
        let store = BlockStore::open(&path.join("packs"), &path.join("index"), options, space)?;
        let catalog = Directory { path: path.to_owned(), marker: lock };
        Ok(Self::new(path.display().to_string(), store, Box::new(catalog)))
    }
}

impl Catalog for Directory {
    fn numbers(&self) -> Result<Vec<u64>> {
        let directory = self.path.join(SNAPSHOTS);
        let io = BackupError::io(&directory);
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&directory).map_err(&io)? {
            let name = entry.map_err(&io)?.file_name();
            numbers.extend(name.to_string_lossy().parse::<u32>().map(u64::from));
        }
        Ok(numbers)
    }

    fn read(&self, number: u64) -> Result<Option<Vec<u8>>> {
        let path = self.path.join(SNAPSHOTS).join(file_name(number));
        match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map(Some).map_err(BackupError::io(&path)),
        }
    }

    fn write(&self, number: u64, manifest: &[u8]) -> Result<()> {
        let directory = self.path.join(SNAPSHOTS);
        write_new(&directory, &file_name(number), manifest).map_err(BackupError::io(&directory))
    }

    fn remove(&self, number: u64) -> Result<()> {
        let directory = self.path.join(SNAPSHOTS);
        fs::remove_file(directory.join(file_name(number)))
            .and_then(|()| File::open(&directory)?.sync_all())
            .map_err(BackupError::io(&directory))
    }

    fn needs_recheck(&self) -> bool {
        // A needless recheck only costs time.
        self.path.join(RECHECK).try_exists().unwrap_or(true)
    }

    fn set_recheck(&self, needed: bool) {
        let path = self.path.join(RECHECK);
        let changed = if needed { fs::write(&path, "") } else { fs::remove_file(&path) };
        if let Err(error) = changed {
            tracing::warn!(path = %path.display(), %error, "cannot update the file that makes the next backup repair damage");
        }
    }

    /// Writes in place, because the file holds the lock.
    fn require_module_support(&self) -> Result<()> {
        let written = self.marker.write_all_at(format!("{MODULE_FORMAT}\n").as_bytes(), 0);
        written.and_then(|()| self.marker.sync_data()).map_err(BackupError::io(&self.path))
    }
}

fn refused(path: &Path, reason: &str) -> BackupError {
    BackupError::Refused(format!("{} {reason}", path.display()))
}

fn file_name(number: u64) -> String {
    format!("{number:08}")
}

/// Writes a private file atomically and durably.
fn write_new(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut file = tempfile::NamedTempFile::new_in(directory)?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist_noclobber(directory.join(name))?;
    File::open(directory)?.sync_all()
}
