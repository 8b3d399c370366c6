//! Runs the node's QEMU in a container without capabilities, which gives a guest the same network and isolation as an app.

use serde_json::json;
use std::io;
use std::path::Path;
use std::time::Duration;
use stead_engine::{Container, Setup, archive, programs};
use stead_module::async_trait;
use stead_scheduler::{Driver, Launch};
use stead_workload::{Kind, Machine, Mount, MountKind, Task};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

/// The directory that the guest sees as its cloud-init disk.
pub const SEED: &str = "/seed";
const ARM_FIRMWARE: &str = "/usr/share/qemu-efi-aarch64/QEMU_EFI.fd";
/// Host paths that QEMU needs.
const SHARED: [&str; 5] = ["/usr", "/lib", "/lib64", "/bin", "/etc/ld.so.cache"];
const IS_ARM: bool = cfg!(target_arch = "aarch64");
const PROGRAM: &str = if IS_ARM {
    "qemu-system-aarch64"
} else {
    "qemu-system-x86_64"
};

pub struct Qemu {
    pub kvm: bool,
}

fn arguments(machine: &Machine, export: &str, has_kvm: bool) -> Vec<String> {
    let forwards: String = machine
        .ports
        .iter()
        .map(|(protocol, port)| format!(",hostfwd={protocol}::{port}-:{port}"))
        .collect();
    let board = if IS_ARM {
        format!("virt -bios {ARM_FIRMWARE}")
    } else {
        "q35".into()
    };
    let accelerators = if has_kvm {
        "-accel kvm -accel tcg"
    } else {
        "-accel tcg,tb-size=64"
    };
    let fixed = format!(
        "-nodefaults -no-user-config -display none -machine {board} {accelerators} -cpu max -smp {} -m {}M \
         -chardev socket,id=serial,path=/sockets/serial,server=on,wait=off,logfile=/dev/stdout,logappend=on -serial chardev:serial \
         -qmp unix:/sockets/qmp,server=on,wait=off -netdev user,id=network,ipv6=off{forwards} -device virtio-net-pci,netdev=network,romfile= \
         -device virtio-rng-pci -device virtio-blk-pci,drive=disk,bootindex=0 -device virtio-blk-pci,drive=seed \
         -blockdev driver=vvfat,node-name=seed,dir={SEED},label=CIDATA,read-only=on -blockdev",
        machine.cpus,
        machine.memory_bytes >> 20,
    );
    let disk = json!({ "driver": "nbd", "node-name": "disk", "server": { "type": "unix", "path": "/nbd/socket" }, "export": export, "reconnect-delay": u32::MAX, "discard": "unmap" });
    // Some boot loaders hang without a display adapter.
    let display = if IS_ARM { "" } else { "-device VGA,romfile=" };
    let program = programs::find(PROGRAM).map_or(PROGRAM.into(), |path| path.display().to_string());
    [program]
        .into_iter()
        .chain(
            display
                .split_whitespace()
                .chain(fixed.split_whitespace())
                .map(str::to_owned),
        )
        .chain([disk.to_string()])
        .collect()
}

/// Follows no link that QEMU may have put there.
async fn connect(container: &Container, name: &str) -> io::Result<UnixStream> {
    let socket = archive::locate(&container.directory.join("sockets"), name.as_ref())?;
    UnixStream::connect(archive::proc_path(&socket)).await
}

pub fn required_programs() -> Vec<(&'static str, &'static str)> {
    match IS_ARM {
        true => vec![(PROGRAM, "qemu-system-arm"), (ARM_FIRMWARE, "qemu-efi-aarch64")],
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

    async fn command(
        &self,
        Launch {
            container,
            setup,
            disk,
            ..
        }: Launch<'_>,
    ) -> io::Result<tokio::process::Command> {
        let (machine, (socket, export)) = setup
            .task
            .machine
            .as_ref()
            .zip(disk)
            .ok_or_else(|| io::Error::other("the task is not a machine"))?;
        let (sockets, has_kvm) = (
            container.directory.join("sockets"),
            self.kvm
                && std::fs::File::options()
                    .read(true)
                    .write(true)
                    .open("/dev/kvm")
                    .is_ok(),
        );
        std::fs::create_dir_all(&sockets)?;
        let bind = |source: &Path, target: &str, read_only| Mount {
            kind: MountKind::Bind,
            source: source.display().to_string(),
            target: target.into(),
            read_only,
            ..Mount::default()
        };
        let shared = SHARED
            .iter()
            .filter(|path| Path::new(path).exists())
            .map(|path| bind(path.as_ref(), path, true));
        let task = Task {
            command: Some(arguments(machine, &export, has_kvm)),
            // Mount the parent directory: a node restart recreates the socket.
            mounts: shared
                .chain([
                    bind(&sockets, "/sockets", false),
                    bind(socket.parent().unwrap_or(&socket), "/nbd", true),
                ])
                .collect(),
            devices: has_kvm
                .then(|| ("/dev/kvm".into(), "/dev/kvm".into()))
                .into_iter()
                .collect(),
            cap_drop: vec!["ALL".into()],
            read_only: true,
            ..setup.task.clone()
        };
        container.prepare(&Setup { task: &task, ..setup }).await
    }

    /// Presses the power button.
    async fn shut_down(&self, container: &Container, _: &Task) {
        let press = async {
            let mut monitor = BufReader::new(connect(container, "qmp").await?);
            monitor
                .write_all(b"{\"execute\":\"qmp_capabilities\"}\n{\"execute\":\"system_powerdown\"}\n")
                .await?;
            let mut lines = monitor.lines();
            while lines
                .next_line()
                .await?
                .is_some_and(|line| !line.contains("POWERDOWN"))
            {}
            io::Result::Ok(())
        };
        if !matches!(
            tokio::time::timeout(Duration::from_secs(5), press).await,
            Ok(Ok(()))
        ) {
            container.signal("TERM").await;
        }
    }

    async fn console(&self, container: &Container) -> io::Result<UnixStream> {
        connect(container, "serial").await
    }
}
