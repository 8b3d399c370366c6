//! `stead disk claim`, for the pool, for linked directories, and for directories that are still to be migrated.

use super::Migration;
use crate::config::Live;
use crate::directory::Directory;
use crate::directory::binding::{self, Binding};
use crate::disks::recover;
use crate::disks::register::{Entry, Register};
use std::path::{Path, PathBuf};
use stead_module::{Failure, Registry};
use stead_runtime::blocking;

/// Makes a stopped node the owner of its external directories, and returns them.
///
/// With `force`, it accepts a data directory that may be older than its pool.
pub async fn claim(data: &Path, registry: &Registry, force: bool) -> Result<Vec<PathBuf>, Failure> {
    let directory = Directory::open(data)?;
    let named = Live::load(data, registry, &[])?.initial().storage.blocks.clone();

    blocking(move || {
        let data = directory.path();
        let mut migration = Migration::new(data, &named)?;
        let mut binding = Binding::take_over(data, &migration.marked())?;

        let is_adopted = migration.adopt_register();
        let previous = migration.register.disks.clone();
        if migration.follow_moves()? || is_adopted {
            // The original loses nothing to a copy that has its own copies of all disks.
            let is_copied = |entry: &Entry| previous.iter().all(|old| old.path != entry.path);
            if migration.register.disks.iter().all(is_copied) {
                migration.register.data = None;
            }
            migration.register.write(data).map_err(|error| Failure::io(data.display(), &error))?;
        }
        let mut claimed = recover::claim(&directory, force)?;
        claimed.extend(binding.advance(directory.mirror(), false)?);

        binding::check(data)?;
        super::check(data, &named)?;
        Ok(claimed)
    })
    .await
}

impl Migration {
    /// Takes the register from the disks if the data directory has none: it is a copy from before the migration, or
    /// has only `log/` and `blocks/`. Returns whether it did.
    fn adopt_register(&mut self) -> bool {
        let registers = self.found.iter().filter_map(|found| Some(&found.label.as_ref()?.register));
        let own = registers.filter(|register| register.pool == self.record.store);
        let Some(latest) =
            own.max_by_key(|register| register.revision).filter(|_| self.register.pool.is_empty())
        else {
            return false;
        };

        // It counts as older than the disks, so the node does not start unless the claim succeeds.
        self.register = Register { generation: 0, revision: 0, ..latest.clone() };
        true
    }
}
