//! The command line: every command, its options, its help and examples.
//!
//! Owns: what may be typed. Never: does any of it; that is `commands`.

mod backup;
mod bench;
mod clock;
mod config;
mod data;
mod disk;
mod drill;
mod guide;
mod log;
mod module;
mod plan;
mod service;
mod upkeep;

pub use backup::BackupCommand;
pub use bench::{BenchCommand, BenchHost};
pub use clock::{Clock, ClockCommand};
pub use config::{ConfigApply, ConfigCommand, ConfigDiff, ConfigSet, ConfigShow};
pub use data::{AtArg, BucketCommand, Cat, Cp, Ls, Rm};
pub use disk::DiskCommand;
pub use drill::Drill;
pub use guide::Guide;
pub use log::{History, LogCommand, LogShow, LogSubcommand, LogVerify, Why};
pub use module::ModuleCommand;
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

use clap::{Args, Subcommand};
use stead_cli::Commands;
use stead_module::Registry;

const AFTER: &str = "\
Examples:
  stead up                                 start a node here; Ctrl-C ends it
  stead bucket create photos
  stead cp -r Pictures photos/2026         store a folder
  stead ls photos/2026/
  stead history photos/2026/cat.jpg        what happened to it
  stead cat --at '2026-11-20 09:00' photos/notes.txt

A command finds its node by --data DIR or STEAD_DATA (the running node's socket
is in that directory), or by --server URL with an access key. Where no node
runs, commands that only read work on the directory.

Exit codes: 0 done, 1 failed, 2 not understood.";

const ABOUT: &str =
    "A datacenter of your own in one binary: S3 storage that remembers how everything got there";

/// The parser of the core's commands and those of all modules.
pub fn parser(modules: &Registry) -> clap::Command {
    let core = Command::augment_subcommands(Global::augment_args(clap::Command::new("stead")));
    let program = modules
        .declared::<Commands>()
        .fold(core, |program, (_, commands)| commands.add_to(program));
    crate::help::grouped(program, modules)
        .about(ABOUT)
        .long_about(None)
        .version(env!("CARGO_PKG_VERSION"))
        .after_help(AFTER)
        .max_term_width(110)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a node: one process, one directory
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
    /// Start a node as one more of a cluster: `up --join` in fewer words
    Join(Join),
    /// Show how the node is
    #[command(after_help = "Examples:\n  stead status\n  stead status --json | jq .free_bytes")]
    Status,
    /// Make, list and delete buckets
    #[command(
        subcommand,
        after_help = "Examples:\n  stead bucket create photos --versioned\n  stead bucket list"
    )]
    Bucket(BucketCommand),
    /// List buckets, or what is in one
    Ls(Ls),
    /// Copy files to, from and within Stead
    Cp(Cp),
    /// Write an object to standard output
    Cat(Cat),
    /// Delete objects
    Rm(Rm),
    /// Show the log of everything that happened; verify it; sign a checkpoint
    Log(LogCommand),
    /// Show all that happened to an object
    History(History),
    /// Explain how an object came to be, with the proof
    Why(Why),
    /// Create, verify and restore backups of the whole cluster
    #[command(
        subcommand,
        after_help = "Examples:\n  stead backup create /mnt/usb/stead\n  stead backup verify /mnt/usb/stead\n  stead backup restore /mnt/usb/stead --data /srv/restored"
    )]
    Backup(BackupCommand),
    /// Make, list and revoke access keys
    #[command(
        subcommand,
        after_help = "Examples:\n  stead key create backup\n  stead key list"
    )]
    Key(KeyCommand),
    /// Print a ticket, with which another machine joins this cluster
    #[command(
        after_help = "Example:\n  stead ticket\n\nThe ticket lets nobody in by itself: the new node shows a code, which `stead\napprove CODE` lets in."
    )]
    Ticket,
    /// Let the node in that shows this code
    Approve(Approve),
    /// Make this node no member of its cluster any more, if others have what it holds
    #[command(
        after_help = "Example:\n  stead leave\n\nWhile it holds what no other node holds, that is refused: `stead node drain`\nhas it give that up first."
    )]
    Leave {
        /// Leave all the same: what only this node holds is lost to the others
        #[arg(long)]
        force: bool,
    },
    /// List, wake, drain and remove the nodes of the cluster
    #[command(
        subcommand,
        after_help = "Examples:\n  stead node list\n  stead node remove 3f9a1c"
    )]
    Node(NodeCommand),
    /// Ask about the cluster as a whole
    #[command(
        subcommand,
        after_help = "Examples:\n  stead cluster status\n  stead cluster can-lose"
    )]
    Cluster(ClusterCommand),
    /// Try what is forecast to be safe: a node, a switch, a breaker fails for a while
    Drill(Drill),
    /// Show the clocks, or confirm the time after a jump or long downtime
    Clock(Clock),
    /// Plan a lab: what it takes, costs and holds, from one inventory file
    #[command(
        subcommand,
        after_help = "Examples:\n  stead plan init\n  stead plan check lab.toml"
    )]
    Plan(PlanCommand),
    /// Verify every block, and name objects with missing blocks
    Scrub(Scrub),
    /// Free the blocks that nothing reaches any more
    Gc(Gc),
    /// Settings that all nodes share
    #[command(
        subcommand,
        after_help = "Examples:\n  stead config show\n  stead config set gc.retention_days 7"
    )]
    Config(ConfigCommand),
    /// List, enable and disable optional services
    #[command(
        subcommand,
        after_help = "Examples:\n  stead module list\n  stead module enable bitswap"
    )]
    Module(ModuleCommand),
    /// The disks that a node keeps blocks on
    #[command(
        subcommand,
        after_help = "Examples:\n  stead disk list\n  stead disk empty /mnt/disk2"
    )]
    Disk(DiskCommand),
    /// Work on views
    #[command(subcommand, after_help = "Example:\n  stead view rebuild")]
    View(ViewCommand),
    /// Examine the directory, the disk, the clock, the log, the views
    #[command(after_help = "Examples:\n  stead doctor\n  stead doctor --data /srv/stead --json")]
    Doctor,
    /// Print a link that opens the web console, signed in
    #[command(
        after_help = "Examples:\n  stead console\n  xdg-open \"$(stead console --json | jq -r .url)\"\n\nThe link works once, within ten minutes, for whoever has it."
    )]
    Console,
    /// Measure this machine
    #[command(
        subcommand,
        after_help = "Examples:\n  stead bench host\n  stead bench host --compare docs/showcases"
    )]
    Bench(BenchCommand),
    /// Show guides: what to do, step by step, and in an outage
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
        walk(&parser(&crate::modules::registry().unwrap()), &mut |command| {
            let name = command.get_name();
            let text = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            assert!(text.starts_with("Example"), "{name}: {text:?}");
            for line in text.lines() {
                assert!(line.chars().count() <= 80, "{name}: {line}");
            }
        });
    }

    #[test]
    fn codes_in_examples_exist() {
        walk(&parser(&crate::modules::registry().unwrap()), &mut |command| {
            let text = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            for code in text.split_whitespace().filter(|word| word.starts_with("STEAD-")) {
                assert!(crate::codes::find(code).is_some(), "{code}");
            }
        });
    }
}
