//! Makes a directory match a listing, with hard links to files that other trees have.

use crate::manifest::{Listing, Lookup, Record, parent};
use crate::store::{create_public_dir, remove};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{Error, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Finds the inode that a record describes at its path in one of the `origins`.
pub fn locate(origins: &[&Path], path: &Path, record: &Record) -> Result<(PathBuf, Record)> {
    for file in origins.iter().map(|origin| origin.join(path)) {
        if let Some(found) = Record::read(&file)?.filter(|found| found.inode == record.inode) {
            return Ok((file, found));
        }
    }
    Err(Error::other(format!("another program changed {} during the sync", path.display())))
}

/// Turns `root`, which `from` describes, into `to`. Touches only the paths that differ.
pub fn materialize(root: &Path, from: &Listing, to: &Listing, origins: &[&Path]) -> Result<()> {
    create_public_dir(root)?;
    let paths = to.differences(from)?;
    // Removals come first, so that none of them can follow a new link.
    for path in &paths {
        if from.contains(path)? && !(from.is_dir(path)? && to.is_dir(path)?) {
            remove(&root.join(path))?;
        }
    }
    let mut directories = BTreeSet::new();
    for path in &paths {
        directories.insert(parent(path));
        match to.get(path)? {
            Some(record) if record.is_dir() => {
                fs::create_dir_all(root.join(path))?;
                directories.insert(path);
            }
            Some(record) => {
                let (file, found) = locate(origins, path, &record)?;
                fs::hard_link(&file, root.join(path))?;
                if found.mode != record.mode {
                    fs::set_permissions(file, Permissions::from_mode(record.mode))?;
                }
            }
            None => {}
        }
    }
    for path in directories {
        if let Some(record) = to.get(path)?.filter(|record| record.is_dir()) {
            let (directory, (tv_sec, tv_nsec)) = (root.join(path), record.modified);
            let time = Timespec { tv_sec, tv_nsec: tv_nsec as _ };
            let times = Timestamps { last_access: time, last_modification: time };
            fs::set_permissions(&directory, Permissions::from_mode(record.mode))?;
            utimensat(CWD, &directory, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        }
    }
    Ok(())
}
