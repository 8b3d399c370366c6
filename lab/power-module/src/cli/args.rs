//! Commands about power.

use clap::{Args, Subcommand};

/// `power`
#[derive(Debug, Subcommand)]
pub enum PowerCommand {
    /// Show current meter and UPS readings
    Read(PowerRead),
    /// Wake offline nodes in groups, without overloading a circuit
    Start(PowerStart),
}

/// `power start`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead power start --dry-run      show the order, load and delays
  stead power start

Voters start first, then other nodes by priority (power.ups_nodes). Groups start
power.start_seconds apart. Nodes on a UPS are woken automatically when mains
power returns.")]
pub struct PowerStart {
    /// Only show the order
    #[arg(long)]
    pub dry_run: bool,
    /// Do not wait for the nodes to come online
    #[arg(long, conflicts_with = "dry_run")]
    pub no_wait: bool,
}

/// `power read`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead power read --shelly http://10.0.0.5
  stead power read --nut 10.0.0.4 --json | jq .ups
  stead power read --rapl --hwmon --ipmi       read local sensors

Each source is queried once, with a 2-second timeout (IPMI: 5). Options can be
repeated. Put credentials in the address: http://USER:PASSWORD@HOST. Other local
users can see them while the command runs.

Exit codes: 0 success, 1 a source failed or a UPS state is unknown, 2 invalid
arguments.")]
#[group(required = true, multiple = true)]
pub struct PowerRead {
    /// A Shelly plug or meter, of any generation
    #[arg(long, value_name = "URL")]
    pub shelly: Vec<String>,
    /// A Tasmota device
    #[arg(long, value_name = "URL")]
    pub tasmota: Vec<String>,
    /// The UPSes of a NUT server
    #[arg(long, value_name = "HOST[:PORT]")]
    pub nut: Vec<String>,
    /// Local CPU energy counters (Intel and AMD; requires root)
    #[arg(long)]
    pub rapl: bool,
    /// Local power sensors
    #[arg(long)]
    pub hwmon: bool,
    /// The local management controller, through ipmitool
    #[arg(long)]
    pub ipmi: bool,
}
