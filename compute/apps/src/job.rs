//! `stead job`.

mod run;

use clap::Subcommand;
use stead_cli::Global;
use stead_module::failure::{self, Failure};
use stead_scheduler::cli::{LogOptions, Remote};
use stead_workload::Kind;

#[derive(Subcommand)]
pub enum Action {
    /// Run a container to completion, and print its output
    #[command(after_help = run::EXAMPLES)]
    Run(Box<run::RunOptions>),
    /// Build an image from a Dockerfile, in a job
    #[command(
        after_help = "Example:\n  stead job build blog:2 . --build-arg VERSION=2\n\nA node that runs apps needs the package buildah."
    )]
    Build(Box<stead_builds::cli::BuildOptions>),
    /// List the running and recent jobs
    #[command(visible_alias = "list", after_help = "Example:\n  stead job ls")]
    Ls,
    /// Show a job's tasks, and why it waits or has restarted
    #[command(after_help = "Example:\n  stead job show encode")]
    Show {
        /// The job
        name: String,
    },
    /// Print a job's output
    #[command(after_help = "Example:\n  stead job logs encode --follow")]
    Logs {
        /// The job
        name: String,
        #[command(flatten)]
        options: LogOptions,
    },
    /// Cancel a job, and delete its logs
    #[command(after_help = "Example:\n  stead job rm encode")]
    Rm {
        /// The job
        name: String,
    },
}

pub async fn run(global: &Global, action: Action) -> Result<u8, Failure> {
    let remote = Remote::connect(global, Kind::Job).await?;
    match action {
        Action::Run(options) => run::submit(&remote, *options).await?,
        Action::Build(options) => Box::pin(stead_builds::cli::run(global, *options)).await?,
        Action::Ls => remote.list().await?,
        Action::Show { name } => remote.show(&name).await?,
        Action::Logs { name, options } => remote.logs(&name, None, &options).await?,
        Action::Rm { name } => remote.remove(&name).await.map(|()| remote.removed(&name, &[]))?,
    }
    Ok(failure::OK)
}
