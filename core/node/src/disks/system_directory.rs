//! Added directories that are on the system disk. All methods block.
//!
//! Such a directory may be a mount point whose disk is not mounted yet, and that mount would hide its files. It
//! therefore stores nothing, and only lifts the limit on the blocks in the data directory. It stays a member of the
//! pool until repair has moved its blocks, if it has any. From then on, it is only a path in the register.

use super::Disks;
use super::member::Member;
use super::register::{BLOCKS, COPIES, ROOT};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};
use stead_block::Pool;
use stead_module::{Failure, codes};
use stead_runtime::device;

impl Disks {
    /// Another partition of the system disk does not count, because the data directory cannot use its space.
    pub(super) fn is_on_system_disk(&self, member: &Member) -> io::Result<bool> {
        if member.run(device::physical)?.is_disjoint(&self.system_devices()) {
            return Ok(false);
        }

        let file_system = member.run(|path| Ok(path.metadata()?.dev()))?;
        for path in [self.data.as_path(), &self.data.join("blocks")] {
            if path.metadata()?.dev() == file_system {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Refuses a directory on the root file system if the data directory is on another one. It would store blocks, and
    /// is probably a bare mount point.
    pub(super) fn refuse_root(&self, path: &Path) -> Result<(), Failure> {
        let member = Member::new("", path);
        let is_bare =
            is_on_root(&member).and_then(|is_on_root| Ok(is_on_root && !self.is_on_system_disk(&member)?));
        if !is_bare.map_err(|error| Failure::io(path.display(), &error))? {
            return Ok(());
        }

        let message =
            format!("{} is on the root file system, so a later mount would hide its data", path.display());
        Err(Failure::new(codes::INVALID, message).next(
            "mount its disk first; to store blocks on the root file system, run `stead disk add --force`",
        ))
    }

    /// Turns the members that a complete repair pass has left empty into paths, and returns whether there was one.
    /// The caller holds `repairing`.
    pub(super) fn release_vacated(&self, pool: &Pool) -> io::Result<bool> {
        let mut has_released = false;
        for member in self.members() {
            if !member.disk().is_some_and(|disk| disk.is_vacating() && disk.is_in_use() && disk.is_empty()) {
                continue;
            }

            let is_running = self.upkeep.lock();
            if !*is_running {
                break;
            }
            self.commit(|register| {
                register.disks.retain(|entry| entry.id != member.id);
                register.system_directories.push(member.path.clone());
            })?;
            self.forget(pool, &member);
            self.configure(pool);
            drop(is_running);
            has_released = true;

            let path = member.path.display();
            tracing::info!(%path, "the directory is on the system disk, so its blocks stay in the data directory");
            if let Err(error) = delete_files(&member) {
                tracing::warn!(%path, %error, "cannot delete the empty packs");
            }
        }
        Ok(has_released)
    }
}

pub(super) fn is_on_root(member: &Member) -> io::Result<bool> {
    member.run(|path| Ok(path.metadata()?.dev() == fs::metadata("/")?.dev()))
}

fn delete_files(member: &Member) -> io::Result<()> {
    // A disk may have been mounted there meanwhile.
    if member.inspect()?.is_none() {
        return Ok(());
    }

    member.run(|disk| {
        let root = disk.join(ROOT);
        // A copy of the log remains from before the data directory moved to this disk. Nothing has replaced it.
        let has_copy = root.join(COPIES).read_dir()?.next().is_some();
        fs::remove_dir_all(if has_copy { root.join(BLOCKS) } else { root })
    })
}
