//! Commands on the log and on where things came from.

use clap::{Args, Subcommand};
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
  stead log verify --against /usb/stead.checkpoint"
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
    },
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
    #[command(flatten)]
    pub at: super::AtArg,
}
