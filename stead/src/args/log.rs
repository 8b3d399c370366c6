//! Commands on the log and on where things came from.

use clap::{ArgGroup, Args, Subcommand};
use std::path::PathBuf;

/// `log`
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Examples:
  stead log                                recent events
  stead log --from 1 --json | jq .kind     all events, as stored
  stead log --follow --stream bucket/photos
  stead log verify
  stead log checkpoint > /usb/stead.checkpoint
  stead log verify --against /usb/stead.checkpoint
  stead log archive --backup offsite --older-than 90d"
)]
pub struct LogCommand {
    #[command(subcommand)]
    pub command: Option<LogSubcommand>,
    #[command(flatten)]
    pub show: LogShow,
}

/// Under `log`.
#[derive(Debug, Subcommand)]
pub enum LogSubcommand {
    /// Verify the hash chain and report modified, missing, reordered or truncated lines
    Verify(LogVerify),
    /// Sign the log head; store the result elsewhere to detect rewritten history
    #[command(after_help = "Example:\n  stead log checkpoint > /usb/stead.checkpoint")]
    Checkpoint {
        /// The tenant whose log to use
        #[arg(long, default_value = "main")]
        tenant: String,
        /// Instead, store a signed copy of the cluster's state, from which restores and rebuilds start
        #[arg(long, conflicts_with = "tenant")]
        state: bool,
        /// Trust the running views instead of a replay. Only for a previous state checkpoint that is lost for good
        #[arg(long, requires = "state")]
        from_views: bool,
    },
    /// Move old segments to a store or a backup target, or drop them; without options, show where they are
    Archive(LogArchiveArgs),
}

/// `log archive`
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("destination").args(["store", "backup", "drop"]).requires("limit")),
    group(ArgGroup::new("limit").args(["older_than", "keep"]).multiple(true).requires("destination")),
    after_help = "\
Examples:
  stead log archive
  stead log archive --backup offsite --older-than 90d
  stead log archive --store cold --keep 256MiB
  stead log archive --drop --older-than 365d --dry-run

To archive continuously, set log.archive, and log.keep_days or log.keep_mib."
)]
pub struct LogArchiveArgs {
    /// Move the segments to this external store
    #[arg(long, value_name = "NAME")]
    pub store: Option<String>,
    /// Leave the segments only in this backup target, which must already have them
    #[arg(long, value_name = "TARGET")]
    pub backup: Option<String>,
    /// Delete the segments permanently, including older ones that were archived
    #[arg(long)]
    pub drop: bool,
    /// Segments that were closed longer ago than this: 12h, 90d
    #[arg(long, value_name = "DURATION")]
    pub older_than: Option<String>,
    /// The oldest segments, until the rest takes at most this much on each node: 256MiB
    #[arg(long, value_name = "SIZE")]
    pub keep: Option<stead_units::Size>,
    /// Show what would go without changing anything
    #[arg(long, requires = "destination")]
    pub dry_run: bool,
}

/// `log` itself.
#[derive(Debug, Args)]
pub struct LogShow {
    /// Keep printing new events
    #[arg(short, long)]
    pub follow: bool,
    /// Start at this position [default: the last 20 events]
    #[arg(long, value_name = "POSITION")]
    pub from: Option<u64>,
    /// Only events of this stream: bucket/NAME, key/ACCESSKEY, …
    #[arg(long)]
    pub stream: Option<String>,
    /// The tenant whose log to use [default: your own]
    #[arg(long)]
    pub tenant: Option<String>,
}

/// `log verify`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  stead log verify\n  stead log verify --against /usb/stead.checkpoint")]
pub struct LogVerify {
    /// A signed checkpoint that the log must still contain
    #[arg(long, value_name = "FILE")]
    pub against: Option<PathBuf>,
    /// Only this tenant's log [default: all of them]
    #[arg(long)]
    pub tenant: Option<String>,
    /// Also read and verify the archived segments
    #[arg(long)]
    pub archive: bool,
    /// Also check the state checkpoint and the views against a replay of the log
    #[arg(long)]
    pub replay: bool,
}

/// `history`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  stead history photos/cat.jpg\n  stead history db/shop")]
pub struct History {
    /// BUCKET, BUCKET/KEY, or a resource as KIND/NAME
    pub path: String,
    /// Scan the whole log, including expired states, tags, aborted uploads and routine events
    #[arg(long)]
    pub full: bool,
    /// Like --full, and also read the archived segments
    #[arg(long)]
    pub archive: bool,
    /// The tenant of a KIND/NAME, for the cluster's administrator
    #[arg(long, value_name = "NAME")]
    pub tenant: Option<String>,
}

/// `why`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead why photos/cat.jpg
  stead why app/wiki
  stead why bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4")]
pub struct Why {
    /// BUCKET/KEY, KIND/NAME, a CID, or the id of a stream's event
    #[arg(value_name = "PATH|CID|ID")]
    pub what: String,
    /// The tenant of a KIND/NAME, for the cluster's administrator
    #[arg(long, value_name = "NAME")]
    pub tenant: Option<String>,
    /// Also search the archived segments for a CID
    #[arg(long)]
    pub archive: bool,
    #[command(flatten)]
    pub at: super::AtArg,
}
