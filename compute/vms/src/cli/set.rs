//! `stead vm set` and `stead vm eject`.

use super::volumes;
use crate::api::MachineSettings;
use crate::disk_of;
use clap::{ArgGroup, Args};
use serde_json::json;
use std::path::PathBuf;
use stead_cli::output::{self, report};
use stead_module::{Failure, codes};
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_workload::units::parse_bytes;
use stead_workload::{MachineVolume, Phase};

#[derive(Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub struct SetOptions {
    /// The machine
    name: String,
    /// The number of virtual CPUs
    #[arg(long, group = "change")]
    cpus: Option<u32>,
    /// The guest's memory
    #[arg(long, group = "change", value_parser = parse_bytes)]
    memory: Option<u64>,
    /// Grow the disk to this size, such as 20G
    #[arg(long, group = "change", value_parser = parse_bytes)]
    disk: Option<u64>,
    /// Boot with UEFI
    #[arg(long, group = "change", conflicts_with = "bios")]
    uefi: bool,
    /// Boot with a BIOS, and delete the UEFI variables
    #[arg(long, group = "change")]
    bios: bool,
    /// Insert an ISO image
    #[arg(long, group = "change", value_name = "FILE")]
    iso: Option<PathBuf>,
    /// Put the guest on the LAN, through this bridge or Ethernet interface of the nodes
    #[arg(long, group = "change", value_name = "INTERFACE", conflicts_with = "nat")]
    bridge: Option<String>,
    /// Take the guest off the LAN, and put it behind NAT
    #[arg(long, group = "change")]
    nat: bool,
    /// The guest's MAC address
    #[arg(long, group = "change", value_name = "ADDRESS")]
    mac: Option<String>,
    /// Give the guest these USB devices instead of its current ones; see `stead device list`
    #[arg(long, group = "change", value_name = "ID", conflicts_with = "no_usb")]
    usb: Vec<String>,
    /// Remove its USB devices
    #[arg(long, group = "change")]
    no_usb: bool,
}

impl SetOptions {
    fn apply(&self, MachineSettings { cpus, memory_bytes, hardware }: &mut MachineSettings) {
        *cpus = self.cpus.unwrap_or(*cpus);
        *memory_bytes = self.memory.unwrap_or(*memory_bytes);
        hardware.uefi = self.uefi || (hardware.uefi && !self.bios);
        hardware.cdrom |= self.iso.is_some();
        if self.no_usb || !self.usb.is_empty() {
            hardware.usb = self.usb.iter().cloned().collect();
        }
        // A restored copy still has the address of its original, and needs its own on the LAN.
        let joins_lan = self.bridge.is_some() && hardware.bridge.is_none();
        hardware.mac = self.mac.clone().or(hardware.mac.take().filter(|_| !joins_lan));
        hardware.bridge = self.bridge.clone().or(hardware.bridge.take().filter(|_| !self.nat));
    }
}

async fn settings(remote: &Remote<'_>, name: &str) -> Result<MachineSettings, Failure> {
    remote.client.get(remote.url(name).segment("settings")).await
}

/// Fails early, before an upload. The node checks this again.
async fn require_stopped(remote: &Remote<'_>, name: &str) -> Result<(), Failure> {
    match remote.client.get::<WorkloadInfo>(remote.url(name)).await?.phase {
        Phase::Stopped => Ok(()),
        _ => Err(Failure::new(codes::CONFLICT, format!("vm {name} is not stopped"))
            .next(format!("run `stead vm stop {name}`"))),
    }
}

/// Returns once the machine has released the volumes that it no longer has.
async fn store(remote: &Remote<'_>, name: &str, settings: &MachineSettings) -> Result<(), Failure> {
    remote.client.put(remote.url(name).segment("settings"), settings).await?;
    remote.wait(name).await.map(drop)
}

pub async fn set(remote: &Remote<'_>, options: &SetOptions) -> Result<(), Failure> {
    let (name, disk) = (&options.name, disk_of(&options.name));
    let mut wanted = settings(remote, name).await?;
    options.apply(&mut wanted);
    wanted.hardware.check().map_err(Failure::usage)?;
    require_stopped(remote, name).await?;
    if let Some(size) = options.disk {
        volumes::check_growth(remote, &disk, size).await?;
    }
    let mut imported = None;
    if let Some(iso) = &options.iso {
        volumes::check_iso(iso)?;
        imported = Some(volumes::import_iso(remote, name, iso).await?);
    }
    if let Err(failure) = store(remote, name, &wanted).await {
        // After a lost response, the machine may have the image.
        if let Some(volume) = imported
            && settings(remote, name).await.is_ok_and(|now| !now.hardware.cdrom)
        {
            // The first error matters more.
            let _ = volumes::delete(remote, &volume).await;
        }
        return Err(failure);
    }
    if let Some(size) = options.disk {
        volumes::resize(remote, &disk, size).await?;
    }
    if options.bios {
        volumes::delete_if_present(remote, &MachineVolume::Variables.name(&disk)).await?;
    }
    report(remote.global, settings(remote, name).await?, |settings| {
        output::line(format_args!("vm {name}: {settings}"))
    });
    Ok(())
}

pub async fn eject(remote: &Remote<'_>, name: &str) -> Result<(), Failure> {
    let (mut wanted, volume) = (settings(remote, name).await?, MachineVolume::Cdrom.name(&disk_of(name)));
    let had_drive = std::mem::take(&mut wanted.hardware.cdrom);
    if had_drive {
        store(remote, name, &wanted).await?;
    }
    let deleted = Vec::from_iter(volumes::delete_if_present(remote, &volume).await?.then_some(&volume));
    if !had_drive && deleted.is_empty() {
        return Err(Failure::usage(format!("vm {name} has no CD-ROM"))
            .next(format!("insert one with `stead vm set {name} --iso FILE`")));
    }
    report(remote.global, json!({ "ejected": name, "deleted_volumes": deleted }), |_| {
        output::line(format_args!("ejected the CD-ROM of vm {name}"));
        deleted.iter().for_each(|volume| output::line(format_args!("deleted volume {volume}")));
    });
    Ok(())
}
