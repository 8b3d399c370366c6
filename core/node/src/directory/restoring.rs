//! Marks a data directory as unusable while a backup is restored into it.

use super::{Directory, check_empty, is_stead, unusable, write_private};
use std::path::Path;
use std::{fs, io};
use stead_module::Failure;
use stead_module::codes;
use stead_runtime::Mirror;

const MARKER: &str = "restore.incomplete";

impl Directory {
    /// Opens an empty directory, or one with an unfinished restore. Blocks of an earlier attempt are kept.
    pub fn begin_restore(path: &Path) -> Result<Self, Failure> {
        let marker = path.join(MARKER);
        let check_unused = || {
            if marker.exists() || !path.exists() {
                return Ok(());
            }
            check_empty(path).map_err(|mut failure| {
                if is_stead(path).unwrap_or(false) {
                    failure.message = format!("{} already holds a node", path.display());
                }
                failure.next("restore into a new or empty directory with --data DIR")
            })
        };
        check_unused()?;
        let directory = Self::prepare(path)?;
        // Another process may have used the directory before it was locked.
        check_unused()?;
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
        fs::remove_file(self.path.join(MARKER))
            .and_then(|()| fs::File::open(&self.path)?.sync_all())
            .map_err(|error| unusable(&self.path, &error))
    }
}

pub(super) fn check_finished(path: &Path) -> Result<(), Failure> {
    if path.join(MARKER).exists() {
        let message = format!("the restore into {} has not finished", path.display());
        return Err(Failure::new(codes::RESTORE_UNFINISHED, message));
    }
    Ok(())
}
