//! Keeps a copy of the data directory on as many other physical disks as the parity requires.
//!
//! A copy is built and verified in a new directory, and counts once the register names it. Earlier ones are deleted only
//! after that, also on a full disk.

use super::Disks;
use super::member::Member;
use super::register::{COPIES, Entry, ROOT, copy_path};
use super::replicas::{self, Replica, Role, number_in_name};
use std::cmp::Reverse;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use stead_runtime::Clock;
use stead_runtime::durable::sync_parent;
use stead_runtime::mirror::Target;

/// The extensions of a copy's directory. The first marks it on a disk that may be too full for a new label.
const OUTDATED: &str = "outdated";
const INCOMPLETE: &str = "new";
const DELETED: &str = "deleted";

/// Each attempt pauses writes briefly, so a disk that keeps failing must not be tried often.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// Each attempt to drop a copy reads the whole log.
const DROP_INTERVAL: Duration = Duration::from_secs(3600);

impl Disks {
    /// Makes the missing copies, and drops the surplus ones. The caller holds `upkeep`.
    pub(super) fn keep_copies(self: &Arc<Self>) {
        for member in self.make_copies() {
            self.drop_surplus(&member);
        }
    }

    /// Returns the disks whose copies are no longer needed. The caller holds `upkeep`.
    pub(super) fn make_copies(self: &Arc<Self>) -> Vec<Arc<Member>> {
        let register = self.register.lock().clone();
        let entry = |member: &Member| register.entry(&member.id);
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
            if is_eligible && (member.has_copy() || self.try_copy(member)) {
                wanted -= 1;
                taken.extend(devices);
            } else {
                others.push((member, entry));
            }
        }

