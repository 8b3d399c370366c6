//! The commands: each asks a node (or a directory) and prints what it answers.
//!
//! Never: touches a data directory's files itself; that is the node's, through its API. Those of `plan`, `guide` and `bench` need no
//! node.

mod backup;
mod bench;
mod bucket;
mod can_lose;
mod cat;
mod clock;
mod cluster;
mod cluster_links;
mod cluster_status;
pub(crate) mod config;
mod confirm;
mod console;
mod context;
mod cp;
mod deleted;
mod disk;
mod doctor;
mod drill;
mod explain;
mod facts;
mod file_versions;
mod guide;
mod history;
mod input;
mod key;
mod log;
mod log_archive;
mod ls;
mod module;
mod node_names;
#[cfg(feature = "lab")]
mod plan;
mod reclaim;
mod recover;
mod rm;
mod scrub;
mod service;
mod shell;
mod status;
mod stop;
mod up;
mod upkeep;
mod version;
mod versions;
mod workload_risks;

use crate::args::{BenchCommand, Command, Global, LogSubcommand, Up, parser};
use crate::failure::Failure;
use clap::{ArgMatches, FromArgMatches};
use stead_cli::confirm::Confirmations;
use stead_cli::{Commands, path, progress};
use stead_module::Registry;

/// The commands that ask before they destroy data.
pub fn confirmations(modules: &Registry) -> Confirmations<'_> {
    Confirmations::new(modules, &confirm::COMMANDS)
}

/// Runs a command and returns its exit code.
pub async fn run(modules: &Registry, global: &Global, matches: &ArgMatches) -> Result<u8, Failure> {
    let hint = match confirmations(modules).check(global, matches).await {
        // A dry run has printed its result.
        Err(stop) if stop.exit == crate::failure::OK => return Ok(stop.exit),
        checked => checked?,
    };
    let code = dispatch(modules, global, matches).await?;
    hint.into_iter().for_each(crate::output::notice);
    Ok(code)
}

async fn dispatch(modules: &Registry, global: &Global, matches: &ArgMatches) -> Result<u8, Failure> {
    for (_, commands) in modules.declared::<Commands>() {
        if let Some(command) = commands.run(global, matches) {
            // Some of these run for months, such as a mirror edge or a mount.
            return tokio::select! {
                code = command => code,
                never = crate::process::release_memory() => match never {},
            };
        }
    }
    match Command::from_arg_matches(matches).map_err(|error| Failure::usage(error.to_string()))? {
        Command::Up(args) => up::run(global, &args).await,
        Command::Join(args) => up::run(global, &Up::from(args)).await,
        Command::Stop => stop::run(global).await,
        Command::Service(command) => service::run(global, command, matches).await,
        Command::Version => Ok(version::run(global)),
        Command::Status => status::run(global).await,
        Command::Backup(command) => backup::run(global, command).await,
        Command::Bucket(command) => bucket::run(global, command).await,
        Command::Ls(args) => ls::run(global, &args).await,
        Command::Cp(args) => cp::run(global, &args).await,
        Command::Cat(args) => cat::run(global, &args).await,
        Command::Rm(args) => rm::run(global, &args).await,
        Command::Undelete(args) => deleted::undelete(global, &args).await,
        Command::Log(args) => match args.command {
            None => log::show(global, &args.show).await,
            Some(LogSubcommand::Verify(verify)) => log::verify(global, &verify).await,
            Some(LogSubcommand::Archive(archive)) => log_archive::run(global, &archive).await,
            Some(LogSubcommand::Checkpoint { state: true, from_views, .. }) => {
                log_archive::checkpoint(global, from_views).await
            }
            Some(LogSubcommand::Checkpoint { tenant, .. }) => log::checkpoint(global, &tenant).await,
        },
        Command::History(args) => history::history(global, &args).await,
        Command::Why(args) => history::why(global, &args).await,
        Command::Key(command) => key::run(global, command).await,
        Command::Ticket => cluster::ticket(global).await,
        Command::Approve(args) => cluster::approve(global, &args).await,
        Command::Leave { force } => cluster::leave(global, force).await,
        Command::Node(command) => cluster::node(global, command).await,
        Command::Cluster(command) => cluster::cluster(global, command).await,
        Command::Clock(args) => clock::run(global, &args).await,
        Command::Drill(args) => drill::run(global, &args).await,
        #[cfg(feature = "lab")]
        Command::Plan(command) => plan::run(global, command).await,
        Command::Scrub(args) => scrub::run(global, &args).await,
        Command::Gc(args) => upkeep::collect(global, &args).await,
        Command::View(command) => upkeep::view(global, command).await,
        Command::Doctor => doctor::run(global).await,
        Command::Console => console::run(global).await,
        Command::Context(command) => context::run(global, command).await,
        Command::Config(command) => config::run(global, command, matches).await,
        Command::Module(command) => module::run(global, command).await,
        Command::Disk(command) => disk::disk(global, command).await,
        Command::Bench(BenchCommand::Host(args)) => bench::host(global, &args).await,
        Command::Guide(args) => guide::run(global, &args).await,
        Command::Explain(args) => explain::run(global, &args),
        Command::Completions(args) => shell::completions(parser(modules), &args),
        Command::Man(args) => shell::man(parser(modules), &args),
    }
}
