//! File systems with a size limit. Each is a sparse file on a loop device, so it needs no quota support on the node.

use crate::{ext4, ignore_missing, is_mount_point, list, programs};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use stead_runtime::durable::sync_parent;

/// The default size of a writable layer.
const DEFAULT_BYTES: u64 = 20 << 30;
const MIN_BYTES: u64 = 16 << 20;
/// An explicit size leaves this much of the node's disk free.
const RESERVE_BYTES: u64 = 1 << 30;
/// Nothing is written in advance, so formatting takes milliseconds.
const FORMAT_OPTIONS: &str = "-i 8192 -T default -O sparse_super2,^resize_inode \
    -E lazy_itable_init=1,lazy_journal_init=1,nodiscard,num_backup_sb=0";

fn size(wanted: Option<u64>, free: u64) -> u64 {
    let bytes = match wanted {
        Some(bytes) => bytes.min(free.saturating_sub(RESERVE_BYTES).max(free / 2)),
        None => DEFAULT_BYTES.min(free / 2),
    };
    bytes.max(MIN_BYTES)
}

/// The loop device that still has `file`, because a process has kept an unmounted file system in use. The device stays
/// attached while the returned handle is open.
fn attached_device(file: &Path) -> io::Result<Option<(PathBuf, File)>> {
    let file = file.canonicalize()?;
    let devices = Path::new("/sys/block");
    let has_file = |name: &str| {
        let backing = fs::read_to_string(devices.join(name).join("loop/backing_file"));
        backing.is_ok_and(|path| Path::new(path.trim_end_matches('\n')) == file)
    };
    let Some(name) = list(devices).into_iter().find(|name| has_file(name)) else {
        return Ok(None);
    };

    // The kernel may have freed the device, and given it to another file, before it was opened.
    let device = Path::new("/dev").join(&name);
    match File::open(&device) {
        Ok(handle) => Ok(has_file(&name).then_some((device, handle))),
        Err(error) if has_file(&name) => Err(error),
        Err(_) => Ok(None),
    }
}

/// Mounts the file system in `TARGET.img`, and creates it if needed. The inner error means that this machine cannot use
/// such files, and leaves `target` a plain directory.
pub async fn mount(target: &Path, wanted: Option<u64>) -> io::Result<io::Result<()>> {
    let (file, partial) = (target.with_extension("img"), target.with_extension("new"));
    unmount(target).await?;
    fs::create_dir_all(target)?;
    let is_new = !file.try_exists()?;
    if is_new {
        if programs::find("mkfs.ext4").is_none() {
            return Ok(Err(io::Error::other("the node lacks the package e2fsprogs")));
        }
        File::create(&partial)?.set_len(size(wanted, stead_runtime::free_bytes(target)?))?;
        programs::output(ext4::mkfs().args(FORMAT_OPTIONS.split_whitespace()).arg(&partial), "").await?;
        fs::rename(partial, &file)?;
        let renamed = file.clone();
        stead_runtime::blocking(move || sync_parent(&renamed)).await?;
    }

    // Two loop devices on one file would corrupt it, whereas two mounts of one device share the file system.
    let attached = attached_device(&file)?;
    let source = attached.as_ref().map_or(&file, |(device, _)| device);
    // With `discard`, deleted files return their space to the node.
    let mounted = ext4::mount(source, target, "discard,errors=remount-ro", "").await;
    match mounted {
        Err(error) if is_new => ignore_missing(fs::remove_file(file)).map(|()| Err(error)),
        mounted => mounted.map(|_| Ok(())),
    }
}

/// Detaches a mount, if there is one. The kernel frees its loop device after the last use.
pub async fn unmount(target: &Path) -> io::Result<()> {
    if is_mount_point(target) {
        programs::run("umount", &[&"--lazy", &target]).await?;
    }
    Ok(())
}