        let mut surplus = Vec::new();
        for (member, entry) in others {
            if !member.has_copy() && entry.is_current {
                // It was current until this start.
                self.mark_outdated(member, entry.copy);
            }
            if wanted == 0 && (member.has_copy() || entry.copy != 0 && member.is_in_use()) {
                surplus.push(member.clone());
            }
        }
        surplus
    }

    /// Gives up a copy that is no longer needed, once the other replicas have all that it has.
    fn drop_surplus(&self, member: &Member) {
        if member.live.lock().last_drop_failure.is_some_and(|at| at.elapsed() < DROP_INTERVAL) {
            return;
        }
        if let Err(error) = self.verify_without(member) {
            tracing::warn!(path = %member.path.display(), %error, "keeping a copy of the log: cannot verify the others");
            member.live.lock().last_drop_failure = Some(Clock::system().instant());
            return;
        }

        member.retire_copy("it is no longer needed");
        if member.is_in_use() {
            self.record_copy(member, 0, || false);
            delete_copies(member, 0);
        }
    }

    fn verify_without(&self, leaving: &Member) -> io::Result<()> {
        if let Some(file) = self.scrub_replicas()?.lost.first() {
            return Err(io::Error::other(format!("{} is damaged", file.display())));
        }

        // The scrub retires a copy that it cannot repair.
        let copies =
            self.members().iter().filter(|member| member.id != leaving.id && member.has_copy()).count();
        match copies >= self.register.lock().parity.into() {
            true => Ok(()),
            false => Err(io::Error::other("another copy has failed")),
        }
    }

    fn try_copy(self: &Arc<Self>, member: &Arc<Member>) -> bool {
        if member.live.lock().last_copy_attempt.is_some_and(|at| at.elapsed() < RETRY_INTERVAL) {
            return false;
        }

        let path = member.path.display();
        let number = self.register.lock().revision + 1;
        let is_leftover = move |copy: &Path| {
            has_extension(copy, &[INCOMPLETE, DELETED]) || number_in_name(copy) == Some(number)
        };
        delete(member, is_leftover);
        match self.copy(member, number) {
            Ok(()) => {
                tracing::info!(%path, "copied the log and the keys to a disk");
                delete_copies(member, number);
            }
            Err(error) => {
                tracing::warn!(%path, %error, "cannot copy the log and the keys to a disk");
                delete(member, is_leftover);
            }
        }

        member.live.lock().last_copy_attempt = Some(Clock::system().instant());
        member.has_copy()
    }

    fn copy(self: &Arc<Self>, member: &Arc<Member>, number: u64) -> io::Result<()> {
        let replicas = self.replicas()?;
        super::keys::save_other_versions(&self.mirror, &replicas)?;

        let path = copy_path(&member.path, number);
        let new = Replica::open(path.with_extension(INCOMPLETE), member.owner.clone(), Role::New);
        member.run(move |disk| {
            let new = copy_path(disk, number).with_extension(INCOMPLETE);
            // The directory of all copies may have been deleted. The disk's own never is created here.
            match fs::create_dir(disk.join(ROOT).join(COPIES)) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => fs::create_dir(&new)?,
            }
            sync_parent(&new)
        })?;

        let position = self.register.lock().position.unwrap_or(0);
        let (paused, mut manifest) = replicas::fill(&self.mirror, &replicas, &new)?;
        manifest.position = manifest.position.max(position);
        member.run(move |disk| {
            let complete = copy_path(disk, number);
            fs::rename(complete.with_extension(INCOMPLETE), &complete)?;
            sync_parent(&complete)
        })?;

        let disks = Arc::downgrade(self);
        let holder = Arc::downgrade(member);
        let target = Target::new(path, member.owner.clone(), move || {
            if let Some((disks, member)) = disks.upgrade().zip(holder.upgrade()) {
                disks.mark_outdated(&member, number);
            }
        });
        paused.resume(manifest, Some(&target));
        target.check()?;

        member.live.lock().copy = Some(target.clone());
        self.record_copy(member, number, || target.is_current());
        Ok(())
    }

    /// The data directory of the running node, and then the copies on the open disks.
    pub(super) fn replicas(&self) -> io::Result<Vec<Replica>> {
        // Nothing may be restored into a bare mount point, or copied from one.
        if !super::has_register(&self.data) {
            return Err(io::Error::other(format!("{} is no longer the data directory", self.data.display())));
        }

        let register = self.register.lock().clone();
        let mut replicas = vec![Replica::original(&self.data)];
        for member in self.members().iter().filter(|member| member.disk().is_some()) {
            let current = register.entry(&member.id).filter(|_| member.has_copy());
            replicas.extend(copies_on(member, current));
        }
        Ok(replicas)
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

fn has_extension(copy: &Path, extensions: &[&str]) -> bool {
    copy.extension().and_then(OsStr::to_str).is_some_and(|extension| extensions.contains(&extension))
}

fn list(disk: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(disk.join(ROOT).join(COPIES)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// The complete copies on a disk. Only the one that `current` names is current.
pub(super) fn copies_on(member: &Member, current: Option<&Entry>) -> Vec<Replica> {
    let mut paths = member.run(list).unwrap_or_else(|error| {
        tracing::warn!(path = %member.path.display(), %error, "cannot list the copies of the log on a disk");
        Vec::new()
    });
    paths.retain(|path| !has_extension(path, &[INCOMPLETE, DELETED]));

    let open = |path: PathBuf| {
        let is_current = current.is_some_and(|entry| path == copy_path(&member.path, entry.copy));
        Replica::open(path, member.owner.clone(), if is_current { Role::Current } else { Role::Outdated })
    };
    paths.into_iter().map(open).collect()
}

/// Deletes all copies on a disk except `kept`.
pub(super) fn delete_copies(member: &Member, kept: u64) {
    delete(member, move |copy| number_in_name(copy) != Some(kept));
}

fn delete(member: &Member, is_doomed: impl Fn(&Path) -> bool + Send + 'static) {
    let delete = move |disk: &Path| {
        for path in list(disk)?.into_iter().filter(|path| is_doomed(path)) {
            // A partly deleted copy must not have a name that recovery looks for.
            let doomed = path.with_extension(DELETED);
            fs::rename(&path, &doomed)?;
            sync_parent(&doomed)?;
            fs::remove_dir_all(doomed)?;
        }
        Ok(())
    };

    // Another disk may have been mounted in its place.
    let result = member.inspect().and_then(|found| found.map_or(Ok(()), |_| member.run(delete)));
    if let Err(error) = result {
        tracing::warn!(path = %member.path.display(), %error, "cannot delete an old copy of the log");
    }
}
