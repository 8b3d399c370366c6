//! Commands that measure.

use clap::{Args, Subcommand};
use std::path::PathBuf;

/// `bench`
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Measure hashing, disk, network and power use
    Host(BenchHost),
}

/// `bench host`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead bench host
  stead bench host --write attic.toml      save the results as a showcase
  stead bench host --compare docs/showcases
  stead bench host --dir /mnt/new --quick
  stead bench host --peer http://10.0.0.2:7300

The benchmark takes about ten seconds and uses a temporary file of up to 256
MiB. Run it on an idle machine. Power is read from RAPL (requires root) or
hardware sensors, if available.")]
pub struct BenchHost {
    /// Directory for the disk test [default: the data directory if it exists, otherwise the current one]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Run a shorter, less precise test: about three seconds and 64 MiB
    #[arg(long)]
    pub quick: bool,
    /// Machine name in the results [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Save the results to a new showcase file
    #[arg(long, value_name = "FILE")]
    pub write: Option<PathBuf>,
    /// Compare with a showcase file, or a directory of them
    #[arg(long, value_name = "FILE|DIR")]
    pub compare: Option<PathBuf>,
    /// Measure the round-trip time to this node
    #[arg(long, value_name = "URL")]
    pub peer: Option<String>,
}
