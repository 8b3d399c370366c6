//! Runs the node's QEMU in a container without capabilities, which gives a guest the same network and isolation as an app.

use crate::devices::{self, Devices, IS_ARM};
use crate::{lan, uefi};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_engine::{Container, Setup, archive, programs};
use stead_module::async_trait;
use stead_scheduler::{Driver, Launch, system_mounts};
use stead_volumes::Volumes;
use stead_workload::{Kind, MachineVolume, Mount, MountKind, Task};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

const KVM: &str = "/dev/kvm";
const PROGRAM: &str = if IS_ARM { "qemu-system-aarch64" } else { "qemu-system-x86_64" };

pub struct Qemu {
    pub kvm: bool,
    pub volumes: Arc<Volumes>,
}

/// Follows no link that QEMU may have put there.
async fn connect(container: &Container, name: &str) -> io::Result<UnixStream> {
    let socket = archive::locate(&container.directory.join("sockets"), name.as_ref())?;
    UnixStream::connect(archive::proc_path(&socket)).await
}

fn mounts(container: &Container, nbd_socket: &Path) -> io::Result<Vec<Mount>> {
    let sockets = container.directory.join("sockets");
    std::fs::create_dir_all(&sockets)?;
    let bind = |source: &Path, target: &str, read_only| Mount {
        kind: MountKind::Bind,
        source: source.display().to_string(),
        target: target.into(),
        read_only,
        ..Mount::default()
    };
    let own = [
        bind(&sockets, "/sockets", false),
        // Mount the parent directory: a node restart recreates the socket.
        bind(nbd_socket.parent().unwrap_or(nbd_socket), "/nbd", true),
    ];
    Ok(system_mounts().chain(own).collect())
}

pub fn required_programs() -> Vec<(&'static str, &'static str)> {
    match IS_ARM {
        true => vec![(PROGRAM, "qemu-system-arm"), (devices::ARM_FIRMWARE, "qemu-efi-aarch64")],
        false => vec![(PROGRAM, "qemu-system-x86")],
    }
}

#[async_trait]
impl Driver for Qemu {
    fn module(&self) -> &'static str {
        Kind::Vm.module()
    }

    fn programs(&self) -> Vec<(&'static str, &'static str)> {
        required_programs()
    }

    async fn command(&self, launch: Launch<'_>) -> io::Result<tokio::process::Command> {
        let (container, task) = (launch.container, launch.setup.task);
        let hardware = &container.options().hardware;
        let (machine, (socket, disk)) = task
            .machine
            .as_ref()
            .zip(launch.disk.as_ref())
            .ok_or_else(|| io::Error::other("the task is not a machine"))?;
        let devices = Devices {
            machine,
            hardware,
            disk,
            cdrom: hardware.cdrom.then(|| launch.export(MachineVolume::Cdrom)).transpose()?,
            has_kvm: self.kvm && std::fs::File::options().read(true).write(true).open(KVM).is_ok(),
        };
        let program = programs::find(PROGRAM).map_or(PROGRAM.into(), |path| path.display().to_string());
        let (mut command, mut mounts) =
            ([vec![program], devices.arguments()].concat(), mounts(container, socket)?);
        if hardware.uefi {
            uefi::create_variables(&self.volumes, task).await?;
            command = uefi::wrap(command, &launch.export(MachineVolume::Variables)?);
            mounts.push(uefi::scratch_mount());
        }
        let mut host_devices = Vec::from_iter(devices.has_kvm.then_some(KVM));
        if let Some((bridge, mac)) = hardware.bridge.as_ref().zip(hardware.mac.as_ref()) {
            lan::connect(container, launch.setup.network.as_deref(), bridge, mac).await?;
            host_devices.push(lan::TUN);
        }
        host_devices.extend(hardware.usb.iter().map(String::as_str));
        let task = Task {
            command: Some(command),
            mounts,
            devices: host_devices.into_iter().map(|path| (path.into(), path.into())).collect(),
            cap_drop: vec!["ALL".into()],
            read_only: true,
            ..task.clone()
        };
        container.prepare(&Setup { task: &task, ..launch.setup }).await
    }

    /// Presses the power button.
    async fn shut_down(&self, container: &Container, _: &Task) {
        let press = async {
            let mut monitor = BufReader::new(connect(container, "qmp").await?);
            monitor
                .write_all(b"{\"execute\":\"qmp_capabilities\"}\n{\"execute\":\"system_powerdown\"}\n")
                .await?;
            let mut lines = monitor.lines();
            while lines.next_line().await?.is_some_and(|line| !line.contains("POWERDOWN")) {}
            io::Result::Ok(())
        };
        if !matches!(tokio::time::timeout(Duration::from_secs(5), press).await, Ok(Ok(()))) {
            container.signal("TERM").await;
        }
    }

    async fn console(&self, container: &Container) -> io::Result<UnixStream> {
        connect(container, "serial").await
    }

    async fn screen(&self, container: &Container) -> io::Result<UnixStream> {
        connect(container, "screen").await.map_err(|error| {
            io::Error::other(format!(
                "the machine has no screen yet ({error}); if an earlier release started it, stop and start it"
            ))
        })
    }
}
