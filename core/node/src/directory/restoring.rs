//! Marks a data directory as unusable while a backup is restored into it.

use super::{Directory, FOREIGN_ALLOWED, NODE_KEY, check_empty, is_stead, unusable, write_private};
use std::path::Path;
use std::{fs, io};
use stead_module::Failure;
use stead_module::codes;
use stead_runtime::Mirror;

impl Directory {
    /// The file that marks an unfinished restore.
    pub(crate) const RESTORE_MARKER: &str = "restore.incomplete";

    /// Fails unless `path` is missing or empty, or holds only an unfinished restore or join.
    pub fn check_restorable(path: &Path) -> Result<(), Failure> {
        if Self::is_restoring(path) || !path.exists() || awaits_join(path) {
            return Ok(());
        }
        check_empty(path).map_err(|mut failure| {
            if is_stead(path).unwrap_or(false) {
                failure.message = format!("{} already holds a node", path.display());
            }
            failure.next("restore into a new or empty directory with --data DIR")
        })
    }

    /// Whether `path` holds an unfinished restore.
    pub fn is_restoring(path: &Path) -> bool {
        path.join(Self::RESTORE_MARKER).exists()
    }

    /// Opens an empty directory, or one with an unfinished restore. Blocks of an earlier attempt are kept.
    pub fn begin_restore(path: &Path) -> Result<Self, Failure> {
        let marker = path.join(Self::RESTORE_MARKER);
        Self::check_restorable(path)?;
        let directory = Self::prepare(path)?;
        // Another process may have used the directory before it was locked.
        Self::check_restorable(path)?;
        write_private(&Mirror::NONE, &marker, b"").map_err(|error| unusable(path, &error))?;
        for name in ["log", "state"] {
            match fs::remove_dir_all(path.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(unusable(path, &error)),
                _ => {}
            }
        }
        Ok(directory)
    }

    /// Allows a node to start on the directory.
    pub fn finish_restore(self) -> Result<(), Failure> {
        fs::remove_file(self.path.join(Self::RESTORE_MARKER))
            .and_then(|()| fs::File::open(&self.path)?.sync_all())
            .map_err(|error| unusable(&self.path, &error))
    }
}

/// Whether `path` holds no more than a node writes before its join is approved. A service with `--join` leaves that
/// when it starts after the loss of its data directory.
fn awaits_join(path: &Path) -> bool {
    let is_expected = |entry: io::Result<fs::DirEntry>| {
        let mut names = FOREIGN_ALLOWED.iter().chain(&[NODE_KEY, "name"]);
        entry.is_ok_and(|entry| names.any(|name| entry.file_name() == *name))
    };
    fs::read_dir(path).is_ok_and(|mut entries| entries.all(is_expected))
}

pub(super) fn check_finished(path: &Path) -> Result<(), Failure> {
    if Directory::is_restoring(path) {
        let message = format!("the restore into {} has not finished", path.display());
        return Err(Failure::new(codes::RESTORE_UNFINISHED, message));
    }
    Ok(())
}
