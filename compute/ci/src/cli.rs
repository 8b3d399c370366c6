//! `stead ci`.

use crate::api::PipelineWebhook;
use crate::run::run_here;
use crate::state::Pipeline;
use clap::{Args, Subcommand};
use http::Method;
use std::collections::BTreeMap;
use std::path::PathBuf;
use stead_cli::Global;
use stead_cli::client::{self, Url};
use stead_cli::output::{self, report};
use stead_module::failure::{self, Failure};
use stead_scheduler::cli::{LogOptions, Remote, table};
use stead_workload::Kind;
use stead_workload::units::parse_millis;

#[derive(Subcommand)]
pub enum Command {
    /// Run pipelines on this machine or on the cluster
    #[command(
        subcommand,
        after_help = "Examples:\n  stead ci run --direct\n  stead ci add blog --repo https://git.example.org/blog.git --app blog"
    )]
    Ci(Action),
}

#[derive(Args)]
pub struct RunOptions {
    /// Run this registered pipeline on the cluster, instead of the current directory's here
    #[arg(long, conflicts_with_all = ["file", "direct", "secret", "event", "cron", "dry_run"])]
    pipeline: Option<String>,
    /// Do not wait for the run on the cluster
    #[arg(short, long, requires = "pipeline")]
    detach: bool,
    /// The pipeline's file or folder [default: .stead-ci.yml, .woodpecker.yml, .drone.yml or .woodpecker/]
    #[arg(short, long)]
    pub file: Option<PathBuf>,
    /// Run the commands without containers, as the current user
    #[arg(long)]
    pub direct: bool,
    /// Provide a secret from the environment variable of this name in upper case
    #[arg(long, value_name = "NAME")]
    pub secret: Vec<String>,
    /// The event that `when` conditions see
    #[arg(long, default_value = "manual", value_parser = ["manual", "push", "tag", "pull_request", "cron"])]
    pub event: String,
    /// The branch or tag, as refs/heads/BRANCH or refs/tags/TAG; here, only conditions and variables see it
    #[arg(long = "ref", value_name = "REF")]
    pub reference: Option<String>,
    /// The schedule's name that `when` conditions see
    #[arg(long, value_name = "NAME")]
    pub cron: Option<String>,
    /// Check the files, and list the steps that would run
    #[arg(long)]
    pub dry_run: bool,
    /// The file with which a node starts a run
    #[arg(long, hide = true)]
    pub assignment: Option<PathBuf>,
}

#[derive(Args)]
pub struct AddOptions {
    /// The pipeline's name
    name: String,
    /// The URL to clone
    #[arg(long, value_name = "URL")]
    repo: String,
    /// The branch whose pushes start runs
    #[arg(long, default_value = "main")]
    branch: String,
    /// The pipeline's file or folder [default: .stead-ci.yml, .woodpecker.yml, .drone.yml or .woodpecker/]
    #[arg(long)]
    file: Option<String>,
    /// A secret of the cluster with USER:TOKEN, for cloning over HTTPS
    #[arg(long, value_name = "SECRET")]
    credentials: Option<String>,
    /// A secret of the cluster that the pipeline may use
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    /// An app that the pipeline may deploy, and publish images for
    #[arg(long, value_name = "NAME")]
    app: Vec<String>,
    /// Allow steps without containers, and privileges; anyone who can push then has root on the nodes
    #[arg(long)]
    trusted: bool,
    /// The time limit of a run
    #[arg(long, default_value = "1h", value_parser = parse_millis)]
    timeout: u64,
    /// Also build the branches that match, such as 'release/*'
    #[arg(long, value_name = "PATTERN")]
    branches: Vec<String>,
    /// Build the tags that match, such as 'v*'
    #[arg(long, value_name = "PATTERN")]
    tags: Vec<String>,
    /// Build pull requests from the repository's own branches
    #[arg(long)]
    pull_requests: bool,
    /// Also build pull requests from forks, without any grants, in the images that match, such as 'node:*'
    #[arg(long, value_name = "PATTERN")]
    fork_image: Vec<String>,
    /// Build the branch on a schedule, such as 'nightly=0 3 * * *'
    #[arg(long, value_name = "NAME=EXPRESSION", value_parser = parse_schedule)]
    cron: Vec<(String, String)>,
    /// The time zone of the schedules, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Clone the repository's submodules
    #[arg(long)]
    submodules: bool,
    /// A secret of the cluster with a token of the forge, for commit statuses
    #[arg(long, value_name = "SECRET")]
    status_token: Option<String>,
    /// The forge's API, such as https://git.example.org/api/v1 [default: from --repo]
    #[arg(long, value_name = "URL")]
    forge_api: Option<String>,
}

fn parse_schedule(text: &str) -> Result<(String, String), &'static str> {
    let (name, expression) =
        text.split_once('=').ok_or("expected a name and an expression, such as 'nightly=0 3 * * *'")?;
    Ok((name.trim().into(), expression.trim().into()))
}

