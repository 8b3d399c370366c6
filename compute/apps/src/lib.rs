//! Compose apps and batch jobs: the container driver, and the `app` and `job` commands.

mod app;
mod job;

pub use app::install::up;

use clap::Subcommand;
use stead_cli::{Commands, Global};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, Requirement, async_trait};
use stead_scheduler::{CONSOLE_SCRIPT, Driver, Launch, Scheduler, api};
use stead_workload::Kind;

#[derive(Subcommand)]
enum Command {
    /// Run Compose apps on the cluster
    #[command(
        subcommand,
        after_help = "Examples:\n  stead app up -f compose.yaml\n  stead app ls\n\nApps run on the nodes that were started with `--enable apps`."
    )]
    App(Box<app::Action>),
    /// Run batch jobs on the cluster
    #[command(subcommand, after_help = "Example:\n  stead job run debian:12 uname -a")]
    Job(job::Action),
}

async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    match command {
        Command::App(action) => app::run(global, *action).await,
        Command::Job(action) => job::run(global, action).await,
    }
}

const PROGRAMS: [(&str, &str); 1] = [("mkfs.ext4", "e2fsprogs")];

struct Containers(Host);

#[async_trait]
impl Driver for Containers {
    fn module(&self) -> &'static str {
        Kind::App.module()
    }

    fn programs(&self) -> Vec<(&'static str, &'static str)> {
        PROGRAMS.into()
    }

    async fn command(&self, launch: Launch<'_>) -> std::io::Result<stead_builds::Command> {
        let container = launch.container;
        match &container.options().build {
            Some(job) => stead_builds::command(&self.0, job, launch),
            None => container.prepare(&launch.setup).await,
        }
    }
}

/// The `apps` module. Register it after `compute`.
pub struct AppsModule;

#[async_trait]
impl Module for AppsModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("apps", "Runs the containers of apps and jobs")
            .outbound()
            .declare(stead_cli::Confirmation::trashes_along_with(
                "app down --volumes",
                "app",
                " and every volume/{name}.*",
            ))
            .declare(stead_cli::Confirmation::trashes("app down", "app"))
            .declare(stead_cli::Confirmation::destroys(
                "job rm",
                "This cancels job {name} and deletes its logs.",
            ))
            .needs_keys()
            .declare(Requirement::Root)
            .declare(stead_scheduler::required_programs(Some(PROGRAMS.into())))
            .routes([Kind::App, Kind::Job].into_iter().flat_map(api::routes))
            .routes(stead_builds::routes())
            .routes(app::routes())
            .routes(stead_scheduler::repositories::routes())
            .declare(Commands::new(run))
            .declare(ConsolePage { title: "Apps", icon: "cluster", script: CONSOLE_SCRIPT })
            .declare(ConsoleNeeds("may_manage_cluster"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        stead_scheduler::schedule_updates(host)?;
        app::follow_revisions(host)?;
        Scheduler::add_driver(host, Containers(host.clone()))
    }
}
