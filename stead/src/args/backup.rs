//! Arguments of `backup`.

use clap::Subcommand;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use stead_backup_targets::cli::Source;

/// `backup`
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Add a snapshot of the whole cluster to a directory or a target
    #[command(after_help = "\
Examples:
  stead backup create
  stead backup create /mnt/usb/stead
  stead backup create /mnt/usb/stead --new     on a new disk at the same path
  stead backup create --target cloud

Run it on any member while the cluster is online. Later runs copy only new
data. A backup in DIR is not encrypted and includes the cluster's keys.")]
    Create {
        /// A new or empty directory, or an earlier backup of this cluster
        dir: Option<PathBuf>,
        /// Begin a new backup in DIR, although that path held one before
        #[arg(long, requires = "dir", conflicts_with = "target")]
        new: bool,
        /// A target, which is encrypted; see `stead backup target` [default: the only one]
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
    /// Restore a snapshot as a new cluster, or one resource into this cluster
    #[command(after_help = "\
Examples:
  stead backup restore /mnt/usb/stead --data /srv/restored
  stead backup restore --kit kit.txt --data /srv/restored
  stead backup restore --kit kit.txt --disk /mnt/stead/a --disk /mnt/stead/b
  stead backup restore /mnt/usb/stead --data /srv/test --drill
  stead backup restore /mnt/usb/stead --only db/shop --as shop-old
  stead backup restore /mnt/usb/stead --only tenant/acme --as acme2
  stead backup restore --target cloud --bucket photos --into photos-old

Without --only or --bucket, the data directory must be empty. The new node has
its own identity and never contacts the original cluster. The command checks the
space before it copies, and resumes if you repeat it.")]
    Restore(BackupRestore),
    /// Restore a file or folder from a target into its bucket
    #[command(after_help = "\
Examples:
  stead backup restore-files home/ann/tax.pdf --target cloud
  stead backup restore-files home/ann/ --target cloud --replace --dry-run

Missing and unreadable files return with their permissions and parent folders.
Files that were added since the backup stay.")]
    RestoreFiles(stead_backup_targets::RestoreFilesArgs),
    /// End a restore drill: start its apps, schedules, webhooks and alerts
    #[command(after_help = "Example:\n  stead backup promote --data /srv/restored")]
    Promote,
    /// List the snapshots in a backup; by default, in the only target
    #[command(
        mut_group("backup", |group| group.required(false)),
        after_help = "Examples:\n  stead backup list\n  stead backup list /mnt/usb/stead"
    )]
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
    Targets(stead_backup_targets::cli::Command),
    #[command(flatten)]
    Kits(stead_backup_targets::cli::KitCommand),
}

/// `backup restore`
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("single").args(["only", "bucket"]).conflicts_with_all(["allow_incomplete", "drill", "disks", "parity"]))]
pub struct BackupRestore {
    #[command(flatten)]
    pub source: Source,
    /// The snapshot to restore [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    pub snapshot: Option<u64>,
    /// Finish even if some objects are missing or damaged
    #[arg(long)]
    pub allow_incomplete: bool,
    /// Restore into a pool with this mounted disk; repeatable
    #[arg(long = "disk", value_name = "DIR", value_parser = super::absolute_path, conflicts_with_all = ["name", "tenant", "into"])]
    pub disks: Vec<String>,
    /// The number of disk failures that the pool survives [default: as in the backup, or 1]
    #[arg(long, value_name = "N", requires = "disks", conflicts_with_all = ["name", "tenant", "into"])]
    pub parity: Option<u8>,
    /// Make a test copy, which runs and sends nothing until `stead backup promote`
    #[arg(long)]
    pub drill: bool,
    /// Do not ask whether a full restore is a drill
    #[arg(short, long)]
    pub yes: bool,
    /// Restore only this resource, into the running cluster: db/shop, app/wiki, tenant/acme, …
    #[arg(long, value_name = "KIND/NAME")]
    pub only: Option<String>,
    /// The name that the resource gets [default: the same name]
    #[arg(long = "as", value_name = "NAME", requires = "only", conflicts_with_all = ["bucket", "drill", "allow_incomplete"])]
    pub name: Option<String>,
    /// The tenant of the resource or bucket
    #[arg(long, value_name = "NAME", requires = "single", conflicts_with_all = ["drill", "allow_incomplete"])]
    pub tenant: Option<stead_event::Tenant>,
    /// Restore only this bucket, into the running cluster; existing keys are kept
    #[arg(long)]
    pub bucket: Option<String>,
    /// The bucket to restore into [default: the same name]
    #[arg(long, value_name = "BUCKET", requires = "bucket", conflicts_with_all = ["only", "drill"])]
    pub into: Option<String>,
}
