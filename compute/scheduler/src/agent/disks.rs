//! The disks of a virtual machine.

use super::Agent;
use super::supervisor::Assignment;
use std::io;
use std::path::PathBuf;
use stead_engine::Container;
use stead_workload::MountKind;

impl Agent {
    /// Returns the NBD socket, and the export name of the machine's disk.
    pub(super) fn export_disks(
        &self,
        assignment: &Assignment,
        _: &Container,
    ) -> io::Result<Option<(PathBuf, String)>> {
        let Assignment {
            workload,
            instance,
            task,
            ..
        } = assignment;
        let disk = task.mounts_of(MountKind::Volume).next();
        disk.map(|disk| {
            self.export(
                &self.lease(workload, instance, &disk.source),
                &workload.instance_id(instance),
            )
        })
        .transpose()
    }
}
