//! What backups and restores need to know about the pool of a data directory. All functions block.

use super::Disks;
use super::member::Member;
use super::register::{ROOT, Register};
use std::path::{Path, PathBuf};
use stead_module::{Failure, codes};

impl Disks {
    /// Refuses directories on the system disk. They would store nothing, and are probably bare mount points.
    pub fn require_mounted(&self, paths: &[PathBuf]) -> Result<(), Failure> {
        // Adding the disks reports a path that cannot be examined.
        let is_bare = |path: &&PathBuf| self.is_on_system_disk(&Member::new("", path)).unwrap_or(false);
        let Some(path) = paths.iter().filter(|path| path.is_dir()).find(is_bare) else {
            return paths.iter().filter(|path| path.is_dir()).try_for_each(|path| self.refuse_root(path));
        };

        let message = format!("{} is on the system disk, so its own disk is not mounted", path.display());
        Err(Failure::new(codes::INVALID, message).next("mount the disk, or omit that --disk"))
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
