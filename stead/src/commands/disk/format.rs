//! Formats and mounts a block device for `disk add` and `disk replace`.

use crate::codes;
use crate::failure::Failure;
use crate::output::size;
use crate::service::unit;
use serde::Deserialize;
use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use stead_cli::confirm;
use stead_runtime::Mirror;
use stead_runtime::durable;

const FSTAB: &str = "/etc/fstab";
/// With `nofail` alone, the node could start before its disks are mounted.
const BOOT_OPTIONS: &str = "nofail,x-systemd.device-timeout=30s,x-systemd.before=stead.service";
const MOUNT_OPTIONS: &str = "noatime,nodev,nosuid,errors=remount-ro";
/// It must sort before `compute.conf`, which resets `ReadWritePaths` to remove the sandbox.
const DROP_IN: &str = "/etc/systemd/system/stead.service.d/10-disks.conf";
const COLUMNS: &str = "--output=NAME,TYPE,SIZE,MODEL,SERIAL,FSTYPE,UUID,MOUNTPOINT";

#[derive(Deserialize)]
struct Listing {
    blockdevices: [Device; 1],
}

/// A block device, as `lsblk` describes it.
#[derive(Debug, PartialEq, Deserialize)]
pub(super) struct Device {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    size: u64,
    model: Option<String>,
    serial: Option<String>,
    fstype: Option<String>,
    uuid: Option<String>,
    mountpoint: Option<String>,
    #[serde(default)]
    children: Vec<Device>,
}

impl Device {
    fn serial(&self) -> &str {
        self.serial.as_deref().unwrap_or_default().trim()
    }

    /// Contains the serial number, so that the operator can find a failed disk by its label.
    pub(super) fn mount_point(&self) -> String {
        let name = self.serial().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        format!("{}/{name}", unit::DISKS_DIRECTORY)
    }

    /// Whether an earlier run has formatted and mounted it.
    fn is_prepared(&self) -> bool {
        self.mountpoint == Some(self.mount_point())
    }

    /// Why the device or one of its partitions must not be erased.
    fn current_use(&self, fstab: &[&str]) -> Option<String> {
        if let Some(point) = &self.mountpoint {
            return Some(format!("{} is mounted at {point}", self.name));
        }
        if self.kind != "disk" && self.kind != "part" {
            return Some(format!("it is part of {}", self.name));
        }
        let has_uuid = |field: &str| self.uuid.as_deref().is_some_and(|uuid| field.contains(uuid));
        if fstab.iter().any(|field| *field == self.name || has_uuid(field)) {
            return Some(format!("{FSTAB} lists {}", self.name));
        }
        self.children.iter().find_map(|child| child.current_use(fstab))
    }

    /// Requires the serial number, in `serials` or typed.
    pub(super) fn confirm(&self, serials: &[String], may_ask: bool) -> Result<(), Failure> {
        let serial = self.serial();
        if self.is_prepared() || serials.iter().any(|given| given.eq_ignore_ascii_case(serial)) {
            return Ok(());
        }
        let model = self.model.as_deref().unwrap_or("unknown model").trim();
        let content = match self.fstype.as_deref() {
            Some(kind) => kind,
            None if self.children.is_empty() => "no known file system",
            None => "partitions",
        };
        let description =
            format!("{} ({model}, {}, serial {serial}, contains {content})", self.name, size(self.size));
        if !may_ask {
            return Err(Failure::usage(format!("erasing {description} requires its serial number"))
                .next("check that this is the right disk, then pass its serial number with --serial"));
        }
        let answer = confirm::ask(&format!(
            "This permanently erases {description}.\nType its serial number to continue:"
        ))?;
        if !answer.eq_ignore_ascii_case(serial) {
            return Err(confirm::cancelled());
        }
        Ok(())
    }
}

type Execute = dyn Fn(&str, &[&str]) -> Result<String, Failure>;

/// The machine's files and programs. Tests replace both.
pub(super) struct Host {
    root: PathBuf,
    execute: Box<Execute>,
}

impl Host {
    pub(super) fn local() -> Self {
        Self { root: PathBuf::from("/"), execute: Box::new(crate::commands::service::execute) }
    }

