//! Follows a block device down its stack in `/sys/class/block`, until it reaches dm-crypt or a disk.

use crate::finding::{Finding, State};
use crate::system::{System, file_name};
use std::path::Path;

/// Ends a cycle of loop devices, whose files may be in another mount namespace.
const MAX_DEPTH: usize = 16;
/// The types in cryptsetup's device UUIDs that encrypt. `VERITY`, `INTEGRITY` and `SUBDEV` do not.
const CIPHERS: [&str; 7] = ["LUKS1", "LUKS2", "PLAIN", "LOOPAES", "TCRYPT", "BITLK", "FVAULT2"];
/// The UUID prefixes of mappings that pass data on unchanged.
const TRANSPARENT: [&str; 5] = ["LVM-", "mpath-", "part", "CRYPT-VERITY-", "CRYPT-INTEGRITY-"];

impl System {
    fn attribute(&self, device: &str, name: &str) -> Option<String> {
        let bytes = std::fs::read(self.path(format!("sys/class/block/{device}/{name}"))).ok()?;
        Some(String::from_utf8_lossy(&bytes).trim_end_matches('\n').to_owned())
    }

    /// The kernel's name for a path in `/dev`. The service's sandbox has no device files, so the path need
    /// not exist.
    pub fn device_name(&self, path: &Path) -> Option<String> {
        let path = self.path(path).canonicalize().unwrap_or_else(|_| path.to_owned());
        let (name, mut devices) = (file_name(&path), self.list("sys/class/block").into_iter());
        match path.parent().is_some_and(|parent| parent.ends_with("mapper")) {
            true => devices.find(|device| self.attribute(device, "dm/name").as_ref() == Some(&name)),
            false => devices.find(|device| *device == name),
        }
    }

    pub fn device_file(&self, path: &Path, depth: usize) -> Finding {
        match self.device_name(path) {
            Some(name) => self.device(&name, depth),
            None => Finding::unknown(format!("{}, which /sys does not list", path.display())),
        }
    }

    /// Inspects a device by its kernel name, such as `sda1` or `dm-0`.
    pub fn device(&self, name: &str, depth: usize) -> Finding {
        let directory = self.path(format!("sys/class/block/{name}")).canonicalize();
        let (Ok(directory), true) = (directory, depth < MAX_DEPTH) else {
            return Finding::unknown(format!("{name}, which cannot be followed in /sys"));
        };
        if self.attribute(name, "partition").is_some() {
            let disk = file_name(directory.parent().unwrap_or(&directory));
            let found = self.device(&disk, depth + 1);
            return match found.detail == disk {
                true => Finding::new(found.state, name),
                false => found.under(name),
            };
        }
        let lower = self.list(&format!("sys/class/block/{name}/slaves"));
        let below = || Finding::combine(lower.iter().map(|name| self.device(name, depth + 1)).collect());
        if let Some(label) = self.attribute(name, "dm/name") {
            return self.mapping(name, &label, &lower, below());
        }
        if let Some(file) = self.attribute(name, "loop/backing_file") {
            return self.file(Path::new(&file), depth + 1).under(&format!("{name} ({file})"));
        }
        match name.trim_end_matches(|c: char| c.is_ascii_digit()) {
            "nbd" | "rbd" | "drbd" => Finding::unknown(format!("{name}, a network device; check its server")),
            "zd" => Finding::unknown(format!("{name}, a ZFS volume; run `zfs get encryption`")),
            "zram" | "ram" => match self.attribute(name, "backing_dev").filter(|path| path != "none") {
                Some(path) => self.device_file(Path::new(&path), depth + 1).under(name),
                None => Finding::new(State::NotOnDisk, format!("{name}, in memory")),
            },
            "md" | "bcache" | "loop" => below().under(name),
            _ if !lower.is_empty() && !name.starts_with("nvme") => below().under(name),
            _ => Finding::new(State::Plain, name),
        }
    }

    /// Only root can read the table of a device-mapper device, but the UUID names the program that created
    /// it.
    fn mapping(&self, name: &str, label: &str, lower: &[String], below: Finding) -> Finding {
        let uuid = self.attribute(name, "dm/uuid").unwrap_or_default();
        let kind = uuid.strip_prefix("CRYPT-").and_then(|rest| rest.split('-').next());
        if let Some(kind) = kind.filter(|kind| CIPHERS.contains(kind)) {
            let overlay = Some(format!("{label}-overlay"));
            return match lower.iter().any(|lower| self.attribute(lower, "dm/name") == overlay) {
                true => Finding::unknown(format!("{label}, which `cryptsetup reencrypt` is converting")),
                false => Finding::new(State::Encrypted, format!("{label} ({kind})")),
            };
        }
        let is_transparent = TRANSPARENT.iter().any(|prefix| uuid.starts_with(prefix));
        match is_transparent || !matches!(below.state, State::Plain | State::Partial) {
            true => below.under(label),
            false => Finding::unknown(format!("{label}, a custom mapping; run `dmsetup table {label}`")),
        }
    }
}
