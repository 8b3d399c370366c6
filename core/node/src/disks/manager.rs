//! Opens the disks of the pool, follows their state, and keeps the register. All methods block.
//!
//! Lock order: `repairing`, `upkeep`, `saving`, `register`. Mirrored writes can wait for `saving`, so its holder must
//! not make any.

use super::member::{Member, STALL_LIMIT, domains};
use super::register::{Entry, Label, Register};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock, Weak};
use stead_block::{Layout, Pool};
use stead_module::{Failure, codes};
use stead_runtime::Mirror;
use stead_runtime::device;
use tokio::sync::watch;

/// The disks of a node.
pub(crate) struct Disks {
    pub(super) data: PathBuf,
    pub(super) mirror: Mirror,
    pool: OnceLock<Weak<Pool>>,
    /// The devices of the data directory, and of each directory in `storage.blocks`.
    pub(super) own_devices: OnceLock<Vec<(PathBuf, BTreeSet<String>)>>,
    pub(super) members: Mutex<Vec<Arc<Member>>>,
    pub(super) register: Mutex<Register>,
    saving: Mutex<()>,
    /// Held while disks or copies are opened or closed. True while the node runs with a pool, and keeps copies on it.
    pub(super) upkeep: Mutex<bool>,
    /// Held during a repair pass, and during a whole change of disks.
    pub(super) repairing: Mutex<()>,
    /// Changes that wait for `repairing`. Background repair gives way to them.
    pub(super) waiting: AtomicUsize,
    pub(super) rebuild_percent: Mutex<Option<u8>>,
    /// Whether the node has a pool.
    pub(super) active: watch::Sender<bool>,
}

impl Disks {
    pub fn new(data: &Path, mirror: &Mirror) -> Arc<Self> {
        Arc::new(Self {
            data: data.to_owned(),
            mirror: mirror.clone(),
            pool: OnceLock::new(),
            own_devices: OnceLock::new(),
            members: Mutex::default(),
            register: Mutex::default(),
            saving: Mutex::default(),
            upkeep: Mutex::new(false),
            repairing: Mutex::default(),
            waiting: AtomicUsize::new(0),
            rebuild_percent: Mutex::default(),
            active: watch::Sender::new(false),
        })
    }

    /// `None` with a custom backend.
    pub fn pool(&self) -> Option<Arc<Pool>> {
        self.pool.get()?.upgrade()
    }

    pub fn is_active(&self) -> bool {
        *self.active.borrow()
    }

    /// A disk that is keeping an operation waiting.
    pub fn slow_disk(&self) -> Option<PathBuf> {
        let is_slow = |member: &Arc<Member>| member.owner.is_slow() && !member.owner.is_stalled();
        self.members().into_iter().find(is_slow).map(|member| member.path.clone())
    }

    pub(super) fn members(&self) -> Vec<Arc<Member>> {
        self.members.lock().clone()
    }

    pub(super) fn system_devices(&self) -> BTreeSet<String> {
        self.own_devices.get().map(|own| own[0].1.clone()).unwrap_or_default()
    }

    /// Opens the disks that are mounted. Their copies of the data directory stay as they are until [`Self::start`].
    pub fn open(&self, pool: &Arc<Pool>, read_only: bool) -> Result<(), Failure> {
        self.pool.get_or_init(|| Arc::downgrade(pool));
        self.own_devices.get_or_init(|| own_devices(&self.data, pool));
        let Some(mut register) = Register::read(&self.data)? else {
            return Ok(());
        };
        register.follow_swaps();
        let members: Vec<_> =
            register.disks.iter().map(|entry| Member::new(&entry.id, &entry.path)).collect();
        for member in &members {
            // The probe below reports errors.
            if let Ok(Some((label, _))) = member.inspect() {
                register.check_owner(&member.path, &label)?;
                // The data directory was too full to record the latest copies.
                if label.register.revision > register.revision
                    && label.register.generation == register.generation
                {
                    register = label.register;
                    members.iter().for_each(|member| register.move_disk(&member.id, &member.path));
                }
            }
        }
        let is_copy = self.data.metadata().is_ok_and(|metadata| metadata.ino() != register.inode);
        if is_copy && !read_only && !members.is_empty() {
            let message =
                format!("{} is a copy of the data directory that owns the disks", self.data.display());
            return Err(Failure::new(codes::DISK_OWNER, message).next(
                "start the original; if you moved it while the node was stopped, run `stead disk claim`",
            ));
        }
        if !read_only {
            // The first `disk add` may have been interrupted before it raised the format.
            crate::directory::require_pool_support(&self.data, &self.mirror)
                .map_err(|error| Failure::io(self.data.display(), &error))?;
        }
        *self.register.lock() = register;
        *self.members.lock() = members;
        self.probe(pool, read_only);
        self.configure(pool);
        self.active.send_replace(true);
        Ok(())
    }

