//! `stead job`.

use clap::{Args, Subcommand};
use stead_cli::Global;
use stead_module::failure::{self, Failure};
use stead_scheduler::cli::{LogOptions, Remote, pair};
use stead_workload::units::{parse_bytes, parse_cores};
use stead_workload::{Definition, Kind, Needs, Restart, Service, Spec, Task};

/// The parallelism of a job that sets none.
const DEFAULT_PARALLEL: u32 = 8;

#[derive(Args)]
pub struct RunOptions {
    /// The job's name [default: a random one]
    #[arg(long)]
    name: Option<String>,
    /// The number of tasks; each gets STEAD_JOB_INDEX, from 0, and STEAD_JOB_COUNT
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
    /// How many tasks may run at once, spread over the nodes
    #[arg(long, default_value_t = DEFAULT_PARALLEL)]
    parallel: u32,
    /// How often to repeat a task that fails
    #[arg(long, default_value_t = 0)]
    retries: u32,
    /// The cores that each task reserves and may use
    #[arg(long, value_parser = parse_cores)]
    cpus: Option<u64>,
    /// The memory that each task reserves and may use, such as 512M
    #[arg(long, value_parser = parse_bytes)]
    memory: Option<u64>,
    /// An environment variable
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,
    /// An environment variable whose value is a secret of the cluster
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair)]
    secret: Vec<(String, String)>,
    /// Do not wait for the job
    #[arg(short, long)]
    detach: bool,
    /// The image
    image: String,
    /// The command [default: the image's]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

#[derive(Subcommand)]
pub enum Action {
    /// Run a container to completion, and print its output
    #[command(
        after_help = "Example:\n  stead job run --count 20 encoder:1 sh -c 'encode part-$STEAD_JOB_INDEX'"
    )]
    Run(RunOptions),
    /// Build an image from a Dockerfile, in a job
    #[command(
        after_help = "Example:\n  stead job build blog:2 . --build-arg VERSION=2\n\nA node that runs apps needs the package buildah."
    )]
    Build(Box<stead_builds::cli::BuildOptions>),
    /// List the running and recent jobs
    #[command(visible_alias = "list", after_help = "Example:\n  stead job ls")]
    Ls,
    /// Show a job's tasks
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

async fn submit(remote: &Remote<'_>, options: RunOptions) -> Result<(), Failure> {
    let name = options
        .name
        .unwrap_or_else(|| format!("job-{:08x}", stead_runtime::Rng::system().below(1 << 32)));
    let task = Task {
        image: options.image,
        command: Some(options.command).filter(|command| !command.is_empty()),
        environment: options.env.into_iter().collect(),
        secret_environment: options.secret.into_iter().collect(),
        cpu_millis: options.cpus,
        memory_bytes: options.memory,
        restart: Restart::Failure,
        max_restarts: Some(options.retries),
        ..Task::default()
    };
    let needs = Needs {
        cpu_millis: options.cpus.unwrap_or(0),
        ..Needs::default()
    };
    let service = Service {
        replicas: options.count,
        parallel: Some(options.parallel),
        needs,
        ..Service::default()
    };
    let spec = Spec {
        services: [("task".into(), Definition { service, task })].into(),
        ..Spec::default()
    };
    remote
        .finish(remote.put(&name, &spec).await?, options.detach)
        .await
}

pub async fn run(global: &Global, action: Action) -> Result<u8, Failure> {
    let remote = Remote::connect(global, Kind::Job).await?;
    match action {
        Action::Run(options) => submit(&remote, options).await?,
        Action::Build(options) => Box::pin(stead_builds::cli::run(global, *options)).await?,
        Action::Ls => remote.list().await?,
        Action::Show { name } => remote.show(&name).await?,
        Action::Logs { name, options } => remote.logs(&name, None, &options).await?,
        Action::Rm { name } => remote.remove(&name).await.map(|()| remote.removed(&name, &[]))?,
    }
    Ok(failure::OK)
}
