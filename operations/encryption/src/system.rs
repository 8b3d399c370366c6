//! Finds the devices that hold a directory or the swap.

use crate::finding::{Finding, State};
use crate::mounts::{Mount, Swap, parse_mounts, parse_swaps};
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use std::fs;
use std::path::{Path, PathBuf};

/// A machine's `/proc`, `/sys` and files.
pub struct System {
    /// `/`, or a recorded layout.
    root: PathBuf,
    mounts: Vec<Mount>,
}

pub fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

impl System {
    pub fn new(root: impl Into<PathBuf>) -> Self {
        let root = root.into();
        let mounts = parse_mounts(&fs::read(root.join("proc/self/mountinfo")).unwrap_or_default());
        Self { root, mounts }
    }

    pub fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// The sorted names in a directory.
    pub fn list(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.path(directory)).into_iter().flatten().flatten();
        let mut names = Vec::from_iter(entries.map(|entry| file_name(&entry.path())));
        names.sort();
        names
    }

    /// The mount that holds an absolute path.
    pub fn mount_of(&self, path: &Path) -> Result<&Mount, Finding> {
        let real = self.path(path).canonicalize();
        let real =
            real.map_err(|error| Finding::unknown(format!("an inaccessible path: {}", error.kind())))?;
        // The id is exact even if a later mount hides this one. Kernels before 5.8 do not report it.
        let status = statx(CWD, &real, AtFlags::empty(), StatxFlags::MNT_ID).ok();
        let status = status.filter(|status| status.stx_mask & StatxFlags::MNT_ID.bits() != 0);
        let id = status.map(|status| status.stx_mnt_id);
        let parents = self.mounts.iter().filter(|mount| real.starts_with(self.path(&mount.point)));
        let mount = match id.filter(|_| self.root == Path::new("/")) {
            Some(id) => self.mounts.iter().find(|mount| mount.id == id),
            None => parents.max_by_key(|mount| mount.point.components().count()),
        };
        mount.ok_or_else(|| Finding::unknown("a mount that /proc/self/mountinfo does not list"))
    }

    /// Inspects a file or directory. `depth` counts the layers above it.
    pub fn file(&self, path: &Path, depth: usize) -> Finding {
        let status = statx(CWD, self.path(path), AtFlags::empty(), StatxFlags::empty());
        if status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::ENCRYPTED)) {
            return Finding::new(State::Encrypted, "fscrypt");
        }
        self.mount_of(path).map_or_else(|unknown| unknown, |mount| self.file_system(mount, depth))
    }

    fn file_system(&self, mount: &Mount, depth: usize) -> Finding {
        let kind = mount.kind.as_str();
        let reason = match kind {
            "tmpfs" | "ramfs" | "rootfs" => {
                return Finding::new(State::NotOnDisk, format!("{kind}, in memory"));
            }
            "btrfs" => return self.btrfs(mount, depth).under(kind),
            "zfs" => format!(
                "which /sys does not describe; run `zfs get encryption {}` and `zpool status`",
                mount.source
            ),
            "bcachefs" | "ecryptfs" => "which has its own encryption settings".into(),
            "overlay" | "aufs" | "fuse.fuse-overlayfs" => {
                "whose layers are not visible; check the container's host".into()
            }
            "9p" | "virtiofs" | "vboxsf" => "which the host of this virtual machine stores".into(),
            "nfs" | "nfs4" | "cifs" | "smb3" | "ceph" | "lustre" | "afs" | "fuse.sshfs"
            | "fuse.glusterfs" => "a network file system; check its server".into(),
            _ if kind.starts_with("fuse") => "whose storage only its FUSE program knows".into(),
            _ if mount.device.starts_with("0:") => "which has no block device".into(),
            _ => return self.block_file_system(mount, depth).under(kind),
        };
        Finding::unknown(format!("{kind}, {reason}"))
    }

    fn block_file_system(&self, mount: &Mount, depth: usize) -> Finding {
        let link = self.path(format!("sys/dev/block/{}", mount.device));
        let mut parts = vec![match link.canonicalize() {
            Ok(device) => self.device(&file_name(&device), depth),
            Err(_) => Finding::unknown(format!("device {}, which /sys does not list", mount.device)),
        }];
        // XFS can keep its journal and file contents on further devices.
        let options = mount.options.split(',').filter_map(|option| option.split_once('='));
        let further = options.filter(|(name, _)| ["logdev", "rtdev"].contains(name));
        parts.extend(further.map(|(_, path)| self.device_file(Path::new(path), depth)));
        Finding::combine(parts)
    }

    /// The mount table names only one of the devices.
    fn btrfs(&self, mount: &Mount, depth: usize) -> Finding {
        let members = |id: String| self.list(&format!("sys/fs/btrfs/{id}/devices"));
        let named = self.device_name(Path::new(&mount.source));
        let mut file_systems = self.list("sys/fs/btrfs").into_iter().map(members);
        match named.and_then(|named| file_systems.find(|members| members.contains(&named))) {
            Some(members) => Finding::combine(members.iter().map(|name| self.device(name, depth)).collect()),
            None => Finding::unknown(format!("{}, which /sys/fs/btrfs does not list", mount.source)),
        }
    }

    pub fn swap(&self) -> Finding {
        let Ok(swaps) = fs::read(self.path("proc/swaps")) else {
            return Finding::unknown("/proc/swaps is not readable");
        };
        let inspect = |Swap { path, kind }| match kind.as_str() {
            "partition" => self.device_file(&path, 0),
            "file" => self.file(&path, 0).under(&path.to_string_lossy()),
            _ => Finding::unknown("the container's host manages it"),
        };
        match Vec::from_iter(parse_swaps(&swaps).into_iter().map(inspect)) {
            areas if areas.is_empty() => Finding::new(State::NotOnDisk, "none is active"),
            areas => Finding::combine(areas),
        }
    }
}
