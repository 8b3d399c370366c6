//! `stead fn`.

use crate::api::{FunctionCall, FunctionInfo, FunctionResult, MAX_CODE_BYTES};
use crate::state::FunctionSettings;
use clap::{Args, Subcommand};
use http::Method;
use std::io::Read;
use std::path::PathBuf;
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_cli::output::{self, report, size, table};
use stead_cli::{Global, pair, progress};
use stead_module::failure::{self, Failure};

use stead_workload::units::{parse_bytes, parse_millis};

#[derive(Subcommand)]
pub enum Command {
    /// Run WebAssembly functions on requests, schedules or events
    #[command(
        subcommand,
        after_help = "Example:\n  stead fn deploy hello.wasm --public\n\nThe node must run with `--enable functions`."
    )]
    Fn(Action),
}

#[derive(Args)]
pub struct DeployOptions {
    /// A component that exports wasi:http/incoming-handler
    file: PathBuf,
    /// The function's name [default: that of the file]
    #[arg(long)]
    name: Option<String>,
    /// Let anyone call it, without an access key
    #[arg(long)]
    public: bool,
    /// The time limit of a call
    #[arg(long, default_value = "10s", value_parser = parse_millis)]
    timeout: u64,
    /// The memory limit of a call
    #[arg(long, default_value = "128M", value_parser = parse_bytes)]
    memory: u64,
    /// Let it send requests to this origin, such as https://api.example.org
    #[arg(long, value_name = "ORIGIN")]
    allow: Vec<String>,
    /// Let it call http://stead/api/v1/ with the rights of this access key
    #[arg(long, value_name = "ACCESS_KEY")]
    key: Option<String>,
    /// An environment variable, which is stored as plain text
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,
    /// An environment variable whose value is a secret of the cluster
    #[arg(long, value_name = "NAME=SECRET", value_parser = pair)]
    secret: Vec<(String, String)>,
    /// Call it at this interval, such as 5m
    #[arg(long, value_parser = parse_millis)]
    every: Option<u64>,
    #[command(flatten)]
    cron: stead_cli::calendar::CronArgs,
    /// Call it for each matching log event, such as 'object.put:bucket/photos*'
    #[arg(long, value_name = "KIND[:STREAM]")]
    on: Vec<String>,
}

#[derive(Subcommand)]
pub enum Action {
    /// Create or replace a function, with all its settings
    #[command(
        after_help = "Examples:\n  stead fn deploy hello.wasm --public\n  stead fn deploy resize.wasm --on 'object.put:bucket/photos*' --key ACCESS_KEY"
    )]
    Deploy(Box<DeployOptions>),
    /// List the functions
    #[command(visible_alias = "list", after_help = "Example:\n  stead fn ls")]
    Ls,
    /// Call a function, and print its response
    #[command(after_help = "Example:\n  stead fn call hello /greet --body world")]
    Call {
        /// The function
        name: String,
        /// The path and query
        #[arg(default_value = "/")]
        path: String,
        /// Send this text in a POST request
        #[arg(long)]
        body: Option<String>,
    },
    /// Print a function's latest output and errors
    #[command(after_help = "Example:\n  stead fn logs hello")]
    Logs {
        /// The function
        name: String,
    },
    /// Delete a function
    #[command(after_help = "Example:\n  stead fn rm hello")]
    Rm {
        /// The function
        name: String,
    },
}

fn url(name: &str) -> Url {
    Url::new("/api/v1/functions").segment(name)
}

async fn deploy(global: &Global, client: &Client, options: DeployOptions) -> Result<FunctionInfo, Failure> {
    let (file, mut code) = (&options.file, Vec::new());
    std::fs::File::open(file)
        .and_then(|file| file.take(MAX_CODE_BYTES as u64 + 1).read_to_end(&mut code))
        .map_err(|error| Failure::io(file.display(), &error))?;
    if code.len() > MAX_CODE_BYTES {
        return Err(Failure::usage(format!("{} exceeds 64 MiB", file.display())));
    }
    let name =
        options.name.unwrap_or_else(|| file.file_stem().unwrap_or_default().to_string_lossy().to_lowercase());
    let settings = FunctionSettings {
        timeout_millis: options.timeout,
        memory_bytes: options.memory,
        public: options.public,
        origins: options.allow.iter().map(|origin| origin.trim_end_matches('/').to_owned()).collect(),
        key: options.key,
        environment: options.env.into_iter().collect(),
        secrets: options.secret.into_iter().collect(),
        every_secs: options.every.map(|millis| millis / 1000),
        calendar: options.cron.over(None, false),
        events: options.on,
    };
    let request = client::request(
        Method::PUT,
        url(&name).with("settings", &serde_json::json!(settings).to_string()),
        client::bytes_body(code.into()),
    )?;
    let spinner = progress::spinner("compiling", global.json);
    let response = client.send(request).await;
    spinner.finish_and_clear();
    client::read(response?).await
}

fn row(FunctionInfo { name, size_bytes, settings, activity, .. }: FunctionInfo) -> Vec<String> {
    let requests = if settings.public { "public requests" } else { "requests" }.to_owned();
    let triggers = [requests]
        .into_iter()
        .chain(
            settings
                .every_secs
                .map(|secs| stead_module::jobs::describe(secs, &settings.calendar.unwrap_or_default())),
        )
        .chain(settings.events);
    vec![
        name,
        size(size_bytes),
        activity.calls.to_string(),
        activity.failures.to_string(),
        triggers.collect::<Vec<_>>().join(", "),
    ]
}

pub async fn run(global: &Global, Command::Fn(action): Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match action {
        Action::Deploy(options) => report(global, deploy(global, &client, *options).await?, |info| {
            output::line(format_args!("deployed function {} ({})", info.name, size(info.size_bytes)))
        }),
        Action::Ls => {
            report(global, client.get(Url::new("/api/v1/functions")).await?, |all: Vec<FunctionInfo>| {
                table(
                    &["Function", "Size", "Calls", "Failures", "Triggers"],
                    "no functions",
                    all.into_iter().map(row),
                )
            })
        }
        Action::Call { name, path, body } => {
            let call = FunctionCall {
                method: if body.is_some() { "POST" } else { "GET" }.into(),
                path,
                body: body.unwrap_or_default(),
            };
            let result: FunctionResult = client.post(url(&name).segment("call"), &call).await?;
            report(global, &result, |result| result.body.lines().for_each(output::line));
            if result.status >= 400 {
                return Err(Failure::new(
                    crate::FAILED,
                    format!("function {name} returned status {}", result.status),
                ));
            }
        }
        Action::Logs { name } => {
            report(global, client.get::<FunctionInfo>(url(&name)).await?.activity.lines, |lines| {
                lines.iter().for_each(|(at, text)| output::line(format_args!("{at:.19} {text}")))
            })
        }
        Action::Rm { name } => {
            client.call(Method::DELETE, url(&name)).await?;
            report(global, serde_json::json!({ "deleted": name }), |_| {
                output::line(format_args!("deleted function {name}"))
            });
        }
    }
    Ok(failure::OK)
}
