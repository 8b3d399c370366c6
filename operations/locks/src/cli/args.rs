//! `lock`: named locks for programs.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

/// `lock`
#[derive(Debug, Subcommand)]
pub enum LockCommand {
    /// Run a command while holding a lock
    Run(LockRun),
    /// List held locks
    #[command(after_help = "Example:\n  stead lock list")]
    List,
    /// Show a lock's holder; exit with 1 if it is not held
    #[command(after_help = "Example:\n  stead lock show backup")]
    Show {
        /// The lock's name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
    /// Acquire a lock and print its token; it expires unless renewed
    #[command(after_help = "\
Example:
  token=$(stead lock acquire backup --ttl 60)
  stead lock renew backup $token
  stead lock release backup $token")]
    Acquire {
        /// The lock's name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        options: AcquireOptions,
    },
    /// Renew a lock's lease
    #[command(after_help = "Example:\n  stead lock renew backup 4711")]
    Renew {
        /// The lock's name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// The token from `stead lock acquire`
        token: u64,
    },
    /// Release a lock
    #[command(after_help = "Example:\n  stead lock release backup 4711")]
    Release {
        /// The lock's name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// The token from `stead lock acquire`
        token: u64,
    },
    /// Force the release of a lock
    #[command(after_help = "\
Example:
  stead lock break backup

The holder keeps running until its next renewal fails, so make sure that it has
stopped. Writes with its token are rejected immediately.")]
    Break {
        /// The lock's name
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
}

/// Options for acquiring a lock.
#[derive(Clone, Debug, Args)]
pub struct AcquireOptions {
    /// Lease duration, in seconds or with a unit
    #[arg(long, value_name = "DURATION", default_value_t = 15, value_parser = lease_seconds)]
    pub ttl: u64,
    /// Maximum time to wait for the lock [default: no limit]
    #[arg(long, value_name = "DURATION", conflicts_with = "no_wait", value_parser = stead_units::parse_seconds)]
    pub wait: Option<u64>,
    /// Fail immediately if the lock is held
    #[arg(short, long)]
    pub no_wait: bool,
    /// Display name of the holder [default: host and process]
    #[arg(long, value_name = "TEXT")]
    pub owner: Option<String>,
}

/// `lock run`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead lock run backup -- restic backup /home
  stead lock run --no-wait nightly -- ./nightly.sh
  stead lock run --wait 60 --ttl 30 deploy -- make deploy

The command runs with STEAD_LOCK_NAME and STEAD_LOCK_TOKEN set. A write with the
header `x-stead-lock: NAME=TOKEN` is rejected once the lock is lost. The lease
is renewed while the command runs. If it is about to expire, the command
receives SIGTERM and is killed before another client can acquire the lock.

Exit code: that of the command, 128 plus the signal number if it was killed, or
1 if the lock was not acquired or was lost.")]
pub struct LockRun {
    /// The lock's name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    #[command(flatten)]
    pub options: AcquireOptions,
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

fn lease_seconds(text: &str) -> Result<u64, String> {
    match stead_units::parse_seconds(text)? {
        seconds @ 1..=86_400 => Ok(seconds),
        _ => Err("a lease lasts from 1s to 1d".into()),
    }
}
