//! Takes back a restore that was refused before it copied anything.
//!
//! Only an open block store can validate disks and tell its usable space, and opening one writes files.

use crate::directory::{Directory, write_private};
use crate::disks::{pool_directories, pool_directory};
use crate::settings;
use std::path::{Path, PathBuf};
use std::{fs, io};
use stead_module::Failure;

/// The state before a restore began.
pub(super) struct Undo {
    /// The entries of the data directory. `None` if it did not exist.
    entries: Option<Vec<PathBuf>>,
    /// The operator's settings, to which a restore adds those of the backup.
    settings: String,
    /// The pool directories that existed on the disks.
    pool_directories: Vec<PathBuf>,
}

impl Undo {
    /// Returns `None` for a restore that resumes, because its earlier progress must stay.
    pub fn record<'a>(
        data: &Path,
        settings: &str,
        disks: impl Iterator<Item = &'a PathBuf>,
    ) -> Result<Option<Self>, Failure> {
        if Directory::is_restoring(data) {
            return Ok(None);
        }

        let entries = data.is_dir().then(|| list(data)).transpose();
        let entries = entries.map_err(|error| Failure::io(data.display(), &error))?;
        // The register has canonical paths. A disk that does not exist has no pool directory either.
        let disks = disks.filter_map(|disk| disk.canonicalize().ok());
        let pool_directories = disks.map(|disk| pool_directory(&disk)).filter(|path| path.exists()).collect();
        Ok(Some(Self { entries, settings: settings.to_owned(), pool_directories }))
    }

    /// Call it after the block store has been closed. The caller reports the refusal, so errors are only logged.
    pub fn apply(self, directory: Directory) {
        let data = directory.path().to_owned();
        // The register names only the disks that this restore has taken.
        let mut added = pool_directories(&data).unwrap_or_else(|failure| {
            tracing::warn!(error = failure.message, "cannot find the disks of the refused restore");
            Vec::new()
        });
        added.retain(|path| !self.pool_directories.contains(path));

        let result = added.iter().try_for_each(|path| remove(path)).and_then(|()| self.reset(directory));
        if let Err(error) = result {
            tracing::warn!(data = %data.display(), %error, "cannot remove the files of the refused restore");
        }
    }

    fn reset(&self, directory: Directory) -> io::Result<()> {
        let data = directory.path().to_owned();
        let kept = self.entries.as_deref().unwrap_or_default();
        let settings_file = data.join(settings::FILE);
        if kept.contains(&settings_file) {
            write_private(directory.mirror(), &settings_file, self.settings.as_bytes())?;
        }

        // The marker goes last, so that no node starts on what an interruption leaves.
        let mut added = list(&data)?;
        added.retain(|path| !kept.contains(path));
        added.sort_by_key(|path| path.ends_with(Directory::RESTORE_MARKER));
        added.iter().try_for_each(|path| remove(path))?;

        match self.entries {
            Some(_) => Ok(()),
            None => fs::remove_dir(&data),
        }
    }
}

fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata()?.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    }
}
