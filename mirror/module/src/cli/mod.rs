//! The `stead mirror` commands.

mod adopt;
mod apply;
mod drift;
mod edge;
mod image;
mod import;
mod inputs;
mod plan;
mod register;
mod status;
mod sync;
mod tokens;
mod traffic;
mod upgrade;

use crate::{errors, wire};
use std::path::Path;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find};
use stead_mirror_fleet::{Fleet, MAX_FILE_BYTES};
use stead_module::Failure;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Run a fleet of software mirrors
    #[command(
        subcommand,
        after_help = "\
Examples:
  stead up --enable mirror
  stead mirror apply fleet.toml
  stead mirror sync demo --wait
  stead mirror status"
    )]
    Mirror(MirrorCommand),
}

#[derive(clap::Subcommand)]
pub(crate) enum MirrorCommand {
    /// Validate a fleet file, show the changes and apply them
    Apply(apply::Args),
    /// Print the applied fleet file
    #[command(after_help = "Example:\n  stead mirror show > fleet.toml")]
    Show,
    /// Show the state of every node and project
    Status(status::Args),
    /// Sync projects now
    Sync(sync::Args),
    /// Show traffic by project, node or client network
    Traffic(traffic::Args),
    /// Assign projects to nodes by demand
    Plan(plan::Args),
    /// Convert an nginx and rsync mirror or an inventory to a fleet file
    Import(import::Args),
    /// Take over an existing tree without downloading or copying it
    Adopt(adopt::Args),
    /// Generate registrations for a project's mirror list
    Register(register::Args),
    /// Compare a project's mirror list with what the nodes host
    Drift(drift::Args),
    /// Create a one-time enrolment token for an edge
    Token(tokens::TokenArgs),
    /// Run an edge on this machine
    Edge(edge::Args),
    /// Revoke an edge's key and its unused token
    Revoke(tokens::RevokeArgs),
    /// Create the token with which an upstream triggers a sync
    PushToken(tokens::PushArgs),
    /// Build a bootable disk image for an edge
    Image(image::Args),
    /// Upgrade edges in stages, with automatic rollback
    Upgrade(upgrade::Args),
}

pub(crate) async fn run(global: &Global, Command::Mirror(command): Command) -> Result<u8, Failure> {
    match command {
        MirrorCommand::Apply(args) => apply::run(global, args).await,
        MirrorCommand::Show => apply::show(global).await,
        MirrorCommand::Status(args) => status::run(global, args).await,
        MirrorCommand::Sync(args) => sync::run(global, args).await,
        MirrorCommand::Traffic(args) => traffic::run(global, args).await,
        MirrorCommand::Plan(args) => plan::run(global, args).await,
        MirrorCommand::Import(args) => import::run(global, args),
        MirrorCommand::Adopt(args) => adopt::run(global, args).await,
        MirrorCommand::Register(args) => register::run(global, args).await,
        MirrorCommand::Drift(args) => drift::run(global, args).await,
        MirrorCommand::Token(args) => tokens::enrol(global, args).await,
        MirrorCommand::Edge(args) => edge::run(global, args).await,
        MirrorCommand::Revoke(args) => tokens::revoke(global, args).await,
        MirrorCommand::PushToken(args) => tokens::push(global, args).await,
        MirrorCommand::Image(args) => image::run(global, args).await,
        MirrorCommand::Upgrade(args) => upgrade::run(global, args).await,
    }
}

fn url(route: &str) -> Url {
    Url::new("/api/v1/mirror").key(route)
}

/// Reads and validates a fleet file (`-` is standard input), or else fetches the applied one.
async fn load_fleet(global: &Global, file: Option<&Path>) -> Result<(String, Fleet), Failure> {
    let text = match file {
        Some(file) => read_file(file)?,
        None => {
            let client = find(global, Needs::Node).await?;
            client.get::<wire::FleetFile>(url("fleet")).await?.text
        }
    };
    let (fleet, _) = Fleet::parse(&text).map_err(|mut error| {
        if let Some(file) = file {
            error.message = format!("{}: {}", file.display(), error.message);
        }
        errors::fleet(error)
    })?;
    Ok((text, fleet))
}

fn read_file(file: &Path) -> Result<String, Failure> {
    inputs::read_limited(file, MAX_FILE_BYTES)
}
