//! Pool queries for backups and restores. All functions block.

use super::Disks;
use super::member::Member;
use super::register::{ROOT, Register};
use super::system_directory::is_on_root;
use std::path::{Path, PathBuf};
use stead_module::{Failure, codes};

impl Disks {
    /// Refuses directories on the system disk or the root file system, which are probably bare mount points.
    pub fn require_mounted(&self, paths: &[PathBuf]) -> Result<(), Failure> {
        // Adding the disks reports a path that cannot be examined.
        for path in paths.iter().filter(|path| path.is_dir()) {
            let member = Member::new("", path);
            let place = if self.is_on_system_disk(&member).unwrap_or(false) {
                "the system disk"
            } else if is_on_root(&member).unwrap_or(false) {
                "the root file system"
            } else {
                continue;
            };

            let message = format!("{} is on {place}, so its own disk is not mounted", path.display());
            return Err(Failure::new(codes::INVALID, message).next("mount the disk, or omit that --disk"));
        }
        Ok(())
    }
}

/// The parity of the node's pool. `None` if it has no pool disks.
pub(crate) fn recorded_parity(data: &Path) -> Result<Option<u8>, Failure> {
    let register = Register::read(data)?.filter(|register| !register.disks.is_empty());
    Ok(register.map(|register| register.parity))
}

/// The directories that hold the node's files on its pool disks, whether those are mounted or not.
pub fn pool_directories(data: &Path) -> Result<Vec<PathBuf>, Failure> {
    let disks = Register::read(data)?.map(|register| register.disks).unwrap_or_default();
    Ok(disks.iter().map(|entry| pool_directory(&entry.path)).collect())
}

/// The directory that holds a node's files on a pool disk.
pub(crate) fn pool_directory(disk: &Path) -> PathBuf {
    disk.join(ROOT)
}
