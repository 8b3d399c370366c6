//! `stead app`.

mod catalogue;
mod daily;
mod docker;
mod hold;
mod import;
mod imported;
pub mod install;
mod load;
mod pack;
mod repo;
mod review;
mod rollback;
mod source;
mod upgraded;

pub use catalogue::follow_revisions;
pub use catalogue::routes;

use clap::Subcommand;
use http::Method;
use load::FileOptions;
use serde_json::{Value, json};
use std::path::Path;
use stead_cli::client::Url;
use stead_cli::{Global, output};
use stead_compose::Application;
use stead_module::codes;
use stead_module::failure::{self, Failure};
use stead_scheduler::NOT_FOUND;
use stead_scheduler::cli::{LogOptions, Remote, pair};
use stead_scheduler::{AppMove, move_app};
use stead_workload::Kind;

#[derive(Subcommand)]
pub enum Action {
    /// Install or update an app from the catalogue, or a project, whose relative mounts become replicated volumes
    #[command(
        after_help = "Examples:\n  stead app install gitea --host git.example.org\n  stead app install ./immich\n  stead app install . --dry-run --json"
    )]
    Install(install::Install),
    /// List the Compose projects of a stopped Docker host, or install one with its data
    #[command(
        after_help = "Examples:\n  stead app import\n  stead app import blog --root /mnt/old\n\nHere, -f, --env-file, --name and --profile default to what Docker recorded."
    )]
    Import(docker::Import),
    /// List the apps that `install` has templates for, or show one; the built-in ones need no node
    #[command(
        visible_alias = "catalog",
        after_help = "Examples:\n  stead app catalogue\n  stead app catalogue --search wiki\n  stead app catalogue gitea --write gitea"
    )]
    Catalogue(catalogue::Browse),
    /// Manage the repositories that add templates to the catalogue
    #[command(
        subcommand,
        after_help = "Example:\n  stead app repo add https://example.org/service-templates.json"
    )]
    Repo(repo::Action),
    /// Create or update an app whose relative mounts stay on the host, and wait for its rollout
    #[command(after_help = "Example:\n  stead app up -f compose.yaml")]
    Up(install::Up),
    /// Check a Compose file, and print what it would deploy; this needs no node
    #[command(after_help = "Example:\n  stead app config -f compose.yaml")]
    Config(FileOptions),
    /// List the apps
    #[command(visible_alias = "list", after_help = "Example:\n  stead app ls")]
    Ls,
    /// Show an app's instances, why each is on its node, and its revisions
    #[command(after_help = "Example:\n  stead app show blog")]
    Show {
        /// The app
        name: String,
    },
    /// Print an app's output
    #[command(after_help = "Example:\n  stead app logs blog web --follow")]
    Logs {
        /// The app
        name: String,
        /// A service, or one replica as SERVICE.N
        service: Option<String>,
        #[command(flatten)]
        options: LogOptions,
    },
    /// Run a command in a container
    #[command(after_help = "Example:\n  stead app exec blog db -- psql -U postgres")]
    Exec {
        /// Do not allocate a terminal
        #[arg(short = 'T', long)]
        no_tty: bool,
        /// The app
        name: String,
        /// A service, or one replica as SERVICE.N
        service: String,
        /// The command
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Change the number of replicas until the next `up`
    #[command(after_help = "Example:\n  stead app scale blog web=3")]
    Scale {
        /// The app
        name: String,
        /// The new counts
        #[arg(required = true, value_name = "SERVICE=COUNT", value_parser = pair)]
        replicas: Vec<(String, String)>,
    },
    #[command(flatten)]
    Daily(daily::Action),
    #[command(flatten)]
    Hold(hold::Action),
    /// Move an app or some of its services to another node; failover still works
    #[command(after_help = "Examples:\n  stead app move blog --to nas\n  stead app move blog db --to nas")]
    Move {
        /// The app
        name: String,
        #[command(flatten)]
        request: AppMove,
    },
    /// Return to an earlier revision, and optionally to its data
    #[command(
        after_help = "Examples:\n  stead app rollback blog --dry-run\n  stead app rollback blog\n  stead app rollback blog --with-data"
    )]
    Rollback(rollback::Rollback),
    /// Stop and remove an app; its volumes stay
    #[command(after_help = "Example:\n  stead app down blog")]
    Down {
        /// The app
        name: String,
        /// Also delete its volumes, which are those named APP.VOLUME, with their automatic snapshots
        #[arg(long)]
        volumes: bool,
        /// Also delete the manual snapshots of those volumes
        #[arg(long, requires = "volumes")]
        snapshots: bool,
    },
}

