//! Arguments of `drill`.

use clap::Args;

/// `drill`
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  stead drill node-2                       isolate node-2 for 30 seconds
  stead drill \"switch attic\" --seconds 60
  stead drill \"circuit kitchen\" --dry-run  show the forecast only
  stead drill --stop                       stop a running drill

A drill runs only if the cluster is forecast to survive it. The affected nodes
are isolated from their peers and reconnect automatically. Meanwhile, this node
writes and reads small objects in a dedicated bucket. Ctrl-C stops the drill.

Exit codes: 0 the result matched the forecast, 1 it did not or the drill was
refused.")]
pub struct Drill {
    /// A node or failure domain from `stead cluster can-lose`
    #[arg(value_name = "TARGET", required_unless_present = "stop")]
    pub what: Option<String>,
    /// Duration in seconds, from 5 to 600
    #[arg(long, default_value_t = 30)]
    pub seconds: u32,
    /// Show the forecast without running the drill
    #[arg(long)]
    pub dry_run: bool,
    /// Stop all running drills
    #[arg(long, conflicts_with = "what")]
    pub stop: bool,
}
