//! The command line: every command, its options, its help and examples.
//!
//! Owns: what may be typed. Never: does any of it; that is `commands`.

mod backup;
mod bench;
mod clock;
mod config;
mod context;
mod data;
mod disk;
mod drill;
mod guide;
mod log;
mod module;
mod parser;
#[cfg(feature = "lab")]
mod plan;
mod service;
mod upkeep;

pub use backup::{BackupCommand, BackupRestore};
pub use bench::{BenchCommand, BenchHost};
pub use clock::{Clock, ClockCommand};
pub use config::{ConfigApply, ConfigCommand, ConfigDiff, ConfigSet, ConfigShow};
pub use context::ContextCommand;
pub use data::{AtArg, BucketCommand, Cat, Cp, Ls, Rm, Undelete};
pub use disk::{DiskCommand, absolute_path};
pub use drill::Drill;
pub use guide::Guide;
pub use log::{History, LogArchiveArgs, LogCommand, LogShow, LogSubcommand, LogVerify, Why};
pub use module::ModuleCommand;
pub use parser::{command_name, parse, parser};
#[cfg(feature = "lab")]
pub use plan::{
    PlanApply, PlanCheck, PlanCommand, PlanDesign, PlanDiff, PlanDraw, PlanExport, PlanImport, PlanInit,
    PlanLose, PlanParts, PlanPicture, PlanReport, PlanTheme, PlanWhatIf,
};
pub use service::{ServiceCommand, ServiceInstall};
pub use upkeep::{
    Approve, ClusterCommand, Completions, Explain, Gc, Join, KeyCommand, Man, NEARBY, NodeCommand, Scrub, Up,
    ViewCommand,
};

pub use stead_cli::Global;

use clap::Subcommand;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a node
    Up(Up),
    /// Stop a node after its running requests finish
    #[command(after_help = "\
Examples:
  stead stop
  stead stop --data /srv/stead

