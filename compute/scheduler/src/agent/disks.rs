//! The disks of a virtual machine.

use super::Agent;
use super::supervisor::Assignment;
use crate::Launch;
use std::io;
use std::path::PathBuf;
use stead_engine::Container;
use stead_workload::{MachineVolume, MountKind};

/// The file with a volume's export name.
fn export_file(container: &Container, volume: MachineVolume) -> PathBuf {
    container.directory.join(format!("export{}", volume.suffix()))
}

impl Launch<'_> {
    /// The name under which the socket of the machine's disk exports another of its volumes.
    pub fn export(&self, volume: MachineVolume) -> io::Result<String> {
        std::fs::read_to_string(export_file(self.container, volume))
    }
}

impl Agent {
    /// Exports all volumes of a machine. Returns the NBD socket, and the export name of the disk.
    pub(super) fn export_disks(
        &self,
        assignment: &Assignment,
        container: &Container,
    ) -> io::Result<Option<(PathBuf, String)>> {
        let Assignment { workload, instance, task, .. } = assignment;
        let export = |volume: &str| {
            self.export(&self.lease(workload, instance, volume), &workload.instance_id(instance))
        };
        let mut mounts = task.mounts_of(MountKind::Volume);
        let disk = mounts.next().map(|disk| export(&disk.source)).transpose()?;
        for mount in mounts {
            if let Some(volume) = MachineVolume::ALL.iter().find(|volume| volume.target() == mount.target) {
                std::fs::write(export_file(container, *volume), export(&mount.source)?.1)?;
            }
        }
        Ok(disk)
    }
}
