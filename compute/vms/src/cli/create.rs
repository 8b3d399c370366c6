//! `stead vm create`.

mod download;
mod provision;

pub use provision::routes;

use super::volumes::{self, snapshot_url};
use crate::api::NewMachine;
use crate::disk_of;
use clap::Args;
use http::Method;
use serde_json::{Value, json};
use std::path::PathBuf;
use stead_cli::output::{self, report};
use stead_cli::read_text;
use stead_module::Failure;
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_workload::units::parse_bytes;
use stead_workload::{Hardware, MachineVolume, Port, Route, check_name};

#[derive(Args, Default)]
pub struct CreateOptions {
    /// The machine's name
    name: String,
    /// Import its disk from a raw or qcow2 image [default: use the existing volume vm-NAME]
    #[arg(long, conflicts_with = "from")]
    image: Option<PathBuf>,
    /// Clone its disk from a snapshot of a machine or a volume
    #[arg(long, value_name = "NAME@SNAPSHOT")]
    from: Option<String>,
    /// Create this many clones, NAME-1 to NAME-N; each publishes its ports one higher than the last
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=100), conflicts_with = "host")]
    count: Option<u16>,
    /// Insert an ISO image, which boots as long as the disk does not
    #[arg(long, value_name = "FILE", conflicts_with = "count")]
    iso: Option<PathBuf>,
    /// Grow the disk to this size, such as 20G; with --iso, create an empty disk if there is none
    #[arg(long, value_parser = parse_bytes)]
    disk: Option<u64>,
    /// The number of virtual CPUs
    #[arg(long, default_value_t = 1)]
    cpus: u32,
    /// The guest's memory
    #[arg(long, default_value = "1G", value_parser = parse_bytes)]
    memory: u64,
    /// The architecture of the disk's software
    #[arg(long, default_value = stead_engine::architecture(), value_parser = ["amd64", "arm64"])]
    architecture: String,
    /// A cloud-init user-data file
    #[arg(long, value_name = "FILE")]
    cloud_init: Option<PathBuf>,
    /// A file of SSH public keys for the image's default user
    #[arg(long, value_name = "FILE")]
    ssh_key: Option<PathBuf>,
    /// Forward a port of every node to the guest
    #[arg(short, long, value_name = "PUBLISHED:GUEST[/udp]")]
    publish: Vec<String>,
    /// Route a host name of the ingress to the guest's port 80
    #[arg(long)]
    host: Vec<String>,
    /// Boot with UEFI instead of a BIOS [default: only for a disk that has UEFI variables]
    #[arg(long)]
    uefi: bool,
    /// Put the guest on the LAN, through this bridge or Ethernet interface of the nodes
    #[arg(long, value_name = "INTERFACE", conflicts_with_all = ["publish", "host"])]
    bridge: Option<String>,
    /// The guest's MAC address [default: on a bridge, derived from the name]
    #[arg(long, value_name = "ADDRESS", conflicts_with = "count")]
    mac: Option<String>,
    /// Give the guest a USB device of any node; see `stead device list`
    #[arg(long, value_name = "ID", conflicts_with = "count")]
    usb: Vec<String>,
}

fn settings(options: &CreateOptions) -> Result<NewMachine, Failure> {
    let read = |file: &Option<PathBuf>| {
        Ok::<_, Failure>(
            file.as_ref().map(|file| read_text(file, 256 << 10)).transpose()?.unwrap_or_default(),
        )
    };
    let keys = read(&options.ssh_key)?;
    options.iso.as_deref().map(volumes::check_iso).transpose()?;
    describe(options, &read(&options.cloud_init)?, &keys)
}

fn describe(options: &CreateOptions, user_data: &str, keys: &str) -> Result<NewMachine, Failure> {
    let parse = |text: &String| {
        stead_compose::parse_ports(text)
            .ok()
            .filter(|ports| !ports.is_empty())
            .ok_or_else(|| Failure::usage(format!("invalid port {text:?}: expected PUBLISHED:GUEST[/udp]")))
    };
    if keys.contains("PRIVATE KEY") {
        return Err(Failure::usage("--ssh-key names a private key").next("use the file that ends in .pub"));
    }
    let hardware = Hardware {
        uefi: options.uefi,
        cdrom: options.iso.is_some(),
        bridge: options.bridge.clone(),
        mac: options.mac.clone(),
        usb: options.usb.iter().cloned().collect(),
    };
    hardware.check().map_err(Failure::usage)?;
    Ok(NewMachine {
        hardware,
        cpus: options.cpus,
        memory_bytes: options.memory,
        architecture: options.architecture.clone(),
        user_data: user_data.replace("\r\n", "\n"),
        ssh_keys: keys.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect(),
        ports: options.publish.iter().map(parse).collect::<Result<Vec<Vec<Port>>, _>>()?.concat(),
        routes: options
            .host
            .iter()
            .map(|host| Route {
                location: stead_workload::Location::parse(&host.to_ascii_lowercase()),
                port: 80,
                sign_in: None,
            })
            .collect(),
    })
}