Waits until a local node has released its data directory. To stop every node,
use `stead cluster stop`.")]
    Stop,
    /// Install or remove the systemd service
    #[command(
        subcommand,
        after_help = "Examples:\n  sudo stead service install\n  sudo stead service uninstall"
    )]
    Service(ServiceCommand),
    /// Start a node and join a cluster (same as `up --join`)
    Join(Join),
    /// Show the node's status
    #[command(after_help = "Examples:\n  stead status\n  stead status --json | jq .free_bytes")]
    Status,
    /// Create, list, configure and delete buckets
    #[command(
        subcommand,
        after_help = "Examples:\n  stead bucket create photos --versioned\n  stead bucket list"
    )]
    Bucket(BucketCommand),
    /// List buckets or objects
    Ls(Ls),
    /// Copy files to, from and within Stead
    Cp(Cp),
    /// Write an object to standard output
    Cat(Cat),
    /// Delete objects
    Rm(Rm),
    /// Bring deleted objects back
    Undelete(Undelete),
    /// Show or verify the event log, or sign a checkpoint
    Log(LogCommand),
    /// Show the history of an object or any resource
    History(History),
    /// Show the last change to an object or resource, with a proof and its causes
    Why(Why),
    /// Create, verify and restore backups of the whole cluster
    #[command(
        subcommand,
        after_help = "Examples:\n  stead backup create /mnt/usb/stead\n  stead backup verify /mnt/usb/stead\n  stead backup restore /mnt/usb/stead --data /srv/restored"
    )]
    Backup(BackupCommand),
    /// Manage access keys
    #[command(subcommand, after_help = "Examples:\n  stead key create backup\n  stead key list")]
    Key(KeyCommand),
    /// Print a ticket for joining this cluster
    #[command(
        after_help = "Example:\n  stead ticket\n\nA ticket alone does not grant membership. The new node prints a code, which you\nconfirm with `stead approve CODE`."
    )]
    Ticket,
    /// Approve a node's request to join
    Approve(Approve),
    /// Remove this node from its cluster
    #[command(
        after_help = "Example:\n  stead leave\n\nThe command fails if this node has the only replica of any data. Run\n`stead node drain` first."
    )]
    Leave {
        /// Leave even if the cluster loses data stored only on this node
        #[arg(long)]
        force: bool,
    },
    /// List, wake, drain and remove the nodes of the cluster
    #[command(subcommand, after_help = "Examples:\n  stead node list\n  stead node remove 3f9a1c")]
    Node(NodeCommand),
    /// Inspect, stop or recover the cluster
    #[command(subcommand, after_help = "Examples:\n  stead cluster status\n  stead cluster can-lose")]
    Cluster(ClusterCommand),
    /// Simulate the failure of a node, switch or circuit
    Drill(Drill),
    /// Show the clocks, or confirm the time after a clock jump
    Clock(Clock),
    /// Plan power, cost and capacity from an inventory file
    #[command(subcommand, after_help = "Examples:\n  stead plan init\n  stead plan check lab.toml")]
    #[cfg(feature = "lab")]
    Plan(PlanCommand),
    /// Verify all blocks and report damaged objects
    Scrub(Scrub),
    /// Delete unreferenced blocks to free space
    Gc(Gc),
    /// Show and change settings
    #[command(
        subcommand,
        after_help = "Examples:\n  stead config show\n  stead config set gc.retention_days 7"
    )]
    Config(ConfigCommand),
    /// List, enable and disable optional services
    #[command(subcommand, after_help = "Examples:\n  stead module list\n  stead module enable bitswap")]
    Module(ModuleCommand),
    /// Manage a node's storage disks
    #[command(
        subcommand,
        after_help = "Examples:\n  stead disk status\n  stead disk add /mnt/stead/a /mnt/stead/b"
    )]
    Disk(DiskCommand),
    /// Rebuild the views derived from the log
    #[command(subcommand, after_help = "Example:\n  stead view rebuild")]
    View(ViewCommand),
    /// Run health checks
    #[command(after_help = "Examples:\n  stead doctor\n  stead doctor --data /srv/stead --json")]
    Doctor,
    /// Print a sign-in link for the web console
    #[command(
        after_help = "Examples:\n  stead console\n  xdg-open \"$(stead console --json | jq -r .url)\"\n\nAnyone with the link can sign in. It works once and expires in ten minutes."
    )]
    Console,
    /// Save and select remote clusters
    #[command(
        subcommand,
        after_help = "Examples:\n  stead context add prod --server https://10.0.0.1:7301 --ca-cert ca.pem\n  stead context use prod"
    )]
    Context(ContextCommand),
    /// Benchmark this machine
    #[command(
        subcommand,
        after_help = "Examples:\n  stead bench host\n  stead bench host --compare docs/showcases"
    )]
    Bench(BenchCommand),
    /// Read the built-in guides
    Guide(Guide),
    /// Explain an error code
    Explain(Explain),
    /// Print the version and the supported data formats
    #[command(after_help = "Examples:\n  stead version\n  stead version --json")]
    Version,
    /// Print shell completions
    Completions(Completions),
    /// Print the manual page
    Man(Man),
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every command with a text of its own below its options.
    fn walk(command: &clap::Command, check: &mut dyn FnMut(&clap::Command)) {
        check(command);
        for below in command.get_subcommands() {
            walk(below, check);
        }
    }

    #[test]
    fn every_command_has_an_example_that_fits_a_terminal() {
        let mut problems = Vec::new();
        walk(&parser(&crate::modules::registry().unwrap()), &mut |command| {
            let name = command.get_name();
            let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            if !text.starts_with("Example") {
                problems.push(format!("{name} has no example"));
            }
            let long = text.lines().filter(|line| line.chars().count() > 80);
            problems.extend(long.map(|line| format!("{name} exceeds 80 columns: {line}")));
        });
        assert!(problems.is_empty(), "{problems:#?}");
    }

    /// Clap would copy such an argument's value into the global option.
    #[test]
    fn no_argument_has_the_id_of_a_global_option() {
        let mut clashes = Vec::new();
        walk(&parser(&crate::modules::registry().unwrap()), &mut |parent| {
            let globals = parent.get_arguments().filter(|option| option.is_global_set());
            let ids: Vec<_> = globals.map(clap::Arg::get_id).collect();
            for child in parent.get_subcommands() {
                walk(child, &mut |command| {
                    let same = command.get_arguments().filter(|own| ids.contains(&own.get_id()));
                    clashes.extend(same.map(|own| format!("{}: {}", command.get_name(), own.get_id())));
                });
            }
        });
        assert!(clashes.is_empty(), "{clashes:#?}");
    }

    #[test]
    fn codes_in_examples_exist() {
        walk(&parser(&crate::modules::registry().unwrap()), &mut |command| {
            let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            for code in text.split_whitespace().filter(|word| word.starts_with("STEAD-")) {
                assert!(crate::codes::explain(code).is_some(), "{code}");
            }
        });
    }
}
