//! Finds the physical devices under a path, without access to the device files.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Names the physical devices that store `path`. Two paths share a disk if their sets overlap.
///
/// A name is a kernel name such as `sda`, `zfs:POOL`, or otherwise `MAJOR:MINOR`. The set is never empty.
pub fn physical(path: &Path) -> io::Result<BTreeSet<String>> {
    let path = path.canonicalize()?;
    let device = path.metadata()?.dev();
    let number = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    // Without /proc, the device number still tells file systems apart.
    let mountinfo = fs::read("/proc/self/mountinfo").unwrap_or_default();
    let mountinfo = String::from_utf8_lossy(&mountinfo);
    Ok(resolve(Path::new("/sys"), &mountinfo, &path, &number))
}

fn resolve(sysfs: &Path, mountinfo: &str, path: &Path, number: &str) -> BTreeSet<String> {
    // Each btrfs subvolume has a device number that mountinfo does not list, so the longest prefix decides then.
    let mount = mountinfo
        .lines()
        .filter_map(Mount::parse)
        .filter(|mount| path.starts_with(&mount.point))
        .max_by_key(|mount| (mount.number == number, mount.point.len()));
    let (mut disks, fallback) = match mount {
        Some(mount) if mount.kind == "zfs" => {
            let pool = mount.source.split(['/', '@']).next().unwrap_or_default();
            return BTreeSet::from([format!("zfs:{pool}")]);
        }
        Some(mount) if mount.kind == "btrfs" => (btrfs_disks(sysfs, &mount.source), mount.number),
        _ => (disks_under(&sysfs.join("dev/block").join(number)), number),
    };
    if disks.is_empty() {
        disks.insert(fallback.to_owned());
    }
    disks
}

/// A line of mountinfo.
struct Mount<'a> {
    number: &'a str,
    point: String,
    kind: &'a str,
    source: String,
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        Some(Self {
            number: mount.split(' ').nth(2)?,
            point: unescape(mount.split(' ').nth(4)?),
            kind: file_system.split(' ').next()?,
            source: unescape(file_system.split(' ').nth(1)?),
        })
    }
}

fn unescape(field: &str) -> String {
    field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", r"\")
}

/// Follows a block device's sysfs directory through partitions, the device mapper and md.
fn disks_under(device: &Path) -> BTreeSet<String> {
    let Ok(mut device) = device.canonicalize() else {
        return BTreeSet::new();
    };
    if device.join("partition").exists() {
        device.pop();
    }
    let members = entries(&device.join("slaves"));
    if members.is_empty() {
        return BTreeSet::from([name(&device)]);
    }
    members.iter().flat_map(|member| disks_under(member)).collect()
}

/// The disks of the btrfs file system that has the device `source` as a member.
fn btrfs_disks(sysfs: &Path, source: &str) -> BTreeSet<String> {
    // The service's sandbox hides the links in /dev, so device mapper names are also compared.
    let source = fs::canonicalize(source).unwrap_or_else(|_| PathBuf::from(source));
    let source = name(&source);
    for file_system in entries(&sysfs.join("fs/btrfs")) {
        let members = entries(&file_system.join("devices"));
        let has_source = members.iter().any(|member| {
            let mapped = fs::read_to_string(member.join("dm/name"));
            name(member) == source || mapped.is_ok_and(|mapped| mapped.trim_end() == source)
        });
        if has_source {
            return members.iter().flat_map(|member| disks_under(member)).collect();
        }
    }
    BTreeSet::new()
}

/// Lists a directory that sysfs may omit.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(directory) else {
        return Vec::new();
    };
    entries.flatten().map(|entry| entry.path()).collect()
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTINFO: &str = r"1 0 8:1 / / rw shared:1 - ext4 /fake/sda1 rw
2 1 0:30 / /my\040files rw - btrfs /fake/mapper/crypt rw
3 2 0:31 / /my\040files/tmp rw - tmpfs tmpfs rw
4 1 0:32 / /films rw - zfs tank/films rw
5 1 0:33 / /tank rw - zfs tank rw
6 1 0:34 / /unknown rw - btrfs /fake/root rw
7 1 0:30 /sub /second rw - btrfs /fake/sdc rw";

    fn disks(path: &str, number: &str) -> Vec<String> {
        let sysfs = tempfile::tempdir().unwrap();
        let devices = sysfs.path().join("devices");
        for (link, device) in [
            ("dev/block/8:1", "sda/sda1"),
            ("dev/block/8:2", "sda/sda2"),
            ("dev/block/253:1", "dm-1"),
            ("devices/dm-1/slaves/dm-0", "dm-0"),
            ("devices/dm-0/slaves/md0p1", "md0/md0p1"),
            ("devices/md0/slaves/sda2", "sda/sda2"),
            ("devices/md0/slaves/sdb", "sdb"),
            ("fs/btrfs/one/devices/dm-0", "dm-0"),
            ("fs/btrfs/one/devices/sdc", "sdc"),
            ("fs/btrfs/two/devices/sdd", "sdd"),
        ] {
            let link = sysfs.path().join(link);
            let target = devices.join(device);
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            fs::create_dir_all(&target).unwrap();
            if device.contains('/') {
                fs::write(target.join("partition"), "1\n").unwrap();
            }
            std::os::unix::fs::symlink(target, link).unwrap();
        }
        fs::create_dir(devices.join("dm-0/dm")).unwrap();
        fs::write(devices.join("dm-0/dm/name"), "crypt\n").unwrap();
        Vec::from_iter(resolve(sysfs.path(), MOUNTINFO, Path::new(path), number))
    }

    #[test]
    fn partitions_and_stacked_devices_resolve_to_their_disks() {
        assert_eq!(disks("/", "8:1"), ["sda"]);
        assert_eq!(disks("/home", "8:2"), ["sda"]);
        assert_eq!(disks("/lvm", "253:1"), ["sda", "sdb"]);
    }

    #[test]
    fn btrfs_subvolumes_share_all_member_disks() {
        assert_eq!(disks("/my files/sub", "0:77"), ["sda", "sdb", "sdc"]);
        assert_eq!(disks("/second", "0:78"), ["sda", "sdb", "sdc"]);
        assert_eq!(disks("/unknown/sub", "0:79"), ["0:34"]);
    }

    #[test]
    fn zfs_datasets_share_their_pool() {
        assert_eq!(disks("/films/new", "0:32"), ["zfs:tank"]);
        assert_eq!(disks("/tank", "0:33"), ["zfs:tank"]);
    }

    #[test]
    fn other_file_systems_use_their_device_number() {
        assert_eq!(disks("/my files/tmp", "0:31"), ["0:31"]);
    }
}
