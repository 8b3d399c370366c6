//! Reads the machine's disks, network ports and TPM. It mounts nothing, and writes to no disk.

use crate::mac::Mac;
use crate::protocol::{Disk, Hardware, MAX_DISKS};
use serde::Deserialize;
use std::fs;
use std::io::{Error, Result};
use std::process::Command;

const COLUMNS: &str = "NAME,PATH,TYPE,SIZE,RO,LOG-SEC,SERIAL,MODEL,FSTYPE,LABEL";
/// The most file systems that are listed for one disk.
const MAX_CONTENTS: usize = 8;

#[derive(Deserialize)]
struct Listing {
    blockdevices: Vec<Device>,
}

#[derive(Deserialize)]
struct Device {
    path: String,
    #[serde(rename = "type")]
    kind: String,
    size: u64,
    ro: bool,
    #[serde(rename = "log-sec")]
    sector_bytes: u32,
    serial: Option<String>,
    model: Option<String>,
    fstype: Option<String>,
    label: Option<String>,
    #[serde(default)]
    children: Vec<Device>,
}

impl Device {
    fn content(&self) -> Option<String> {
        match (&self.fstype, &self.label) {
            (Some(kind), Some(label)) => Some(format!("{kind} \"{label:.40}\"")),
            (None, _) if self.kind == "part" => Some("unknown partition".into()),
            (kind, _) => kind.clone(),
        }
    }
}

pub fn read() -> Result<Hardware> {
    let listing = Command::new("lsblk").args(["--json", "--bytes", "--output", COLUMNS]).output()?;
    if !listing.status.success() {
        return Err(Error::other(String::from_utf8_lossy(&listing.stderr)));
    }
    let addresses = fs::read_dir("/sys/class/net")?
        .flatten()
        .filter_map(|port| fs::read_to_string(port.path().join("address")).ok());
    let tpm = fs::read_to_string("/sys/class/tpm/tpm0/tpm_version_major");
    Ok(Hardware {
        macs: addresses.filter_map(|text| text.parse::<Mac>().ok()).collect(),
        disks: disks(&listing.stdout)?,
        tpm: tpm.is_ok_and(|version| version.trim() == "2"),
    })
}

fn disks(listing: &[u8]) -> Result<Vec<Disk>> {
    let Listing { blockdevices } = serde_json::from_slice(listing)?;
    let text = |value: &Option<String>| value.as_deref().unwrap_or_default().trim().to_owned();
    let writable =
        blockdevices.iter().filter(|device| device.kind == "disk" && device.size > 0 && !device.ro);
    let disks = Vec::from_iter(writable.map(|device| {
        let parts = [device].into_iter().chain(&device.children);
        Disk {
            device: device.path.clone(),
            serial: text(&device.serial),
            model: text(&device.model),
            bytes: device.size,
            sector_bytes: device.sector_bytes,
            contents: parts.filter_map(Device::content).take(MAX_CONTENTS).collect(),
        }
    }));
    // A shortened list could hide a second disk with the chosen serial number.
    match disks.len() <= MAX_DISKS {
        true => Ok(disks),
        false => Err(Error::other(format!("this machine has more than {MAX_DISKS} disks"))),
    }
}