#[derive(Subcommand)]
pub enum Action {
    /// Run a pipeline, and print its output
    #[command(after_help = "Examples:\n  stead ci run --direct\n  stead ci run --pipeline blog")]
    Run(RunOptions),
    /// Register or change a repository's pipeline, and print its webhook
    #[command(
        after_help = "Example:\n  stead ci add blog --repo https://git.example.org/blog.git --app blog"
    )]
    Add(Box<AddOptions>),
    /// List the registered pipelines
    #[command(after_help = "Example:\n  stead ci pipelines")]
    Pipelines,
    /// List the running and recent runs
    #[command(visible_alias = "list", after_help = "Example:\n  stead ci ls")]
    Ls,
    /// Print a run's output
    #[command(after_help = "Example:\n  stead ci logs blog-7 --follow")]
    Logs {
        /// The run
        name: String,
        #[command(flatten)]
        options: LogOptions,
    },
    /// Cancel a run, and delete its log
    #[command(after_help = "Example:\n  stead ci cancel blog-7")]
    Cancel {
        /// The run
        name: String,
    },
    /// Unregister a pipeline; its runs and its bucket stay
    #[command(after_help = "Example:\n  stead ci rm blog")]
    Rm {
        /// The pipeline
        name: String,
    },
}

fn pipelines() -> Url {
    Url::new("/api/v1/pipelines")
}

async fn add(global: &Global, options: AddOptions) -> Result<(), Failure> {
    let (name, cron) = (options.name, BTreeMap::from_iter(options.cron.iter().cloned()));
    if cron.len() < options.cron.len() {
        return Err(Failure::usage("each --cron needs its own name"));
    }
    let pipeline = Pipeline {
        name: name.clone(),
        repository: options.repo,
        branch: options.branch,
        file: options.file,
        credentials: options.credentials,
        secrets: options.secret,
        apps: options.app,
        trusted: options.trusted,
        timeout_secs: options.timeout / 1000,
        branches: options.branches,
        tags: options.tags,
        pull_requests: options.pull_requests,
        fork_images: options.fork_image,
        cron,
        time_zone: options.time_zone,
        submodules: options.submodules,
        status_token: options.status_token,
        forge_api: options.forge_api,
    };
    let client = Remote::connect(global, Kind::Run).await?.client;
    let response =
        client.send(client::json_request(Method::PUT, pipelines().segment(&name), &pipeline)?).await?;
    let events = if pipeline.pull_requests { "push and pull request" } else { "push" };
    report(global, client::read(response).await?, |PipelineWebhook { path, secret }| {
        output::line(format_args!("saved pipeline {name}; add this JSON {events} webhook to the repository"));
        output::line(format_args!("  URL:    the address of a node's API, followed by {path}"));
        output::line(format_args!("  Secret: {secret}"));
    });
    Ok(())
}

fn print_pipelines(all: Vec<Pipeline>) {
    let row = |one: Pipeline| {
        let mut others = one.branches;
        others.extend(one.tags.iter().map(|pattern| format!("tags {pattern}")));
        others.extend(one.pull_requests.then(|| "pull requests".into()));
        others.extend(one.fork_images.first().map(|_| "forks".into()));
        others.extend(one.cron.keys().map(|name| format!("cron {name}")));
        let apps = if one.trusted { "all (trusted)".into() } else { one.apps.join(" ") };
        vec![one.name, one.repository, one.branch, apps, one.secrets.join(" "), others.join(", ")]
    };
    let columns = ["Pipeline", "Repository", "Branch", "Apps", "Secrets", "Also builds"];
    table(&columns, "no pipelines", all.into_iter().map(row));
}

pub async fn run(global: &Global, Command::Ci(action): Command) -> Result<u8, Failure> {
    let connect = || Remote::connect(global, Kind::Run);
    match action {
        Action::Run(RunOptions { pipeline: Some(name), detach, reference, .. }) => {
            let (remote, mut url) = (connect().await?, pipelines().segment(&name).segment("runs"));
            if let Some(reference) = reference {
                url = url.with("ref", &reference);
            }
            remote.finish(remote.client.post(url, &()).await?, detach).await?;
        }
        Action::Run(options) => Box::pin(run_here(global, options)).await?,
        Action::Add(options) => add(global, *options).await?,
        Action::Pipelines => report(global, connect().await?.client.get(pipelines()).await?, print_pipelines),
        Action::Ls => connect().await?.list().await?,
        Action::Logs { name, options } => connect().await?.logs(&name, None, &options).await?,
        Action::Cancel { name } => {
            let remote = connect().await?;
            remote.remove(&name).await.map(|()| remote.removed(&name, &[]))?;
        }
        Action::Rm { name } => {
            connect().await?.client.call(Method::DELETE, pipelines().segment(&name)).await?;
            report(global, serde_json::json!({ "removed": name }), |_| {
                output::line(format_args!("removed pipeline {name}"))
            });
        }
    }
    Ok(failure::OK)
}
