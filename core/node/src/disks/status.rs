//! Reports the disks, and the failures that the data survives. It never waits for a disk of the pool.

use super::Disks;
use crate::state::NodeState;
use std::collections::BTreeSet;
use stead_block::{Directory, DirectoryState};
use stead_client::wire::{DiskPool, DiskRole, PoolDisk, PoolDiskState};

fn row(
    role: DiskRole,
    path: &std::path::Path,
    sizes: Option<&Directory>,
    devices: &BTreeSet<String>,
) -> PoolDisk {
    PoolDisk {
        path: path.display().to_string(),
        role,
        state: match sizes.map(|directory| directory.state) {
            Some(DirectoryState::InUse) => PoolDiskState::Online,
            Some(DirectoryState::Draining) => PoolDiskState::Draining,
            Some(DirectoryState::Failed) => PoolDiskState::Failed,
            Some(DirectoryState::Offline) | None => PoolDiskState::Offline,
        },
        problem: None,
        devices: devices.iter().cloned().collect(),
        bytes: sizes.map_or(0, |directory| directory.bytes),
        free_bytes: sizes.map_or(0, |directory| directory.free),
        total_bytes: sizes.map_or(0, |directory| directory.total),
        has_log: role == DiskRole::System,
        can_lose: false,
        is_on_system_disk: false,
    }
}

impl NodeState {
    pub(crate) fn disk_pool(&self) -> DiskPool {
        self.disks.status(self.findings.references().as_ref().map(|report| report.lost_live))
    }
}

impl Disks {
    /// `lost` is the number of current objects that the last reference check found to be lost.
    fn status(&self, lost: Option<u64>) -> DiskPool {
        let Some(pool) = self.pool() else {
            return DiskPool::default();
        };
        let system = pool.system_packs().directory();
        let system_devices = self.system_devices();
        let mut disks = vec![row(DiskRole::System, &self.data, Some(&system), &system_devices)];

        let register = self.register.lock().clone();
        for member in self.members() {
            let (state, problem) = member.state();
            let live = member.live.lock().clone();
            let is_current = register.disks.iter().any(|entry| entry.id == member.id && entry.is_current);
            disks.push(PoolDisk {
                state,
                has_log: is_current && problem.is_none(),
                problem,
                is_on_system_disk: live.disk.as_ref().is_some_and(|disk| disk.is_vacating()),
                ..row(
                    DiskRole::Pool,
                    &member.path,
                    live.disk.map(|disk| disk.directory()).as_ref(),
                    &live.devices,
                )
            });
        }
        for path in &register.system_directories {
            let row = row(DiskRole::Pool, path, Some(&system), &system_devices);
            disks.push(PoolDisk { bytes: 0, is_on_system_disk: true, ..row });
        }

        let log_copies = disks[1..].iter().filter(|disk| disk.has_log).count() as u8;
        let failures = disks.iter().filter(|disk| disk.problem.is_some()).count();
        // A pass cannot see the blocks that are only on missing disks.
        let is_intact = failures <= register.parity.into() && lost.unwrap_or(0) == 0;
        let pass = pool.protection();
        let survives = match log_copies > 0 && is_intact {
            true => pass.map(|pass| pass.survives.min(log_copies)),
            false => Some(0),
        };
        for disk in &mut disks {
            disk.can_lose = match disk.state {
                PoolDiskState::Online | PoolDiskState::Draining => survives > Some(0),
                // A failed disk may still serve the only pieces of a block.
                PoolDiskState::Failed if survives <= Some(0) => false,
                _ => is_intact && lost == Some(0) && pass.is_some_and(|pass| pass.unreadable == 0),
            };
        }
        DiskPool {
            disks,
            parity: register.parity,
            survives,
            unprotected_blocks: pass.map_or(0, |pass| pass.unprotected),
            usable_free_bytes: pool.protected_free_bytes(),
            rebuild_percent: *self.rebuild_percent.lock(),
        }
    }
}
