//! Compares the directories of `storage.blocks` with the data directory's records. Nothing here writes.

use super::directory::Found;
use super::record::Record;
use super::slot_of;
use crate::directory::binding;
use crate::disks::member::STALL_LIMIT;
use crate::disks::register::{BLOCKS, ROOT, Register};
use std::path::{Path, PathBuf};
use stead_block::{Layout, Pool};
use stead_module::{Failure, codes};
use stead_runtime::owner::Owner;

/// The directories of `storage.blocks`, as they are before the block store opens.
pub(crate) struct Migration {
    pub(super) data: PathBuf,
    pub(super) named: Vec<PathBuf>,
    pub(super) record: Record,
    /// Empty if the node has no pool.
    pub(super) register: Register,
    /// The named directories, and other disks of the pool that are still to be migrated.
    pub(super) found: Vec<Found>,
}

fn refuse(found: &Found, reason: &str) -> Failure {
    let message = format!("storage.blocks: cannot store blocks in {}: {reason}", found.named.display());
    Failure::new(codes::SETTINGS, message)
        .next("list each directory once; it must be new or belong to this node")
}

impl Migration {
    /// Fails if a directory has the marker of another node, or is there twice.
    pub fn new(data: &Path, named: &[PathBuf]) -> Result<Self, Failure> {
        let record = Record::read(data)?;
        let register = Register::read(data)?.unwrap_or_default();
        let mut all: Vec<Found> = Vec::new();

        for found in named.iter().map(|path| Found::inspect(path)) {
            let slot = |found: &Found| found.marker.as_ref().map(|marker| marker.slot);
            let is_same = |other: &Found| {
                other.path == found.path || slot(other).is_some() && slot(other) == slot(&found)
            };
            if found.marker.as_ref().is_some_and(|marker| marker.store != record.store) {
                return Err(refuse(&found, "it belongs to another node"));
            }
            if all.iter().any(is_same) {
                return Err(refuse(&found, "it is listed twice, or is a copy of another block directory"));
            }
            all.push(found);
        }

        for entry in register.disks.iter().filter(|entry| slot_of(entry).is_some()) {
            let is_found = |found: &Found| {
                found.path == entry.path || found.entry(&register).is_some_and(|own| own.id == entry.id)
            };
            if !all.iter().any(is_found) {
                let is_old =
                    |found: &Found| found.marker.as_ref().is_some_and(|marker| marker.store == record.store);
                all.extend(Some(Found::inspect(&entry.path)).filter(is_old));
            }
        }
        Ok(Self { data: data.to_owned(), named: named.to_vec(), record, register, found: all })
    }

    /// Fails if a directory belongs to another node, or to another copy of this data directory.
    pub(super) fn check(&self) -> Result<(), Failure> {
        binding::check_directories(&self.data, &self.marked())?;

        for found in &self.found {
            // The pool reports a member in whose place another disk is mounted.
            if self.record.has_joined(&found.named)
                && !self.register.pool.is_empty()
                && found.marker.is_none()
            {
                continue;
            }
            if found.has_packs && found.marker.is_none() && !self.record.knows(&found.named) {
                return Err(refuse(found, "it contains packs that do not belong to this node"));
            }

            let Some(label) = found.label.as_ref().filter(|label| label.register.pool != self.register.pool)
            else {
                continue;
            };
            if label.register.pool != self.record.store {
                return Err(refuse(found, "it belongs to another node"));
            }
            let message = format!(
                "cannot use {}: {} is an older copy of its data directory",
                found.path.display(),
                self.data.display()
            );
            return Err(Failure::new(codes::DISK_OWNER, message)
                .next("start the original; if it is lost, run `stead disk claim`"));
        }
        Ok(())
    }

    /// The mounted directories that are still to be migrated.
    pub(super) fn marked(&self) -> Vec<PathBuf> {
        self.found.iter().filter(|found| found.marker.is_some()).map(|found| found.path.clone()).collect()
    }

    /// The directories that an earlier release used, with their slots. It includes those that are not mounted.
    pub(super) fn old_directories(&self) -> Vec<(u8, Found)> {
        let mut old = Vec::new();
        for found in &self.found {
            old.extend(found.marker.as_ref().map(|marker| (marker.slot, found.clone())));
        }

        let mut absent = self.record.directories.clone();
        absent.retain(|known| {
            self.named.contains(&known.path) && old.iter().all(|(slot, _)| *slot != known.slot)
        });
        let is_bare = |found: &&Found| {
            found.marker.is_none() && found.label.is_none() && self.record.knows(&found.named)
        };
        for found in self.found.iter().filter(is_bare) {
            // The last disk at a path has replaced the earlier ones. If it is mounted elsewhere, two disks were swapped.
            let own = absent.iter().rposition(|known| known.path == found.named);
            let displaced =
                || absent.iter().rposition(|known| old.iter().any(|(_, other)| other.named == known.path));
            if let Some(position) = own.or_else(displaced) {
                old.push((absent.remove(position).slot, found.clone()));
            }
        }
        old
    }

    /// Gives the disks in the register the paths that the setting has for them. Returns whether any changed.
    pub(super) fn follow_moves(&mut self) -> Result<bool, Failure> {
        let revision = |found: &Found| found.label.as_ref().map(|label| label.register.revision);
        let mut has_moved = false;

        for found in &self.found {
            let Some(entry) = found.entry(&self.register).filter(|entry| entry.path != found.path).cloned()
            else {
                continue;
            };
            let previous = Found::inspect(&entry.path);
            if previous.entry(&self.register).is_some_and(|other| other.id == entry.id) {
                if self.found.iter().any(|other| other.path == previous.path) {
                    return Err(refuse(found, "it is a copy of another block directory"));
                }
                if revision(&previous) > revision(found) {
                    let message = format!(
                        "{} is an older copy of the disk at {}",
                        found.path.display(),
                        entry.path.display()
                    );
                    return Err(Failure::new(codes::DISK_OWNER, message)
                        .next("list the current disk in storage.blocks"));
                }
            }

            self.register.move_disk(&entry.id, &found.path);
            has_moved = true;
        }
        Ok(has_moved)
    }

    /// Lets a read-only pool read the directories that are still to be migrated. Call it after `Disks::open`.
    pub fn open_in_place(&self, pool: &Pool) -> Result<(), Failure> {
        let old = self.old_directories();
        if old.is_empty() {
            return Ok(());
        }

        let alone = || Layout { disks: vec![pool.system().clone()], domains: vec![0], ..Layout::default() };
        let mut layout = pool.layout().map_or_else(alone, |layout| Layout::clone(&layout));
        for (slot, found) in old {
            layout.missing.retain(|path| *path != found.path);
            if found.marker.is_none() {
                layout.missing.push(found.path);
                continue;
            }

            // An interrupted migration has moved some packs. The pool has opened those if the disk has a label.
            let moved = Some(found.path.join(ROOT).join(BLOCKS))
                .filter(|moved| found.label.is_none() && moved.is_dir());
            for packs in moved.iter().chain([&found.path]) {
                let disk = pool.open_disk(&slot.to_string(), &found.path, packs, Owner::new(STALL_LIMIT));
                let failed =
                    |error| Failure::new(codes::START, format!("cannot open {}: {error}", packs.display()));
                layout.domains.push(layout.disks.len());
                layout.disks.push(disk.map_err(failed)?);
            }
        }

        pool.configure(layout);
        Ok(())
    }
}