    fn path(&self, absolute: &str) -> PathBuf {
        self.root.join(absolute.trim_start_matches('/'))
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, Failure> {
        (self.execute)(program, arguments).map_err(|failure| refusal(failure.message))
    }

    /// A missing file counts as empty.
    fn read(&self, path: &str) -> Result<String, Failure> {
        match fs::read_to_string(self.path(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            result => result.map_err(|error| Failure::io(format_args!("cannot read {path}"), &error)),
        }
    }

    fn write(&self, path: &str, text: &str) -> Result<(), Failure> {
        replace_file(&self.path(path), text)
            .map_err(|error| Failure::io(format_args!("cannot write {path}"), &error))
    }

    /// Describes a device. Fails unless it is an unused disk, or one that is already prepared.
    pub(super) fn inspect(&self, path: &str) -> Result<Device, Failure> {
        let json = self.run("lsblk", &["--json", "--bytes", "--paths", COLUMNS, path])?;
        let listing: Listing = serde_json::from_str(&json)
            .map_err(|error| refusal(format!("cannot parse the output of lsblk: {error}")))?;
        let [device] = listing.blockdevices;
        if device.kind != "disk" || device.serial().is_empty() {
            return Err(refusal(format!("{path} is not a whole disk with a serial number")));
        }
        if device.is_prepared() {
            return Ok(device);
        }
        let fstab = self.read(FSTAB)?;
        let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
        let fields: Vec<&str> = entries.flat_map(str::split_whitespace).collect();
        let point = device.mount_point();
        if fields.contains(&point.as_str()) {
            return Err(refusal(format!("{FSTAB} already lists {point}"))
                .next("mount it to keep its data, or delete that line to erase the disk"));
        }
        if let Some(reason) = device.current_use(&fields) {
            return Err(
                refusal(format!("{path} is in use: {reason}")).next("check the device's name with `lsblk`")
            );
        }
        // The kernel also knows the users that lsblk omits: ZFS, btrfs members and other mount namespaces.
        OpenOptions::new().read(true).custom_flags(libc::O_EXCL).open(self.path(&device.name)).map_err(
            |error| {
                refusal(format!("{path} is in use or unreadable: {error}"))
                    .next("check the device's name with `lsblk`")
            },
        )?;
        Ok(device)
    }

    /// Formats and mounts a confirmed device, and gives it to the owner of the data directory.
    pub(super) fn prepare(&self, device: &Device, data: &Path) -> Result<(), Failure> {
        // Another disk can take over the name while the command waits for confirmation.
        if self.inspect(&device.name)? != *device {
            return Err(refusal(format!("{} has changed since it was confirmed", device.name)));
        }
        let point = device.mount_point();
        let failed = |error: io::Error| Failure::io(format_args!("cannot prepare {point}"), &error);
        let owner = data.metadata().map_err(failed)?;
        if !device.is_prepared() {
            // The bare mount point stays root's. The mode lets the node reach the disk whatever the umask is.
            self.run("install", &["-d", "-m", "0755", unit::DISKS_DIRECTORY, &point])?;
            self.format_and_mount(&device.name, &point)?;
        }
        std::os::unix::fs::chown(self.path(&point), Some(owner.uid()), Some(owner.gid())).map_err(failed)?;
        fs::set_permissions(self.path(&point), Permissions::from_mode(0o700)).map_err(failed)?;
        self.update_systemd()
    }

    fn format_and_mount(&self, device: &str, point: &str) -> Result<(), Failure> {
        // mkfs alone can leave a backup partition table or a RAID signature at the end of the disk.
        self.run("wipefs", &["--all", device])?;
        self.run("mkfs.ext4", &["-q", "-m", "0", "-L", "stead", device])?;
        let uuid = self.run("blkid", &["-p", "-s", "UUID", "-o", "value", device])?;
        let uuid = uuid.trim();
        if uuid.is_empty() {
            return Err(refusal(format!("the new file system on {device} has no UUID")));
        }
        let mut fstab = self.read(FSTAB)?;
        if !fstab.is_empty() && !fstab.ends_with('\n') {
            fstab.push('\n');
        }
        fstab += &format!("UUID={uuid} {point} ext4 {MOUNT_OPTIONS},{BOOT_OPTIONS} 0 2\n");
        self.write(FSTAB, &fstab)?;
        // Mounting through fstab would hide a missing device, because of `nofail`.
        self.run("mount", &["-t", "ext4", "-o", MOUNT_OPTIONS, device, point])?;
        Ok(())
    }

    /// A new mount propagates into the running sandbox as writable. After a restart, the unit must allow it,
    /// and a unit from an older release does not.
    fn update_systemd(&self) -> Result<(), Failure> {
        let allowed = format!("\"-{}\"", unit::DISKS_DIRECTORY);
        for path in [unit::PATH, unit::PACKAGED_PATH] {
            let text = self.read(path)?;
            if unit::is_generated(&text) && !text.contains(&allowed) {
                self.write(DROP_IN, &format!("[Service]\nReadWritePaths={allowed}\n"))?;
            }
        }
        if self.path("/run/systemd/system").exists() {
            self.run("systemctl", &["daemon-reload"])?;
        }
        Ok(())
    }
}

/// Keeps a symbolic link to the file, and the file's mode: fstab can contain passwords.
fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mode = path.metadata().map_or(0o644, |file| file.mode() & 0o777);
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    durable::replace_with(&Mirror::NONE, &path, mode, |file| {
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(text.as_bytes())
    })
}

fn refusal(message: String) -> Failure {
    Failure::new(codes::LOCAL_FILE, message)
        .next("fix the cause, or format and mount the disk yourself and add its directory")
}

/// These tests use fake programs and ordinary files. They never touch a real device.
#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    const OLD_FSTAB: &str = "UUID=1111 /backup ext4 noauto 0 0";

