//! `stead ci`.

use crate::api::PipelineWebhook;
use crate::driver::Assignment;
use crate::output::Printer;
use crate::runner::{Runner, failed};
use crate::state::Pipeline;
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::{Args, Subcommand};
use http::Method;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_cli::client::{self, Url};
use stead_cli::output::{self, report};
use stead_cli::{Global, read_text};
use stead_compose::{MAX_FILE_BYTES, pipeline};
use stead_engine::{archive, programs};
use stead_module::codes;
use stead_module::failure::{self, Failure};
use stead_scheduler::cli::{LogOptions, Remote, table};
use stead_workload::Kind;
use stead_workload::units::parse_millis;

const DEFAULT_FILES: [&str; 5] = [
    ".stead-ci.yml",
    ".woodpecker.yml",
    ".woodpecker.yaml",
    ".drone.yml",
    ".drone.yaml",
];
const LOCAL_TIMEOUT_SECS: u64 = 86_400;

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
    #[arg(long, conflicts_with_all = ["file", "direct", "secret", "event"])]
    pipeline: Option<String>,
    /// Do not wait for the run on the cluster
    #[arg(short, long, requires = "pipeline")]
    detach: bool,
    /// The pipeline's file [default: .stead-ci.yml, .woodpecker.yml or .drone.yml]
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// Run the commands without containers, as the current user
    #[arg(long)]
    direct: bool,
    /// Provide a secret from the environment variable of this name in upper case
    #[arg(long, value_name = "NAME")]
    secret: Vec<String>,
    /// The event that `when` conditions see
    #[arg(long, default_value = "manual", value_parser = ["manual", "push"])]
    event: String,
    /// The file with which a node starts a run
    #[arg(long, hide = true)]
    assignment: Option<PathBuf>,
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
    /// The pipeline's file in the repository [default: .stead-ci.yml, .woodpecker.yml or .drone.yml]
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
    Add(AddOptions),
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

async fn git(workspace: &Path, arguments: &[&str]) -> String {
    // A local directory need not be a repository.
    programs::output(programs::command("git", arguments).current_dir(workspace), "")
        .await
        .unwrap_or_default()
}

async fn clone(assignment: &Assignment, workspace: &Path) -> Result<(), Failure> {
    let (pipeline, unusable) = (&assignment.pipeline, |error| {
        Failure::io("cannot clone the repository", &error)
    });
    stead_engine::ignore_missing(std::fs::remove_dir_all(workspace)).map_err(unusable)?;
    let mut command = tokio::process::Command::new("git");
    command
        .args([
            "clone",
            "--quiet",
            "--single-branch",
            "--branch",
            &pipeline.branch,
            "--",
            &pipeline.repository,
        ])
        .arg(workspace);
    if let Some(credentials) = pipeline
        .credentials
        .as_ref()
        .and_then(|name| assignment.secrets.get(name))
    {
        let header = format!(
            "Authorization: Basic {}",
            BASE64_STANDARD.encode(credentials.trim())
        );
        command.envs([
            ("GIT_CONFIG_COUNT", "1"),
            ("GIT_CONFIG_KEY_0", "http.extraHeader"),
            ("GIT_CONFIG_VALUE_0", &header),
        ]);
    }
    let status = tokio::time::timeout(
        Duration::from_secs(pipeline.timeout_secs),
        command
            .env("GIT_TERMINAL_PROMPT", "0")
            .kill_on_drop(true)
            .status(),
    )
    .await;
    if !status
        .map_err(|elapsed| unusable(elapsed.into()))?
        .map_err(unusable)?
        .success()
    {
        return Err(failed(format!(
            "cannot clone branch {} of {}",
            pipeline.branch, pipeline.repository
        )));
    }
    // The node's umask is private, but images may run as any user.
    programs::run("chmod", &[&"-R", &"a+rwX", &workspace])
        .await
        .map(drop)
        .map_err(unusable)
}

fn local_assignment(options: &RunOptions, workspace: &Path) -> Result<Assignment, Failure> {
    let secret = |name: &String| {
        let variable = name.to_uppercase().replace(['-', '.'], "_");
        Ok((
            name.clone(),
            std::env::var(&variable)
                .map_err(|_| Failure::usage(format!("the variable {variable} is not set")))?,
        ))
    };
    let directory = workspace
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    let name = format!(
        "{:.40}",
        directory.replace(|c: char| !c.is_ascii_alphanumeric(), "-")
    )
    .trim_end_matches('-')
    .to_owned();
    Ok(Assignment {
        pipeline: Pipeline {
            name,
            secrets: options.secret.clone(),
            trusted: true,
            timeout_secs: LOCAL_TIMEOUT_SECS,
            ..Pipeline::default()
        },
        secrets: options
            .secret
            .iter()
            .map(secret)
            .collect::<Result<_, Failure>>()?,
        event: options.event.clone(),
        engine: std::env::home_dir()
            .unwrap_or_default()
            .join(".cache/stead/containers"),
        id: format!("local-{}", std::process::id()),
        resolver: std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default(),
        ..Assignment::default()
    })
}

