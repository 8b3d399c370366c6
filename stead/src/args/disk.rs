//! Arguments of `disk`.

use clap::Subcommand;
use std::path::PathBuf;

/// Makes a path absolute without accessing it, because its disk may be missing or stalled.
pub fn absolute_path(text: &str) -> Result<String, String> {
    let path = std::path::absolute(text).map_err(|error| format!("invalid path {text:?}: {error}"))?;
    // Collecting the components removes a trailing slash.
    let path: PathBuf = path.components().collect();
    Ok(path.display().to_string())
}

/// `disk`
#[derive(Debug, Subcommand)]
pub enum DiskCommand {
    /// Add disks to the node's pool, and protect its data against disk failures
    #[command(after_help = "\
Examples:
  stead disk add /mnt/stead/a /mnt/stead/b
  sudo stead disk add /dev/sdb --serial WD-1234
  stead disk add --parity 2

The node stays online. The command waits until existing data is protected, and
fails if some stays unprotected. You can repeat it after an interruption. Pool
disks also hold the node's keys. A directory on the system disk stores and
protects nothing: it only lets the data directory fill that disk, and succeeds.

A device is erased, formatted as ext4, and mounted at /mnt/stead/SERIAL through
/etc/fstab. For a directory outside /mnt/stead, the systemd service needs
`stead service install --writable DIR`.")]
    Add {
        /// Existing directories, or block devices to erase
        #[arg(value_name = "PATH", required_unless_present = "parity")]
        paths: Vec<String>,
        /// The number of disk failures to survive, from 0 to 2 [default: unchanged, or 1 for a new pool]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=2))]
        parity: Option<u8>,
        /// Erase the device with this serial number without asking; repeatable
        #[arg(long)]
        serial: Vec<String>,
        /// Lower the parity without verifying the data, or accept a disk with writes that a recovery missed
        #[arg(long)]
        force: bool,
    },
    /// Replace a pool disk, and rebuild its data
    #[command(after_help = "\
Examples:
  stead disk replace /mnt/stead/a /mnt/stead/c
  stead disk replace /mnt/stead/a /mnt/stead/a    a new disk is mounted there
  sudo stead disk replace /mnt/stead/a /dev/sdd

The node stays online. It first reads the other disks, and changes nothing if
data would become unreadable. The command fails if data stays unprotected. You
can repeat it after an interruption.")]
    Replace {
        /// A directory from `stead disk status`; its disk may be missing
        old: String,
        /// An existing directory, or a block device to erase
        new: String,
        /// Erase the device with this serial number without asking
        #[arg(long)]
        serial: Option<String>,
        /// Give up the old disk even if data becomes unreadable
        #[arg(long)]
        force: bool,
    },
    /// Move a pool disk's data to the other disks, and remove it
    #[command(after_help = "\
Examples:
  stead disk remove /mnt/stead/b
  stead disk remove /mnt/stead/a --parity 0

The node stays online. It first reads the other disks, and changes nothing if
data would become unreadable. More disks than the parity must remain.
Afterwards, unmount the disk and delete its line in /etc/fstab.")]
    Remove {
        /// A directory from `stead disk status`; its disk may be missing
        path: String,
        /// The number of disk failures to survive afterwards, from 0 to 2 [default: unchanged]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=2))]
        parity: Option<u8>,
        /// Remove the disk even if data becomes unreadable
        #[arg(long)]
        force: bool,
    },
    /// Show the disks, their fault tolerance and the progress of a rebuild
    #[command(after_help = "Examples:\n  stead disk status\n  stead disk status --json | jq .survives")]
    Status,
    /// Recover a lost data directory from the pool's disks
    #[command(after_help = "\
Example:
  stead disk recover /mnt/stead/a --data /var/lib/stead

Mount all remaining disks first. The data directory must be new or empty.
The command prints the time of the last event that it recovered.
`stead up --from-disk DIR` also starts the node.")]
    Recover {
        /// The directory of any pool disk
        #[arg(value_parser = absolute_path)]
        path: String,
        /// Accept a copy that may be outdated or damaged
        #[arg(long)]
        force: bool,
    },
    /// List the block directories
    #[command(after_help = "\
Examples:
  stead disk list
  stead disk list --json | jq -r '.[] | select(.state == \"away\").path'

`stead disk status` also shows the fault tolerance.")]
    List,
    /// Move all blocks off an online disk, and remove it from the pool
    #[command(after_help = "\
Example:
  stead disk empty /mnt/disk2

This is `stead disk remove`, except that it refuses a disk that is offline.")]
    Empty {
        /// A directory from `stead disk list`
        path: String,
    },
    /// Import lost blocks from the data directory of a removed node
    #[command(after_help = "\
Example:
  stead disk import /mnt/old/var/lib/stead

Stop the removed node, and mount or copy its data directory on a member. Mount
its other disks at their original paths. The command only reads the old data,
and exits with 1 if blocks are still missing. You can repeat it.")]
    Import {
        /// The old data directory, on the node that receives the command
        #[arg(value_name = "DIR")]
        path: String,
    },
    /// Give the disks to a data directory that was moved, copied or damaged
    #[command(after_help = "\
Example:
  stead disk claim --data /var/lib/stead

Run it on a stopped copy of the data directory, and only if the original is
gone. The command also accepts a damaged file that no mounted disk can repair.")]
    Claim {
        /// Accept a copy that may be older than the pool; objects written after it was made are lost
        #[arg(long)]
        force: bool,
    },
}
