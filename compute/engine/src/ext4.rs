//! Creates and mounts ext4 file systems in files.
//!
//! `mount -o loop` and e2fsprogs query every loop device of the machine, so one volume that waits for its node would
//! block them all. These functions touch only their own device.

use crate::programs::{command, output};
use std::io;
use std::path::Path;
use tokio::process::Command;

/// Detaching a device that is open makes the kernel free it after its last use. Prefetching would fill the page cache
/// with the bitmaps of a large file system, and only Linux 5.13 and later can turn it off.
const MOUNT: &str = r#"
device=$0
if [ ! -b "$0" ]; then
    device=$(losetup --find --show $3 "$0") && exec 3<"$device" && losetup --detach "$device" || exit
fi
mount -t ext4 -o "$2,noinit_itable,no_prefetch_block_bitmaps" "$device" "$1" 2>/dev/null ||
    mount -t ext4 -o "$2,noinit_itable" "$device" "$1" || exit
echo "$device"
"#;

/// The command that formats a new file, without its options and the file's path.
pub fn mkfs() -> Command {
    let mut mkfs = command("mkfs.ext4", ["-q", "-F", "-F", "-m0", "-b4096"]);
    // This skips the search for a mount of the file, and the second -F overrides the assumed result.
    mkfs.env("EXT2FS_PRETEND_RO_MOUNT", "1");
    mkfs
}

/// Mounts a block device, or a file with further options for `losetup`. Returns the device.
pub async fn mount(file: &Path, target: &Path, options: &str, loop_options: &str) -> io::Result<String> {
    let mut shell = command("sh", ["-c", MOUNT]);
    output(shell.arg(file).arg(target).args([options, loop_options]), "").await
}

/// Whether a device is larger than its file system.
pub async fn has_room_to_grow(device: &str) -> io::Result<bool> {
    let superblock =
        output(command("od", ["-An", "-v", "-tu4", "--endian=little", "-j1024", "-N1024"]).arg(device), "")
            .await?;
    let sectors = std::fs::read_to_string(device.replace("/dev/", "/sys/block/") + "/size")?;
    let field = |offset: usize| {
        superblock.split_whitespace().nth(offset / 4).and_then(|text| text.parse().ok()).unwrap_or(0_u64)
    };
    let (blocks, sectors_per_block) = (field(0x4) | field(0x150) << 32, 2 << field(0x18).min(6));
    Ok(sectors.trim().parse::<u64>().map_err(io::Error::other)? / sectors_per_block > blocks)
}
