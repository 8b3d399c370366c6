//! Tests on a layout that was recorded in a guest. Other devices and file systems are added to it by hand.

use crate::report::{Disk, inspect};
use crate::system::System;
use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::Path;
use stead_module::health::Verdict;
use tempfile::TempDir;

const RECORDED: &str = include_str!("layout.txt");

fn build(layout: &str) -> (TempDir, System) {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    let create = |path: &str| {
        let path = root.join(&path[1..]);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    };
    for line in layout.lines().map(str::trim).filter(|line| line.starts_with('/')) {
        if let Some((path, target)) = line.split_once(" -> ") {
            fs::create_dir_all(create(target)).unwrap();
            symlink(create(target), create(path)).unwrap();
            continue;
        }
        let (path, text) = line.split_once(" =").unwrap();
        let file = fs::File::options().create(true).append(true).open(create(path));
        writeln!(file.unwrap(), "{}", text.trim()).unwrap();
        if path.ends_with("mountinfo") {
            fs::create_dir_all(create(&format!("{}/x", text.split(' ').nth(5).unwrap()))).unwrap();
        }
    }
    (directory, System::new(root))
}

/// The recorded layout with more lines. Like the service's sandbox, it has no `/dev/mapper`.
fn machine(more: &str) -> (TempDir, System) {
    build(&format!("{RECORDED}/mnt/lvm/image =\n{more}"))
}

fn describe(system: &System, path: &str) -> String {
    let found = system.file(Path::new(path), 0);
    format!("{}: {}", found.state, found.detail)
}

/// Describes a file system that is mounted over the recorded, encrypted `/mnt/lvm`.
fn mounted(device: &str, file_system: &str, more: &str) -> String {
    let mount = format!("/proc/self/mountinfo = 99 26 {device} / /mnt/lvm rw - {file_system}");
    describe(&machine(&format!("{mount}\n{more}")).1, "/mnt/lvm")
}

/// Describes ext4 on a new device.
fn on_device(name: &str, attributes: &[&str]) -> String {
    let home = format!("/sys/devices/virtual/block/{name}");
    let mut more = format!("/sys/class/block/{name} -> {home}\n/sys/dev/block/99:0 -> {home}\n");
    more.extend(attributes.iter().map(|line| format!("{home}/{line}\n")));
    let mount = "/proc/self/mountinfo = 99 1 99:0 / /new rw - ext4 /dev/root rw";
    describe(&machine(&format!("{more}{mount}")).1, "/new")
}

#[test]
fn the_recorded_stacks_are_followed_to_their_disks() {
    let (_root, system) = machine("");
    let cases = [
        ("/var/lib/stead", "not encrypted: ext4 on vdb1"),
        ("/mnt/lvm/x", "encrypted: ext4 on safe-data on pv1 (LUKS2)"),
        ("/mnt/raid", "partly encrypted: ext4 on md0 on half1 (LUKS2) [encrypted] + vdf [not encrypted]"),
        ("/mnt/btrfs", "partly encrypted: btrfs on half2 (LUKS2) [encrypted] + vdh [not encrypted]"),
        ("/mnt/loop", "encrypted: ext4 on loop0 (/mnt/lvm/image) on ext4 on safe-data on pv1 (LUKS2)"),
        ("/mnt/memory", "not on disk: tmpfs, in memory"),
        ("/mnt/custom", "unknown: ext4 on custom, a custom mapping; run `dmsetup table custom`"),
        ("/absent", "unknown: an inaccessible path: entity not found"),
    ];
    for (path, expected) in cases {
        assert_eq!(describe(&system, path), expected);
    }
}

