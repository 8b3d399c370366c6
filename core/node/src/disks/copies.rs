//! Keeps a copy of the data directory on as many other physical disks as the parity requires.
//!
//! A copy is built in a new directory, and counts once the register names it. The earlier one is deleted after that.

use super::Disks;
use super::member::Member;
use super::register::{COPIES, OUTDATED, ROOT, copy_path};
use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use stead_runtime::Clock;
use stead_runtime::durable::sync_parent;
use stead_runtime::mirror::Target;

/// Each attempt pauses writes briefly, so a disk that keeps failing must not be tried often.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

impl Disks {
    /// The caller holds `upkeep`.
    pub(super) fn keep_copies(self: &Arc<Self>) {
        let register = self.register.lock().clone();
        let entry = |member: &Member| register.disks.iter().find(|entry| entry.id == member.id);
        let mut members = self.members();
        members.sort_by_cached_key(|member| {
            let was_current = entry(member).is_some_and(|entry| entry.is_current);
            Reverse((was_current, member.disk().map(|disk| disk.directory().free)))
        });
        let mut taken = self.system_devices();
        let mut wanted = register.parity;
        let mut others = Vec::new();
        for member in &members {
            let Some(entry) = entry(member) else { continue };
            let devices = member.live.lock().devices.clone();
            let is_eligible = wanted > 0 && member.is_in_use() && taken.is_disjoint(&devices);
            if is_eligible && (member.has_copy() || self.try_copy(member, entry.copy)) {
                wanted -= 1;
                taken.extend(devices);
            } else {
                others.push((member, entry));
            }
        }
        for (member, entry) in others {
            if member.has_copy() && wanted == 0 {
                member.retire_copy("it is no longer needed");
            } else if !member.has_copy() && entry.is_current {
                // It was current until this start.
                self.mark_outdated(member, entry.copy);
            }
            if wanted == 0 && entry.copy != 0 && member.is_in_use() {
                self.record_copy(member, 0, || false);
                delete_copies(member, 0);
            }
        }
    }

    fn try_copy(self: &Arc<Self>, member: &Arc<Member>, previous: u64) -> bool {
        if member.live.lock().last_copy_attempt.is_some_and(|at| at.elapsed() < RETRY_INTERVAL) {
            return false;
        }
        let path = member.path.display();
        let result = self.copy(member, previous);
        match &result {
            Ok(_) => tracing::info!(%path, "copied the log and the keys to a disk"),
            Err(error) => tracing::warn!(%path, %error, "cannot copy the log and the keys to a disk"),
        }
        member.live.lock().last_copy_attempt = Some(Clock::system().instant());
        let kept = match result {
            Ok(number) => number,
            // The previous copy is about to become outdated, and the next attempt needs its space.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => 0,
            Err(_) => previous,
        };
        delete_copies(member, kept);
        member.has_copy()
    }

    /// Returns the number of the new copy.
    fn copy(self: &Arc<Self>, member: &Arc<Member>, previous: u64) -> io::Result<u64> {
        let number = self.register.lock().revision + 1;
        delete_copies(member, previous);
        let previous = member.run(move |disk| {
            let new = copy_path(disk, number);
            fs::create_dir(&new)?;
            sync_parent(&new)?;
            let old = copy_path(disk, previous);
            Ok([old.with_extension(OUTDATED), old].into_iter().find(|path| path.is_dir()))
        })?;
        let disks = Arc::downgrade(self);
        let holder = Arc::downgrade(member);
        let target = Target::new(copy_path(&member.path, number), member.owner.clone(), move || {
            if let Some((disks, member)) = disks.upgrade().zip(holder.upgrade()) {
                disks.mark_outdated(&member, number);
            }
        });
        self.mirror.attach(&target, previous.as_deref())?;
        self.record_copy(member, number, || target.is_current());
        member.live.lock().copy = Some(target);
        Ok(number)
    }

    /// `is_current` runs under the register's lock, so a concurrent failure is either seen or recorded afterwards.
    fn record_copy(&self, member: &Member, number: u64, is_current: impl Fn() -> bool) {
        self.record(|entry| {
            if entry.id == member.id {
                entry.copy = number;
                entry.is_current = is_current();
            }
        });
    }

    fn mark_outdated(&self, member: &Member, number: u64) {
        let renamed = member.run(move |disk| {
            let copy = copy_path(disk, number);
            fs::rename(&copy, copy.with_extension(OUTDATED))?;
            sync_parent(&copy)
        });
        if let Err(error) = renamed {
            tracing::debug!(%error, "only the other disks record that a copy is outdated");
        }
        self.record(|entry| entry.is_current &= entry.id != member.id || entry.copy != number);
    }
}

/// Deletes all copies on a disk except `kept`.
pub(super) fn delete_copies(member: &Member, kept: u64) {
    let delete = move |disk: &Path| {
        for entry in fs::read_dir(disk.join(ROOT).join(COPIES))? {
            let path = entry?.path();
            if path.with_extension("") != copy_path(disk, kept) {
                // A partly deleted copy must not have a name that recovery looks for.
                let doomed = path.with_extension("deleted");
                fs::rename(&path, &doomed)?;
                sync_parent(&doomed)?;
                fs::remove_dir_all(doomed)?;
            }
        }
        Ok(())
    };
    // Another disk may have been mounted in its place.
    let result = member.inspect().and_then(|found| found.map_or(Ok(()), |_| member.run(delete)));
    if let Err(error) = result {
        tracing::warn!(path = %member.path.display(), %error, "cannot delete an old copy of the log");
    }
}