async fn down(remote: &Remote<'_>, name: &str, with_volumes: bool, snapshots: bool) -> Result<(), Failure> {
    let (url, mut own) = (|| Url::new("/api/v1/volumes"), Vec::new());
    if with_volumes {
        let all: Vec<Value> = remote.client.get(url()).await?;
        own.extend(
            all.iter()
                .filter_map(|volume| volume["name"].as_str())
                .filter(|volume| volume.starts_with(&format!("{name}.")))
                .map(str::to_owned),
        );
    }
    // Automatic snapshots go to the trash with their volume. Others need the option, which is checked before any change.
    let is_automatic = |snapshot: &Value| {
        let name = snapshot["name"].as_str().unwrap_or_default();
        snapshot["scheduled"] == true || stead_volumes::is_temporary_snapshot(name)
    };
    for volume in own.iter().filter(|_| !snapshots) {
        let all: Vec<Value> = remote.client.get(url().segment(volume).segment("snapshots")).await?;
        if !all.iter().all(is_automatic) {
            let message = format!("volume {volume} has manual snapshots; nothing was changed");
            let next = format!("to delete them too, run `stead app down {name} --volumes --snapshots`");
            return Err(Failure::new(codes::CONFLICT, message).next(next));
        }
    }
    match remote.remove(name).await {
        // The volumes of an app that is already down can still be deleted.
        Err(failure) if failure.is(NOT_FOUND) && !own.is_empty() => {}
        result => result?,
    }
    for volume in &own {
        let url = url().segment(volume).with("snapshots", "true");
        remote.client.call(Method::DELETE, url).await?;
    }
    remote.removed(name, &own);
    Ok(())
}

pub async fn run(global: &Global, action: Action) -> Result<u8, Failure> {
    let connect = || Remote::connect(global, Kind::App);
    match action {
        Action::Config(options) => {
            let (Application { name, deployment, builds, warnings, .. }, _) =
                load::load(&options, Path::new("."))?;
            load::warn(&warnings, options.strict)?;
            let result = json!({ "name": name, "spec": deployment, "builds": builds, "warnings": warnings });
            output::report(global, result, |result| format!("{result:#}").lines().for_each(output::line));
        }
        Action::Install(install) => return install.run(global).await,
        Action::Import(import) => return import.run(global).await,
        Action::Catalogue(browse) => return catalogue::browse(global, browse).await,
        Action::Repo(action) => return repo::run(global, action).await,
        Action::Up(up) => up.run(global).await?,
        Action::Daily(action) => return daily::run(global, action).await,
        Action::Move { name, request } => move_app(&connect().await?, &name, &request).await?,
        Action::Hold(action) => return hold::run(global, action).await,
        Action::Ls => connect().await?.list().await?,
        Action::Show { name } => source::show(&connect().await?, &name).await?,
        Action::Logs { name, service, options } => {
            connect().await?.logs(&name, service.as_deref(), &options).await?
        }
        Action::Exec { no_tty, name, service, command } => {
            return connect().await?.attach(&name, service, command, !no_tty).await;
        }
        Action::Scale { name, replicas } => {
            let replicas = replicas
                .into_iter()
                .map(|(service, count)| Some((service, count.parse().ok()?)))
                .collect::<Option<_>>();
            let (replicas, remote) = (
                replicas.ok_or_else(|| Failure::usage("a count must be a whole number, as in web=3"))?,
                connect().await?,
            );
            remote.finish(remote.scale(&name, &replicas).await?, false).await?;
        }
        Action::Rollback(rollback) => rollback.run(&connect().await?).await?,
        Action::Down { name, volumes, snapshots } => {
            down(&connect().await?, &name, volumes, snapshots).await?
        }
    }
    Ok(failure::OK)
}