    /// Renews the copies of the data directory. Call it after the log has opened, so that a damaged directory never
    /// replaces its copies, and before the first vote or write.
    pub fn start(self: &Arc<Self>) {
        if self.is_active() {
            let mut is_copying = self.upkeep.lock();
            *is_copying = true;
            self.keep_copies();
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

    /// Notices disks that have left or returned, and replaces lost copies.
    pub(super) fn refresh(self: &Arc<Self>) {
        let is_copying = self.upkeep.lock();
        let Some(pool) = self.pool().filter(|_| *is_copying) else {
            return;
        };
        pool.system().measure();
        if self.probe(&pool, false) {
            self.configure(&pool);
            self.record(|_| {});
        }
        self.keep_copies();
    }

    /// Returns whether a disk was opened or closed.
    pub(super) fn probe(&self, pool: &Pool, read_only: bool) -> bool {
        let mut changed = false;
        for member in self.members() {
            match self.probe_member(&member, pool, read_only) {
                Ok(opened) => changed |= opened,
                Err(error) => {
                    let problem = error.to_string();
                    if member.live.lock().problem.replace(problem.clone()).as_ref() != Some(&problem) {
                        tracing::warn!(path = %member.path.display(), problem, "cannot use a disk");
                    }
                    // A stalled disk stays open, because it may respond again.
                    changed |= error.kind() != io::ErrorKind::TimedOut && member.close(&problem);
                }
            }
        }
        changed
    }

    fn probe_member(&self, member: &Member, pool: &Pool, read_only: bool) -> io::Result<bool> {
        let found = member.inspect()?;
        let before =
            std::mem::replace(&mut member.live.lock().mount, found.as_ref().map(|(_, mount)| *mount));
        let (label, mount) =
            found.ok_or_else(|| io::Error::other("it is not mounted, or another disk is in its place"))?;
        self.register
            .lock()
            .check_owner(&member.path, &label)
            .map_err(|failure| io::Error::other(failure.message))?;
        let is_unwritable = mount.is_read_only && !read_only;
        match member.disk() {
            // Its blocks can still be read.
            Some(disk) if is_unwritable => disk.fail(&"it is read-only"),
            None if is_unwritable => return Err(io::Error::other("it is read-only")),
            Some(_) if before != Some(mount) => return Err(io::Error::other("it was mounted again")),
            Some(disk) => member.owner.submit(move || disk.measure()).wait()?,
            None => {
                member.open(pool)?;
                tracing::info!(path = %member.path.display(), "a disk is online");
                return Ok(true);
            }
        }
        member.live.lock().problem = None;
        Ok(false)
    }

    /// Gives the open disks to the block store.
    pub(super) fn configure(&self, pool: &Pool) {
        let mut layout = Layout {
            disks: vec![pool.system().clone()],
            parity: self.register.lock().parity,
            ..Layout::default()
        };
        let mut devices = vec![self.system_devices()];
        for member in self.members() {
            let live = member.live.lock().clone();
            match live.disk {
                Some(disk) => {
                    layout.disks.push(disk);
                    devices.push(live.devices);
                }
                None => layout.missing.push(member.path.clone()),
            }
        }
        layout.domains = domains(&devices);
        pool.configure(layout);
    }

    fn advance(&self, running: bool) {
        if let Err(error) = self.commit(|register| register.running = running) {
            tracing::warn!(%error, "cannot record the generation of the disks");
        }
    }

    /// Begins a new generation, so that the next start refuses an earlier snapshot of the data directory.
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
        let mut register = self.register.lock().clone();
        change(&mut register);
        register.generation += 1;
        register.revision += 1;
        register.write(&self.data)?;
        self.publish(register, is_recipient);
        Ok(())
    }

    /// Records the state of the copies. Recovery reads it from the disks, so they get it even if the data directory fails.
    pub(super) fn record(&self, change: impl FnMut(&mut Entry)) {
        let _saving = self.saving.lock();
        let mut register = self.register.lock().clone();
        register.disks.iter_mut().for_each(change);
        register.revision += 1;
        if let Err(error) = register.write(&self.data) {
            tracing::warn!(%error, "cannot record the state of the disks in the data directory");
        }
        self.publish(register, |_| true);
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

fn own_devices(data: &Path, pool: &Pool) -> Vec<(PathBuf, BTreeSet<String>)> {
    // A missing directory has no device.
    let devices = |path: &Path| device::physical(path).unwrap_or_default();
    // These may be links to other disks, which then count as part of the system disk.
    let parts = ["", "blocks", "log", "raft", "journal", "tenants"].into_iter();
    let mut own = vec![(data.to_owned(), parts.flat_map(|part| devices(&data.join(part))).collect())];
    for directory in pool.system_packs().directories().iter().skip(1) {
        own.push((directory.path.clone(), devices(&directory.path)));
    }
    own
}
