//! Keeps a machine's UEFI variables in a volume.
//!
//! The firmware programs its flash byte by byte, with thousands of writes in each boot, which is too slow for a
//! replicated journal. QEMU therefore uses a file in memory, and `uefi.sh` copies it from and to the volume.

use crate::devices::NBD_SOCKET;
use std::io;
use stead_volumes::Volumes;
use stead_workload::{Firmware, MachineVolume, Mount, MountKind, Task};

/// QEMU's copy of the variables.
pub const FILE: &str = "/uefi/variables";
/// The limit of an atomic write. Arm's flash is larger, but only its start is used.
const STORED_BYTES: usize = 1 << 20;

pub fn firmware() -> Firmware {
    Firmware::of(stead_engine::architecture())
}

/// Creates the volume from the firmware's template, unless it exists.
pub async fn create_variables(volumes: &Volumes, task: &Task) -> io::Result<()> {
    let mut mounts = task.mounts.iter();
    let mount = mounts.find(|mount| mount.target == MachineVolume::Variables.target());
    let volume =
        &mount.ok_or_else(|| io::Error::other("the machine has no volume for its UEFI variables"))?.source;
    if volumes.exists(volume).await.map_err(io::Error::other)? {
        return Ok(());
    }
    let mut template = tokio::fs::read(firmware().variables).await?;
    template.truncate(STORED_BYTES);
    let size = template.len() as u64;
    let content = [Ok((0, template.into()))].into_iter();
    volumes.create_sparse(volume, size, content).await.map_err(io::Error::other)
}

/// The file system of [`FILE`].
pub fn scratch_mount() -> Mount {
    Mount { kind: MountKind::Tmpfs, target: MachineVolume::Variables.target().into(), ..Mount::default() }
}

/// Runs QEMU's command under `uefi.sh`.
pub fn wrap(command: Vec<String>, export: &str) -> Vec<String> {
    let (volume, size) = (format!("nbd+unix:///{export}?socket={NBD_SOCKET}"), STORED_BYTES.to_string());
    let script =
        ["/bin/sh", "-c", include_str!("uefi.sh"), "uefi", &volume, FILE, firmware().variables, &size];
    script.into_iter().map(str::to_owned).chain(command).collect()
}