/// Imports or creates the first disk, unless it is a clone or exists. Returns the snapshot that the others clone.
async fn create_source(
    remote: &Remote<'_>,
    options: &CreateOptions,
    disks: &[String],
    created: &mut Vec<String>,
) -> Result<Option<(String, String)>, Failure> {
    let (client, first) = (&remote.client, &disks[0]);
    if let Some(from) = &options.from {
        let (name, snapshot) =
            from.split_once('@').ok_or_else(|| Failure::usage("--from must be NAME@SNAPSHOT"))?;
        let is_machine = volumes::exists(remote, &disk_of(name)).await?;
        return Ok(Some((if is_machine { disk_of(name) } else { name.into() }, snapshot.into())));
    }
    if let Some(image) = &options.image {
        volumes::import(remote, first, image).await?;
        created.push(first.clone());
        if disks.len() > 1 {
            client.call(Method::POST, snapshot_url(first, "image")).await?;
            return Ok(Some((first.clone(), "image".into())));
        }
    } else if options.iso.is_some() && !volumes::exists(remote, first).await? {
        let size = options.disk.ok_or_else(|| {
            Failure::usage("the machine needs a disk to install on").next("add its size, such as --disk 20G")
        })?;
        client.post::<Value>(volumes::url(first), &json!({ "size_bytes": size })).await?;
        created.push(first.clone());
    }
    Ok(None)
}

/// Gives every machine its disk before any starts. Several are clones of one import.
async fn create_disks(
    remote: &Remote<'_>,
    options: &CreateOptions,
    disks: &[String],
    created: &mut Vec<String>,
) -> Result<(), Failure> {
    let source = create_source(remote, options, disks, created).await?;
    for disk in disks {
        let source = source.as_ref().filter(|_| !created.contains(disk));
        if let Some((source, snapshot)) = source {
            let clone = snapshot_url(source, snapshot).segment("clone");
            remote.client.post::<Value>(clone, &json!({ "name": disk })).await?;
            created.push(disk.clone());
        }
        let variables = MachineVolume::Variables.name(disk);
        if created.contains(disk) {
            // These belong to a deleted disk.
            volumes::delete_if_present(remote, &variables).await?;
        }
        if let Some((source, snapshot)) = source
            && let Some(original) = volumes::variables_of(remote, source).await?
        {
            volumes::copy_variables(remote, &original, snapshot, &variables).await?;
            created.push(variables);
        }
        if let Some(size) = options.disk {
            volumes::resize(remote, disk, size).await?;
        }
    }
    Ok(())
}

/// Creates the disks and the machines, and waits until they run.
async fn launch(
    remote: &Remote<'_>,
    options: &CreateOptions,
    mut machine: NewMachine,
) -> Result<Vec<WorkloadInfo>, Failure> {
    let mut unused = Vec::new();
    let names = options.count.map_or(vec![options.name.clone()], |count| {
        (1..=count).map(|number| format!("{}-{number}", options.name)).collect()
    });
    names.iter().try_for_each(|name| check_name(name)).map_err(Failure::usage)?;
    let submit = async {
        let disks = Vec::from_iter(names.iter().map(|name| disk_of(name)));
        create_disks(remote, options, &disks, &mut unused).await?;
        if let Some(iso) = &options.iso {
            unused.push(volumes::import_iso(remote, &options.name, iso).await?);
        }
        for name in &names {
            let disk = disk_of(name);
            machine.hardware.uefi = options.uefi || volumes::variables_of(remote, &disk).await?.is_some();
            remote.put(name, &machine).await?;
            unused.retain(|volume| {
                *volume != disk && !MachineVolume::ALL.iter().any(|one| one.name(&disk) == *volume)
            });
            machine.ports.iter_mut().for_each(|port| port.published = port.published.wrapping_add(1));
        }
        Ok(())
    };
    if let Err(failure) = submit.await {
        for disk in unused {
            // The first error matters more, and a disk that stays is harmless.
            let _ = volumes::delete(remote, &disk).await;
        }
        return Err(failure);
    }
    let mut started = Vec::new();
    for name in &names {
        started.push(remote.wait(name).await?);
    }
    Ok(started)
}

pub async fn create(remote: &Remote<'_>, options: &CreateOptions) -> Result<(), Failure> {
    let started = launch(remote, options, settings(options)?).await?;
    report(remote.global, started, |started| {
        started.iter().for_each(|info| {
            output::line(format_args!("vm {}: {} {}", info.name, info.phase, info.endpoints.join(", ")))
        })
    });
    if options.iso.is_some() && !remote.global.json {
        output::notice(format_args!(
            "to see the installer, run `stead vm screen {}` or open the web console",
            options.name
        ));
    }
    Ok(())
}
