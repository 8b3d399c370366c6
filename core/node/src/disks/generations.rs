//! Writes the register to the data directory and to the labels of the disks. All methods block.

use super::Disks;
use super::member::{Member, STALL_LIMIT};
use super::register::{Entry, Label, Register};
use std::io;
use std::sync::Arc;

impl Disks {
    /// Renews the copies of the data directory. Call it after the log has opened, and before the first vote or write.
    pub fn start(self: &Arc<Self>) {
        if self.is_active() {
            let mut is_copying = self.upkeep.lock();
            *is_copying = true;
            // Dropping a surplus copy reads the whole log, so it waits until the node runs.
            self.make_copies();
            drop(is_copying);

            self.advance(true);
        }
    }

    /// Call it after the last write to the data directory.
    pub fn stop(&self) {
        let _repairing = self.repairing.try_lock_for(STALL_LIMIT);
        // Without the lock, a disk is being opened. The next start then treats this stop as a crash.
        let was_copying = self.upkeep.try_lock_for(STALL_LIMIT).is_some_and(|mut is_copying| {
            self.mirror.detach_all();
            std::mem::take(&mut *is_copying)
        });
        if was_copying {
            self.advance(false);
        }
        self.members.lock().clear();
    }

    fn advance(&self, running: bool) {
        if let Err(error) = self.commit(|register| register.running = running) {
            tracing::warn!(%error, "cannot record the generation of the disks");
        }
    }

    /// Begins a new generation, so that the next start recognises an earlier snapshot of the data directory.
    pub(super) fn outdate_snapshots(&self) -> io::Result<()> {
        let is_copying = self.upkeep.lock();
        if !*is_copying {
            return Ok(());
        }
        // The disks without a copy may be asleep.
        self.commit_to(Member::has_copy, |_| {})
    }

    /// Changes the register in a new generation. Changes nothing if the data directory cannot record it.
    pub(super) fn commit(&self, change: impl FnOnce(&mut Register)) -> io::Result<()> {
        self.commit_to(|_| true, change)
    }

    fn commit_to(
        &self,
        is_recipient: fn(&Member) -> bool,
        change: impl FnOnce(&mut Register),
    ) -> io::Result<()> {
        let _saving = self.saving.lock();
        let mut register = self.next_revision();
        change(&mut register);
        register.generation += 1;
        register.write(&self.data)?;
        self.publish(register, is_recipient);
        Ok(())
    }

    /// Records the state of the copies. Recovery reads it from the disks, so they get it even if the data directory fails.
    pub(super) fn record(&self, change: impl FnMut(&mut Entry)) {
        let _saving = self.saving.lock();
        let mut register = self.next_revision();
        register.disks.iter_mut().for_each(change);
        if let Err(error) = register.write(&self.data) {
            tracing::warn!(%error, "cannot record the state of the disks in the data directory");
        }
        self.publish(register, |_| true);
    }

    /// The register, with the position that each replica has reached.
    fn next_revision(&self) -> Register {
        // A copy that is still current after this read has received that position.
        let position = self.mirror.position();
        let mut members = self.members();
        members.retain(|member| member.has_copy());

        let mut register = self.register.lock().clone();
        register.revision += 1;
        register.position = register.position.max(Some(position));
        register.data = std::path::absolute(&self.data).ok();
        for entry in &mut register.disks {
            if members.iter().any(|member| member.id == entry.id) {
                entry.position = position;
            }
        }
        register
    }

    fn publish(&self, register: Register, is_recipient: fn(&Member) -> bool) {
        *self.register.lock() = register.clone();
        for member in self.members().into_iter().filter(|member| is_recipient(member)) {
            let Some(disk) = member.disk() else { continue };
            let label = Label { id: member.id.clone(), register: register.clone() };
            let written = member.run(move |path| match Label::read(path)? {
                Some(old) if old.id == label.id => label.write(path),
                // The next probe reports it.
                _ => Ok(()),
            });
            match written {
                Ok(()) => {}
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::StorageFull) =>
                {
                    tracing::warn!(path = %member.path.display(), %error, "cannot update the label of a disk");
                }
                Err(error) => disk.fail(&error),
            }
        }
    }
}