#[test]
fn file_systems_that_hide_their_disks_are_unknown() {
    for (file_system, reason) in [
        ("zfs tank/stead rw", "zfs get encryption tank/stead"),
        ("overlay overlay rw,upperdir=/var/lib/docker/x", "container's host"),
        ("nfs4 nas:/export rw", "network file system"),
        ("virtiofs share rw", "virtual machine"),
        ("fuse.mergerfs a:b rw", "FUSE"),
        ("btrfs /dev/root rw", "does not list"),
        ("future none rw", "no block device"),
    ] {
        let found = mounted("0:70", file_system, "");
        assert!(found.starts_with("unknown") && found.contains(reason), "{found}");
    }
    assert!(mounted("8:99", "ext4 /dev/sdz rw", "").starts_with("unknown"));
    assert!(mounted("253:0", "xfs /dev/dm-0 rw,logdev=/dev/vdb1", "").starts_with("partly"));
    let (_root, without_proc) = build("/data/file =");
    assert!(describe(&without_proc, "/data").starts_with("unknown"));
    assert!(without_proc.swap().detail.contains("not readable"));
}

#[test]
fn only_mappings_with_a_cipher_count() {
    let (plain, luks) = ("slaves/vdf -> /any", "slaves/dm-0 -> /any");
    let cases: [(&str, &[&str], &str); 11] = [
        ("dm-9", &["dm/name = x", "dm/uuid = CRYPT-PLAIN-x", plain], "encrypted"),
        ("dm-9", &["dm/name = x", "dm/uuid = CRYPT-INTEGRITY-x", plain], "not encrypted"),
        ("dm-9", &["dm/name = x", "dm/uuid = CRYPT-VERITY-x", plain], "not encrypted"),
        ("dm-9", &["dm/name = x", "dm/uuid = LVM-x", plain, luks], "partly encrypted"),
        ("dm-9", &["dm/name = x", "dm/uuid = CRYPT-LUKS1-x", "slaves/md0 -> /any"], "encrypted"),
        ("md1", &[luks, "slaves/dm-1 -> /any"], "encrypted"),
        ("md1", &[luks, "slaves/dm-6 -> /any"], "unknown"),
        ("nbd0", &[], "unknown"),
        ("zram0", &["backing_dev = none"], "not on disk"),
        ("zram0", &["backing_dev = /dev/vdb1"], "not encrypted"),
        ("loop9", &["loop/backing_file = /new/x"], "unknown"),
    ];
    for (name, attributes, expected) in cases {
        let found = on_device(name, attributes);
        assert!(found.starts_with(expected), "{attributes:?}: {found}");
    }
}

#[test]
fn every_swap_area_counts() {
    for (area, expected) in [
        ("/dev/dm-0 partition 1 0 -3", "encrypted"),
        ("/vdb1 partition 1 0 -3", "partly encrypted"),
        ("/mnt/raid/x file 1 0 -3", "partly encrypted"),
        ("/only-on-the-host file 1 0 -3", "unknown"),
        ("none virtual 1 0 0", "unknown"),
    ] {
        let (_root, system) = machine(&format!("/proc/swaps = {area}"));
        assert_eq!(system.swap().state.to_string(), expected, "{area}");
    }
}

#[test]
fn linked_parts_and_offline_disks_have_their_own_checks() {
    let (_root, system) = machine("/mnt/lvm/x/log -> /var/lib/stead/x\n/mnt/lvm/x/raft/wal =");
    let disks = [Disk::new("/mnt/lvm/x/blocks".into(), true), Disk::new("/mnt/loop".into(), false)];
    let items = inspect(&system, Path::new("/mnt/lvm/x"), &disks);
    assert!(items.iter().all(|item| item.check(false).verdict == Verdict::Ok));
    let checks = Vec::from_iter(items.iter().map(|item| item.check(true)));
    assert_eq!(
        Vec::from_iter(checks.iter().map(|check| (check.name.as_str(), check.verdict))),
        [
            ("encryption", Verdict::Ok),
            ("encryption /mnt/lvm/x/log", Verdict::Warn),
            ("encryption /mnt/loop", Verdict::Warn),
            ("encryption swap", Verdict::Ok),
        ]
    );
}
