//! Arguments of `backup`.

use clap::Subcommand;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use stead_backups::cli::Source;

/// `backup`
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Add a snapshot of the whole cluster to a directory or a target
    #[command(after_help = "\
Examples:
  stead backup create /mnt/usb/stead
  stead backup create --target cloud

Run it on any member while the cluster is online. Later runs copy only new
data. A backup in DIR is not encrypted and includes the cluster's keys.")]
    Create {
        /// A new or empty directory, or an earlier backup of this cluster
        #[arg(required_unless_present = "target")]
        dir: Option<PathBuf>,
        /// A target, which is encrypted; see `stead backup target`
        #[arg(long, value_name = "NAME", conflicts_with = "dir")]
        target: Option<String>,
    },
    /// Read a backup and check every hash; needs no node
    #[command(after_help = "Example:\n  stead backup verify /mnt/usb/stead")]
    Verify {
        #[command(flatten)]
        source: Source,
        /// Check only this snapshot [default: all]
        #[arg(long, value_name = "NUMBER")]
        snapshot: Option<u64>,
    },
    /// Restore a snapshot as a new cluster, or one bucket into this cluster
    #[command(after_help = "\
Examples:
  stead backup restore /mnt/usb/stead --data /srv/restored
  stead backup restore --kit kit.txt --data /srv/restored
  stead backup restore --target cloud --bucket photos --into photos-old

Without --bucket, the data directory must be empty. The new node has its own
identity and never contacts the original cluster.")]
    Restore {
        #[command(flatten)]
        source: Source,
        /// The snapshot to restore [default: the newest]
        #[arg(long, value_name = "NUMBER")]
        snapshot: Option<u64>,
        /// Finish even if some objects are missing or damaged
        #[arg(long)]
        allow_incomplete: bool,
        /// Restore only this bucket, into the running cluster; existing keys are kept
        #[arg(long, conflicts_with = "allow_incomplete")]
        bucket: Option<String>,
        /// The bucket to restore into [default: the same name]
        #[arg(long, value_name = "BUCKET", requires = "bucket")]
        into: Option<String>,
    },
    /// List the snapshots in a backup
    #[command(after_help = "Example:\n  stead backup list /mnt/usb/stead")]
    List {
        #[command(flatten)]
        source: Source,
    },
    /// Delete old snapshots and free their space
    #[command(after_help = "Example:\n  stead backup prune /mnt/usb/stead --keep 30")]
    Prune {
        /// The backup directory
        dir: PathBuf,
        /// Number of complete snapshots to keep, newest first
        #[arg(long, value_name = "COUNT")]
        keep: NonZeroUsize,
        #[command(flatten)]
        retention: stead_cli::calendar::RetentionArgs,
    },
    #[command(flatten)]
    Targets(stead_backups::cli::Command),
}