    fn fake_host(root: &Path, overrides: Value) -> Host {
        let mut disk =
            json!({ "name": "/fake", "type": "disk", "size": 512, "model": "Red", "serial": "WD 1" });
        for (key, value) in overrides.as_object().unwrap() {
            disk[key] = value.clone();
        }
        let calls = fs::File::create(root.join("calls")).unwrap();
        let execute = move |program: &str, _: &[&str]| -> Result<String, Failure> {
            if program == "lsblk" {
                return Ok(json!({ "blockdevices": [disk] }).to_string());
            }
            write!(&calls, "{program} ").unwrap();
            Ok("2222\n".to_owned())
        };
        let host = Host { root: root.to_owned(), execute: Box::new(execute) };
        host.write("/fake", "").unwrap();
        host.write(FSTAB, OLD_FSTAB).unwrap();
        fs::create_dir_all(host.path("/mnt/stead/WD-1")).unwrap();
        host
    }

    #[test]
    fn a_confirmed_disk_is_formatted_and_mounted_persistently() {
        let root = tempfile::tempdir().unwrap();
        let host = fake_host(root.path(), json!({}));
        host.write(unit::PATH, "# Generated by Stead.").unwrap();
        let device = host.inspect("/fake").unwrap();
        assert!(device.confirm(&[], false).is_err());
        let wrong = device.confirm(&["WD 2".to_owned()], false).unwrap_err();
        assert!(wrong.message.contains("Red, 512 B, serial WD 1"), "{wrong}");
        device.confirm(&["wd 1".to_owned()], false).unwrap();

        host.prepare(&device, root.path()).unwrap();
        assert_eq!(host.read("/calls").unwrap(), "install wipefs mkfs.ext4 blkid mount ");
        let fstab = host.read(FSTAB).unwrap();
        assert!(fstab.starts_with(&format!("{OLD_FSTAB}\nUUID=2222 /mnt/stead/WD-1 ext4 ")));
        assert!(fstab.contains(",nofail,"));
        assert!(host.read(DROP_IN).unwrap().contains("-/mnt/stead"));
        // The fake disk still looks unmounted, as a pool disk does after it was unplugged.
        assert!(host.inspect("/fake").unwrap_err().message.contains("already lists"));
    }

    #[test]
    fn repeating_the_command_erases_nothing() {
        let root = tempfile::tempdir().unwrap();
        let host = fake_host(root.path(), json!({ "mountpoint": "/mnt/stead/WD-1" }));
        let device = host.inspect("/fake").unwrap();
        device.confirm(&[], false).unwrap();
        host.prepare(&device, root.path()).unwrap();
        assert_eq!(host.read("/calls").unwrap(), "");
    }

    #[test]
    fn a_used_or_different_disk_is_not_erased() {
        let root = tempfile::tempdir().unwrap();
        let confirmed = fake_host(root.path(), json!({})).inspect("/fake").unwrap();
        let swap = json!({ "name": "/fake1", "type": "part", "size": 1, "mountpoint": "[SWAP]" });
        let volume = json!({ "name": "/volume", "type": "lvm", "size": 1 });
        for (overrides, reason) in [
            (json!({ "mountpoint": "/srv" }), "mounted at /srv"),
            (json!({ "children": [swap] }), "[SWAP]"),
            (json!({ "children": [volume] }), "part of /volume"),
            (json!({ "uuid": "1111" }), "fstab lists"),
            (json!({ "type": "part" }), "whole disk"),
            (json!({ "serial": null }), "serial number"),
            (json!({ "serial": "WD 2" }), "has changed"),
        ] {
            let host = fake_host(root.path(), overrides);
            let failure = host.prepare(&confirmed, root.path()).unwrap_err();
            assert!(failure.message.contains(reason), "{failure}");
            assert_eq!(host.read("/calls").unwrap(), "");
        }
    }
}
