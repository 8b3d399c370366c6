//! Opens the disks of the pool, and follows their state. All methods block.
//!
//! Lock order: `repairing`, `upkeep`, `saving`, `register`. Mirrored writes can wait for `saving`, so its holder must
//! not make any.

use super::member::{Member, domains};
use super::register::Register;
use super::survey::Survey;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock, Weak};
use stead_block::{Layout, Pool};
use stead_module::Failure;
use stead_runtime::Mirror;
use stead_runtime::device;
use tokio::sync::watch;

/// The disks of a node.
pub(crate) struct Disks {
    pub(super) data: PathBuf,
    pub(super) mirror: Mirror,
    pool: OnceLock<Weak<Pool>>,
    /// The devices of the data directory.
    system_devices: OnceLock<BTreeSet<String>>,
    pub(super) members: Mutex<Vec<Arc<Member>>>,
    pub(super) register: Mutex<Register>,
    pub(super) saving: Mutex<()>,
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
            system_devices: OnceLock::new(),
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
        self.system_devices.get().cloned().unwrap_or_default()
    }

    /// Opens the disks that are mounted. Their copies of the data directory stay as they are until [`Self::start`].
    pub fn open(&self, pool: &Arc<Pool>, read_only: bool) -> Result<(), Failure> {
        self.pool.get_or_init(|| Arc::downgrade(pool));
        self.system_devices.get_or_init(|| system_devices(&self.data));
        let Some(survey) = Survey::of_directory(&self.data, read_only)? else {
            return Ok(());
        };
        survey.require_current(&self.data)?;
        let register = survey.register;
        let members: Vec<_> =
            register.disks.iter().map(|entry| Member::new(&entry.id, &entry.path)).collect();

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
            .map_err(|failure| io::Error::other(format!("{}; {}", failure.message, failure.next)))?;
        let is_unwritable = mount.is_read_only && !read_only;
        match member.disk() {
            // Its blocks can still be read.
            Some(disk) if is_unwritable => disk.fail(&"it is read-only"),
            None if is_unwritable => return Err(io::Error::other("it is read-only")),
            Some(_) if before != Some(mount) => return Err(io::Error::other("it was mounted again")),
            Some(disk) => member.owner.submit(move || disk.measure()).wait()?,
            None => {
                let is_on_system_disk = self.is_on_system_disk(member)?;
                member.open(pool)?;
                if let Some(disk) = member.disk().filter(|_| is_on_system_disk) {
                    disk.vacate();
                }
                tracing::info!(path = %member.path.display(), "a disk is online");
                return Ok(true);
            }
        }
        member.live.lock().problem = None;
        Ok(false)
    }

    /// Gives the open disks to the block store.
    pub(super) fn configure(&self, pool: &Pool) {
        let register = self.register.lock().clone();
        let mut layout = Layout {
            disks: vec![pool.system().clone()],
            parity: register.parity,
            lifts_system_limit: !register.system_directories.is_empty(),
            ..Layout::default()
        };
        let mut devices = vec![self.system_devices()];
        for member in self.members() {
            let live = member.live.lock().clone();
            match live.disk {
                Some(disk) => {
                    layout.lifts_system_limit |= disk.is_vacating();
                    layout.disks.push(disk);
                    devices.push(live.devices);
                }
                None => layout.missing.push(member.path.clone()),
            }
        }
        layout.domains = domains(&devices);
        pool.configure(layout);
    }
}

fn system_devices(data: &Path) -> BTreeSet<String> {
    // These may be links to other disks, which then count as part of the system disk.
    let parts = ["", "blocks", "log", "raft", "journal", "tenants"].into_iter();
    // A missing directory has no device.
    parts.flat_map(|part| device::physical(&data.join(part)).unwrap_or_default()).collect()
}