async fn run_here(global: &Global, options: RunOptions) -> Result<(), Failure> {
    let (assignment, workspace) = match &options.assignment {
        Some(file) => {
            let assignment = serde_json::from_str(&read_text(file, 8 << 20)?)
                .map_err(|_| Failure::usage("invalid assignment"))?;
            clone(&assignment, &file.with_file_name("workspace")).await?;
            (assignment, file.with_file_name("workspace"))
        }
        None => {
            let workspace =
                std::env::current_dir().map_err(|error| Failure::io("the current directory", &error))?;
            (local_assignment(&options, &workspace)?, workspace)
        }
    };
    let named = options
        .file
        .clone()
        .or(assignment.pipeline.file.clone().map(PathBuf::from));
    let file = named.or(DEFAULT_FILES
        .iter()
        .map(PathBuf::from)
        .find(|file| workspace.join(file).exists()));
    let file = file.ok_or_else(|| {
        Failure::usage(format!(
            "there is no pipeline file; tried {}",
            DEFAULT_FILES.join(", ")
        ))
    })?;
    let text = match options.assignment {
        Some(_) => archive::read_text(&workspace, &file, MAX_FILE_BYTES as u64)
            .map_err(|error| Failure::io(file.display(), &error))?,
        None => read_text(&file, MAX_FILE_BYTES)?,
    };
    let (branch, commit) = (
        git(&workspace, &["branch", "--show-current"]).await,
        git(&workspace, &["rev-parse", "HEAD"]).await,
    );
    let (number, mut variables) = (
        assignment.number.to_string(),
        BTreeMap::from([("CI".to_owned(), "true".to_owned())]),
    );
    let facts = [
        ("CI_COMMIT_SHA DRONE_COMMIT_SHA", &commit),
        ("CI_COMMIT_BRANCH DRONE_BRANCH", &branch),
        ("CI_PIPELINE_NUMBER DRONE_BUILD_NUMBER", &number),
        ("CI_PIPELINE_EVENT DRONE_BUILD_EVENT", &assignment.event),
        ("CI_REPO_NAME DRONE_REPO_NAME", &assignment.pipeline.name),
    ];
    variables.extend(
        facts
            .iter()
            .flat_map(|(names, value)| names.split(' ').map(|name| (name.to_owned(), value.to_string()))),
    );
    let invalid = |problem| {
        Failure::new(codes::INVALID, format!("{}: {problem}", file.display()))
            .next("correct the file; no step has run")
    };
    let (pipeline, printer) = (
        pipeline::parse(&text, &variables).map_err(invalid)?,
        Printer::new(assignment.secrets.values(), global.json),
    );
    if !commit.is_empty() {
        printer.line("pipeline", &format!("commit {commit:.12} on {branch}"));
    }
    let deadline = Duration::from_secs(assignment.pipeline.timeout_secs);
    let runner = Runner {
        global,
        assignment,
        workspace,
        branch,
        variables,
        direct: options.direct,
        printer,
        containers: Default::default(),
    };
    runner.run(&pipeline, deadline).await
}

pub async fn run(global: &Global, Command::Ci(action): Command) -> Result<u8, Failure> {
    let (connect, pipelines) = (
        || Remote::connect(global, Kind::Run),
        || Url::new("/api/v1/pipelines"),
    );
    match action {
        Action::Run(RunOptions {
            pipeline: Some(name),
            detach,
            ..
        }) => {
            let remote = connect().await?;
            remote
                .finish(
                    remote
                        .client
                        .post(pipelines().segment(&name).segment("runs"), &())
                        .await?,
                    detach,
                )
                .await?;
        }
        Action::Run(options) => Box::pin(run_here(global, options)).await?,
        Action::Add(AddOptions {
            name,
            repo,
            branch,
            file,
            credentials,
            secret,
            app,
            trusted,
            timeout,
        }) => {
            let pipeline = Pipeline {
                name: name.clone(),
                repository: repo,
                branch,
                file,
                credentials,
                secrets: secret,
                apps: app,
                trusted,
                timeout_secs: timeout / 1000,
            };
            let response = connect()
                .await?
                .client
                .send(client::json_request(
                    Method::PUT,
                    pipelines().segment(&name),
                    &pipeline,
                )?)
                .await?;
            report(
                global,
                client::read(response).await?,
                |PipelineWebhook { path, secret }| {
                    output::line(format_args!(
                        "saved pipeline {name}; add this JSON push webhook to the repository"
                    ));
                    output::line(format_args!(
                        "  URL:    the address of a node's API, followed by {path}"
                    ));
                    output::line(format_args!("  Secret: {secret}"));
                },
            );
        }
        Action::Pipelines => report(
            global,
            connect().await?.client.get(pipelines()).await?,
            |all: Vec<Pipeline>| {
                let row = |one: Pipeline| {
                    vec![
                        one.name,
                        one.repository,
                        one.branch,
                        if one.trusted {
                            "all (trusted)".into()
                        } else {
                            one.apps.join(" ")
                        },
                        one.secrets.join(" "),
                    ]
                };
                table(
                    &["Pipeline", "Repository", "Branch", "Apps", "Secrets"],
                    "no pipelines",
                    all.into_iter().map(row),
                );
            },
        ),
        Action::Ls => connect().await?.list().await?,
        Action::Logs { name, options } => connect().await?.logs(&name, None, &options).await?,
        Action::Cancel { name } => {
            let remote = connect().await?;
            remote.remove(&name).await.map(|()| remote.removed(&name, &[]))?;
        }
        Action::Rm { name } => {
            connect()
                .await?
                .client
                .call(Method::DELETE, pipelines().segment(&name))
                .await?;
            report(global, serde_json::json!({ "removed": name }), |_| {
                output::line(format_args!("removed pipeline {name}"))
            });
        }
    }
    Ok(failure::OK)
}
