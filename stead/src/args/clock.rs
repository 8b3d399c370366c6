//! Arguments of `clock`.

use clap::{Args, Subcommand};

/// `clock`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead clock
  stead clock --json | jq .retention_lag_seconds
  stead clock confirm

Expiry, pruning and object locks use retention time, which does not follow
a clock jump until a quorum or the operator confirms it.")]
pub struct Clock {
    #[command(subcommand)]
    pub command: Option<ClockCommand>,
}

/// Subcommands of `clock`.
#[derive(Debug, Subcommand)]
pub enum ClockCommand {
    /// Confirm that the node's system clock is correct
    #[command(after_help = "\
Example:
  stead clock confirm

Check the system time with `stead clock` first. Objects that are due by that
time expire and their locks end. This cannot be undone.")]
    Confirm,
}
