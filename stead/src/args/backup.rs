//! Arguments of `backup`.

use clap::Subcommand;
use std::num::NonZeroUsize;
use std::path::PathBuf;

/// `backup`
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Add a snapshot of the whole cluster to a backup directory
    #[command(after_help = "\
Example:
  stead backup create /mnt/usb/stead

Run it on any member while the cluster is online. Later runs copy only new
data. The backup is not encrypted and includes the cluster's keys.")]
    Create {
        /// A new or empty directory, or an earlier backup of this cluster
        dir: PathBuf,
    },
    /// Read a backup and check every hash; needs no node
    #[command(after_help = "Example:\n  stead backup verify /mnt/usb/stead")]
    Verify {
        /// The backup directory
        dir: PathBuf,
        /// Check only this snapshot [default: all]
        #[arg(long, value_name = "NUMBER")]
        snapshot: Option<u64>,
    },
    /// Restore a snapshot into an empty data directory, as a new cluster
    #[command(after_help = "\
Example:
  stead backup restore /mnt/usb/stead --data /srv/restored
  stead up --data /srv/restored

The new node has its own identity and never contacts the original cluster.")]
    Restore {
        /// The backup directory
        dir: PathBuf,
        /// The snapshot to restore [default: the newest]
        #[arg(long, value_name = "NUMBER")]
        snapshot: Option<u64>,
        /// Finish even if some objects are missing or damaged
        #[arg(long)]
        allow_incomplete: bool,
    },
    /// List the snapshots in a backup
    #[command(after_help = "Example:\n  stead backup list /mnt/usb/stead")]
    List {
        /// The backup directory
        dir: PathBuf,
    },
    /// Delete old snapshots and free their space
    #[command(after_help = "Example:\n  stead backup prune /mnt/usb/stead --keep 30")]
    Prune {
        /// The backup directory
        dir: PathBuf,
        /// Number of complete snapshots to keep, newest first
        #[arg(long, value_name = "COUNT")]
        keep: NonZeroUsize,
    },
}
