//! Adds the directories of `storage.blocks` to the pool at the start.
//!
//! A directory that an earlier release used is migrated in these steps. The next start repeats an interrupted one.
//!
//! 1. The register lists it, also if its disk is not mounted.
//! 2. It gets its own part of the block index.
//! 3. Once it is mounted, its packs are renamed, it gets a label, and it loses its marker.

mod claim;
mod directory;
mod record;
mod survey;

pub use claim::claim;

use super::Disks;
use super::register::{Entry, Register};
use super::request::random_id;
use crate::directory::binding;
use directory::Found;
use record::Record;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::PackStore;
use stead_module::{Failure, codes};
use stead_runtime::durable::sync_parent;
pub(crate) use survey::Migration;

/// Fails unless the data directory may use the directories in `named`. Writes nothing.
pub(crate) fn check(data: &Path, named: &[PathBuf]) -> Result<(), Failure> {
    Migration::new(data, named)?.check()
}

/// The id of a migrated disk ends in its slot, so that its marker identifies it when it is mounted later.
fn id_for(slot: u8) -> String {
    format!("{}-{slot}", random_id())
}

fn slot_of(entry: &Entry) -> Option<u8> {
    entry.id.split_once('-')?.1.parse().ok()
}

/// Migrates a directory that is added to a running node, if it still has this node's marker.
pub(super) fn convert_returned(disks: &Disks, path: &Path) -> Result<(), Failure> {
    let found = Found::inspect(path);
    let Some(marker) = &found.marker else {
        return Ok(());
    };
    if marker.store != Record::read(&disks.data)?.store {
        return Ok(());
    }

    let register = disks.register.lock().clone();
    if register.pool.is_empty() {
        let message = format!("{} has blocks that this node stored through storage.blocks", path.display());
        return Err(
            Failure::new(codes::INVALID, message).next("list it in storage.blocks and restart the node")
        );
    }
    binding::check_directories(&disks.data, std::slice::from_ref(&found.path))?;

    let id = found.entry(&register).map_or_else(|| id_for(marker.slot), |entry| entry.id.clone());
    found.convert(id, &register)
}

impl Migration {
    /// Migrates the directories of earlier releases. Call it before the block store opens.
    pub fn migrate(&mut self, disks: &Disks) -> Result<(), Failure> {
        self.check()?;

        if self.record.named.is_none() && !self.record.store.is_empty() {
            // Earlier releases ignored the setting once they had a pool, so the operator may have removed these disks.
            let is_settled = |found: &&Found| {
                !self.register.pool.is_empty() && found.marker.is_none() && !self.record.knows(&found.named)
            };
            let settled = self.found.iter().filter(is_settled).map(|found| found.named.clone()).collect();
            self.record.named = Some(settled);
            self.record.write(&self.data, &disks.mirror)?;
        }

        let failed = |error| Failure::io("cannot migrate storage.blocks", &error);
        let has_moved = self.follow_moves()?;
        let has_grown = self.enroll().map_err(failed)?;
        if has_moved || has_grown {
            self.register.revision += 1;
            self.register.write(&disks.data).map_err(failed)?;
        }
        if self.register.pool.is_empty() {
            return Ok(());
        }
        crate::directory::require_pool_support(&disks.data, &disks.mirror).map_err(failed)?;

        if !self.record.directories.is_empty() {
            split_index(&self.data, &self.register);
        }
        for found in self.found.iter().filter(|found| found.marker.is_some()) {
            let Some(entry) = found.entry(&self.register) else { continue };
            // A full or read-only disk gets no label, so it is offline until a later start migrates it.
            if let Err(failure) = found.convert(entry.id.clone(), &self.register) {
                if ![codes::DISK_FULL, codes::READ_ONLY].into_iter().any(|code| failure.is(code)) {
                    return Err(failure);
                }
                tracing::error!(error = failure.message, "starting without a disk of storage.blocks");
            }
        }
        Ok(())
    }

    /// Lists the directories of earlier releases in the register. Returns whether it added any.
    fn enroll(&mut self) -> io::Result<bool> {
        let before = self.register.disks.len();
        for (slot, found) in self.old_directories() {
            let is_listed = |entry: &Entry| slot_of(entry) == Some(slot) || entry.path == found.path;
            if !self.record.has_joined(&found.named) && !self.register.disks.iter().any(is_listed) {
                let id = found.label.map_or_else(|| id_for(slot), |label| label.id);
                let entry = Entry { id, path: found.path, ..Entry::default() };
                self.register.disks.push(entry);
            }
        }

        let has_grown = self.register.disks.len() > before;
        if has_grown && self.register.pool.is_empty() {
            // A copy of the data directory from before the migration recognizes the disks by this name.
            self.register.pool = self.record.store.clone();
            self.register.inode = self.data.metadata()?.ino();
            self.register.data = Some(std::path::absolute(&self.data)?);
            self.register.position = Some(0);
        }
        Ok(has_grown)
    }

    /// Adds the directories that the setting names for the first time. Call it after [`Disks::open`].
    pub fn join(mut self, disks: &Arc<Disks>) -> Result<(), Failure> {
        self.found.retain(|found| self.named.contains(&found.named));
        let is_member = |found: &Found| {
            let register = disks.register.lock();
            let members = register.disks.iter().map(|entry| &entry.path);
            members.chain(&register.system_directories).any(|path| *path == found.path)
        };
        let is_new =
            |found: &&Found| found.is_readable && !self.record.has_joined(&found.named) && !is_member(found);
        let new: Vec<PathBuf> = self.found.iter().filter(is_new).map(|found| found.named.clone()).collect();

        for path in new.iter().filter(|path| !path.exists()) {
            let created = std::fs::create_dir(path).and_then(|()| sync_parent(path));
            created.map_err(|error| Failure::io(format_args!("cannot create {}", path.display()), &error))?;
        }
        if !new.is_empty() {
            let parity = disks.register.lock().parity;
            let mounted = new.iter().try_for_each(|path| disks.refuse_root(path)).map_err(|failure| {
                failure
                    .next("mount its disk; or delete it from the setting, and run `stead disk add --force`")
            });
            mounted.and_then(|()| disks.add_offline(&new, parity)).map_err(|failure| Failure {
                code: codes::SETTINGS.to_string(),
                message: format!("storage.blocks: {}", failure.message),
                ..failure
            })?;
        }

        let register = disks.register.lock().clone();
        let has_joined =
            |found: &&Found| found.is_readable || is_member(found) || self.record.has_joined(&found.named);
        let joined: Vec<PathBuf> =
            self.found.iter().filter(has_joined).map(|found| found.named.clone()).collect();
        let mut record = self.record.clone();
        record.directories.retain(|old| {
            !joined.contains(&old.path) && register.disks.iter().all(|entry| slot_of(entry) != Some(old.slot))
        });
        if record.store.is_empty() && !joined.is_empty() {
            record.store = register.pool;
        }
        record.named = (!record.store.is_empty()).then_some(joined);

        if record == self.record {
            return Ok(());
        }
        record.write(&self.data, &disks.mirror)
    }
}

fn split_index(data: &Path, register: &Register) {
    let state = data.join("state");
    for entry in &register.disks {
        let Some(slot) = slot_of(entry) else { continue };
        if let Err(error) = PackStore::split_index(&state, slot, &state.join("disks").join(&entry.id)) {
            tracing::warn!(path = %entry.path.display(), %error, "cannot split the block index; the disk will be scanned");
        }
    }
}
