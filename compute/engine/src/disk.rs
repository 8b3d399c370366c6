//! File systems with a size limit. Each is a sparse file on a loop device, so it needs no quota support on the node.

use crate::{ext4, ignore_missing, is_mount_point, programs};
use std::fs::{self, File};
use std::io;
use std::path::Path;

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
    }
    // With `discard`, deleted files return their space to the node.
    match ext4::mount(&file, target, "discard,errors=remount-ro", "").await {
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
