//! One disk of the pool, whether it is mounted or not.

use super::register::{BLOCKS, Label, ROOT};
use parking_lot::Mutex;
use rustix::fs::{StatVfsMountFlags, statvfs};
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_block::{Disk, Pool};
use stead_client::wire::PoolDiskState;
use stead_runtime::device;
use stead_runtime::mirror::Target;
use stead_runtime::owner::Owner;

/// Long enough for a disk to spin up.
pub(super) const STALL_LIMIT: Duration = Duration::from_secs(15);

pub(super) struct Member {
    pub id: String,
    pub path: PathBuf,
    pub owner: Owner,
    /// Never held during I/O.
    pub live: Mutex<Live>,
}

#[derive(Clone, Default)]
pub(super) struct Live {
    pub disk: Option<Arc<Disk>>,
    /// Why it is not open.
    pub problem: Option<String>,
    /// The mount that it was last seen on.
    pub mount: Option<Mount>,
    pub devices: BTreeSet<String>,
    /// Its copy of the data directory.
    pub copy: Option<Arc<Target>>,
    pub last_copy_attempt: Option<Instant>,
    pub last_drop_failure: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Mount {
    device: u64,
    pub is_read_only: bool,
}

impl Member {
    pub fn new(id: &str, path: &Path) -> Arc<Self> {
        Arc::new(Self {
            id: id.to_owned(),
            path: path.to_owned(),
            owner: Owner::new(STALL_LIMIT),
            live: Mutex::default(),
        })
    }

    /// Runs `work` with the disk's path, and gives up if the disk stalls.
    pub fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = self.path.clone();
        self.owner.run(move || work(&path))
    }

    /// Returns `None` if this disk is not mounted at its path.
    pub fn inspect(&self) -> io::Result<Option<(Label, Mount)>> {
        let id = self.id.clone();
        self.run(move |path| {
            let Some(label) = Label::read(path)?.filter(|label| label.id == id) else {
                return Ok(None);
            };
            let mount = Mount {
                device: path.metadata()?.dev(),
                is_read_only: statvfs(path)?.f_flag.contains(StatVfsMountFlags::RDONLY),
            };
            Ok(Some((label, mount)))
        })
    }

    /// Opening has no time limit, because it may have to rebuild the index.
    pub fn open(&self, pool: &Pool) -> io::Result<()> {
        let devices = self.run(device::physical)?;
        let packs = self.path.join(ROOT).join(BLOCKS);
        let disk =
            pool.open_disk(&self.id, &self.path, &packs, self.owner.clone()).map_err(io::Error::other)?;
        let mut live = self.live.lock();
        live.disk = Some(disk);
        live.devices = devices;
        live.last_copy_attempt = None;
        Ok(())
    }

    /// Lets go of the disk's files, and returns whether it was open.
    pub fn close(&self, reason: &str) -> bool {
        let disk = self.live.lock().disk.take();
        self.retire_copy(reason);
        // Running requests may still refer to it.
        disk.inspect(|disk| disk.fail(&reason)).is_some()
    }

    pub fn retire_copy(&self, reason: &str) {
        let copy = self.live.lock().copy.take();
        if let Some(copy) = copy {
            copy.retire(io::Error::other(reason));
        }
    }

    pub fn disk(&self) -> Option<Arc<Disk>> {
        self.live.lock().disk.clone()
    }

    pub fn is_in_use(&self) -> bool {
        self.disk().is_some_and(|disk| disk.is_in_use())
    }

    pub fn has_copy(&self) -> bool {
        self.live.lock().copy.as_ref().is_some_and(|copy| copy.is_current())
    }

    pub fn state(&self) -> (PoolDiskState, Option<String>) {
        if self.owner.is_stalled() {
            return (PoolDiskState::Stalled, Some("it does not respond".into()));
        }
        let live = self.live.lock();
        match &live.disk {
            None if live.mount.is_none() => (PoolDiskState::Offline, live.problem.clone()),
            None => (PoolDiskState::Failed, live.problem.clone()),
            Some(disk) => match disk.failure() {
                Some(reason) => (PoolDiskState::Failed, Some(reason.into())),
                None if disk.is_draining() => (PoolDiskState::Draining, None),
                None => (PoolDiskState::Online, None),
            },
        }
    }
}

/// Numbers the sets of devices, so that sets that overlap directly or through others have the same number.
pub(super) fn domains(devices: &[BTreeSet<String>]) -> Vec<usize> {
    let mut domains: Vec<usize> = (0..devices.len()).collect();
    for (later, set) in devices.iter().enumerate() {
        for earlier in (0..later).filter(|earlier| !devices[*earlier].is_disjoint(set)) {
            let merged = domains[earlier];
            domains.iter_mut().filter(|domain| **domain == merged).for_each(|domain| *domain = later);
        }
    }
    domains
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_volume_over_two_devices_joins_their_domains() {
        let devices = ["a", "b", "c", "ab", "c"].map(|names| names.chars().map(String::from).collect());
        assert_eq!(super::domains(&devices), [3, 3, 4, 3, 4]);
    }
}
