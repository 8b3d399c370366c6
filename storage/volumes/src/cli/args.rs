//! The arguments of `stead volume`.

use clap::Subcommand;
use std::path::PathBuf;
use std::str::FromStr;
use stead_cli::calendar::{CronArgs, RetentionArgs};
use stead_units::{Period, Size};

#[derive(Subcommand)]
pub enum Command {
    /// Manage block volumes and their snapshots
    #[command(
        subcommand,
        after_help = "Examples:
  stead volume create vm1 --size 10G
  sudo qemu-img info nbd://127.0.0.1/vm1

Nodes serve volumes over NBD when started with `--enable nbd`."
    )]
    Volume(Action),
}

#[derive(Subcommand)]
pub enum Action {
    /// Create an empty, thin-provisioned volume
    #[command(after_help = "Example:\n  stead volume create vm1 --size 10G")]
    Create {
        /// The name, which is also the NBD export name
        name: String,
        /// The size, such as 10G (binary) or 10GB (decimal)
        #[arg(long, value_parser = parse_size)]
        size: u64,
        /// Acknowledge writes before they are durable; a node failure then loses unflushed writes
        #[arg(long)]
        write_back: bool,
        /// Make the volume an RBD image in the pool of this Ceph store
        #[arg(long)]
        store: Option<String>,
    },
    /// List the volumes
    #[command(after_help = "Example:\n  stead volume list")]
    List,
    /// Show a volume's settings and attachment
    #[command(after_help = "Example:\n  stead volume show vm1")]
    Show {
        /// The volume
        name: String,
    },
    /// Change a volume's cache mode, from its next attachment on
    #[command(after_help = "Example:\n  stead volume set vm1 --write-back true")]
    Set {
        /// The volume
        name: String,
        /// Whether to acknowledge writes before they are durable
        #[arg(long, action = clap::ArgAction::Set, required = true)]
        write_back: bool,
    },
    /// Change a volume's size; a client sees it after reconnecting
    #[command(after_help = "Example:\n  stead volume resize vm1 --size 20G")]
    Resize {
        /// The volume
        name: String,
        /// The new size
        #[arg(long, value_parser = parse_size)]
        size: u64,
        /// Allow a smaller size, which discards the data beyond it
        #[arg(long)]
        shrink: bool,
    },
    /// Move a volume to the trash
    #[command(visible_alias = "rm", after_help = "Example:\n  stead volume delete vm1 --snapshots")]
    Delete {
        /// The volume
        name: String,
        /// Also delete its snapshots
        #[arg(long)]
        snapshots: bool,
    },
    /// Disconnect a volume's client
    #[command(after_help = "Example:\n  stead volume detach vm1")]
    Detach {
        /// The volume
        name: String,
        /// Discard recent writes whose journal replicas are permanently lost
        #[arg(long)]
        force: bool,
    },
    /// Print the export name with which a remote client authenticates
    #[command(after_help = "Example:
  stead volume token vm1 --key ACCESS_KEY

The name is a secret. It works for this volume and its snapshots until the
key is revoked.")]
    Token {
        /// The volume, or VOLUME@SNAPSHOT
        name: String,
        /// The access key that the client acts as
        #[arg(long = "key", value_name = "ACCESS_KEY")]
        key: String,
    },
    /// Create a volume from a raw disk image or a block device
    #[command(after_help = "Example:\n  stead volume import vm1 debian.raw")]
    Import {
        /// The new volume
        name: String,
        /// The image
        file: PathBuf,
    },
    /// Write a volume or snapshot to a new, sparse raw image
    #[command(after_help = "Example:\n  stead volume export vm1@monday vm1.raw")]
    Export {
        /// The volume, or VOLUME@SNAPSHOT
        name: String,
        /// The file to create
        file: PathBuf,
    },
    /// Manage a volume's snapshots
    #[command(
        subcommand,
        after_help = "Examples:
  stead volume snapshot create vm1@monday
  stead volume snapshot schedule vm1 --every 1h --keep 24"
    )]
    Snapshot(SnapshotAction),
}

#[derive(Subcommand)]
pub enum SnapshotAction {
    /// Take a snapshot, also while the volume is attached
    #[command(after_help = "Example:\n  stead volume snapshot create vm1@monday")]
    Create {
        /// VOLUME@SNAPSHOT
        snapshot: SnapshotName,
    },
    /// List a volume's snapshots, oldest first
    #[command(after_help = "Example:\n  stead volume snapshot list vm1")]
    List {
        /// The volume
        name: String,
    },
    /// Delete a snapshot; its clones are unaffected
    #[command(visible_alias = "rm", after_help = "Example:\n  stead volume snapshot delete vm1@monday")]
    Delete {
        /// VOLUME@SNAPSHOT
        snapshot: SnapshotName,
    },
    /// List the byte ranges that changed since a snapshot
    #[command(after_help = "Example:\n  stead volume snapshot diff vm1@monday --to tuesday")]
    Diff {
        /// VOLUME@SNAPSHOT
        snapshot: SnapshotName,
        /// Compare with this snapshot instead of the current content
        #[arg(long, value_name = "SNAPSHOT")]
        to: Option<String>,
    },
    /// Create a volume that shares a snapshot's blocks
    #[command(after_help = "Example:\n  stead volume snapshot clone vm1@monday vm2")]
    Clone {
        /// VOLUME@SNAPSHOT
        snapshot: SnapshotName,
        /// The new volume
        name: String,
    },
    /// Roll a detached volume back to a snapshot, after taking a snapshot of its current content
    #[command(after_help = "Example:\n  stead volume snapshot restore vm1@monday")]
    Restore {
        /// VOLUME@SNAPSHOT
        snapshot: SnapshotName,
    },
    /// Take snapshots automatically
    #[command(after_help = "Examples:
  stead volume snapshot schedule vm1 --every 1h --keep 24
  stead volume snapshot schedule vm1 --cron '0 3 * * *' --keep-weekly 8
  stead volume snapshot schedule vm1 --off")]
    Schedule {
        /// The volume
        name: String,
        /// The interval, such as 1h or 1d
        #[arg(long, value_name = "TIME", required_unless_present_any = ["off", "keep", "CronArgs", "RetentionArgs"])]
        every: Option<Period>,
        /// The number of scheduled snapshots to keep [default: the current number, or 24]
        #[arg(long)]
        keep: Option<u32>,
        #[command(flatten)]
        cron: CronArgs,
        #[command(flatten)]
        retention: RetentionArgs,
        /// Stop taking snapshots, and keep the existing ones
        #[arg(long, conflicts_with_all = ["every", "keep", "CronArgs", "RetentionArgs"])]
        off: bool,
    },
}

/// A volume and one of its snapshots.
#[derive(Clone)]
pub struct SnapshotName(pub String, pub String);

impl FromStr for SnapshotName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts =
            text.split_once('@').filter(|(volume, snapshot)| !volume.is_empty() && !snapshot.is_empty());
        let (volume, snapshot) = parts.ok_or("expected VOLUME@SNAPSHOT, such as vm1@monday")?;
        Ok(Self(volume.to_owned(), snapshot.to_owned()))
    }
}

/// Single-letter units are binary, as in `qemu-img` and `lvcreate`.
fn parse_size(text: &str) -> Result<u64, &'static str> {
    let unit = if text.ends_with(|c: char| c.is_ascii_digit()) { "B" } else { "" };
    format!("{text}{unit}")
        .parse()
        .map(|Size(bytes)| bytes)
        .map_err(|_| "expected a size such as 512M, 10G or 10GB")
}
