//! `stead model` and `stead ai`.

mod add;
mod download;
mod hub;
mod install;
mod proposal;
mod setup;

use crate::api::{ModelInfo, ModelOutput, ModelPrompt};
use crate::state::{Audience, ModelChanges};
use clap::Subcommand;
use http::Method;
use serde_json::json;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, duration, report, size, table};
use stead_cli::{Global, progress};
use stead_module::failure::{self, Failure};

const MODELS: &str = "/api/v1/models";

#[derive(Subcommand)]
pub enum Command {
    /// Store language models, and serve them with the OpenAI API
    #[command(
        subcommand,
        after_help = "Examples:\n  stead model add chat model.gguf\n  stead model run chat 'Name three colours.'\n\n\
            Models run on the nodes that have llama-server and `--enable apps`."
    )]
    Model(Action),
    /// Set up language models for questions and for search by meaning
    #[command(subcommand, after_help = "Example:\n  stead ai setup")]
    Ai(AiAction),
}

#[derive(Subcommand)]
pub enum AiAction {
    /// Find or install llama.cpp, add two models that fit, and ask for a first answer
    #[command(after_help = "Examples:\n  stead ai setup --dry-run\n  stead ai setup --index home\n  \
            stead ai setup --chat hf:OWNER/REPO/model.gguf\n\n\
            It keeps the models that exist, so repeat it to continue after an interruption.")]
    Setup(Box<setup::Options>),
}

#[derive(Subcommand)]
pub enum Action {
    /// Add a GGUF model, or one on an external server
    #[command(after_help = "Examples:\n  stead model add chat model.gguf\n  \
            stead model add chat hf:OWNER/REPO/model.gguf\n  \
            stead model add big --endpoint https://llm.example.org/v1 --secret llm-key\n\n\
            Downloads use HF_ENDPOINT and HF_TOKEN.")]
    Add(Box<add::Options>),
    /// List the models
    #[command(after_help = "Example:\n  stead model list")]
    List,
    /// Describe a model, and check that a node can run it
    #[command(after_help = "Example:\n  stead model show chat")]
    Show {
        /// The model
        name: String,
    },
    /// Change a model's settings, and stop its server
    #[command(after_help = "Example:\n  stead model set chat --context-size 8192 --idle 1h")]
    Set {
        /// The model
        name: String,
        #[command(flatten)]
        changes: ModelChanges,
    },
    /// Send a text to a model, and print its reply or its embedding
    #[command(after_help = "Example:\n  stead model run chat 'Name three colours.'")]
    Run {
        /// The model
        name: String,
        /// The message, or the text to embed
        text: String,
        /// The limit on the reply [default: 512]
        #[arg(long, value_name = "TOKENS")]
        max_tokens: Option<u32>,
    },
    /// Stop a model's server until the next request
    #[command(after_help = "Example:\n  stead model stop chat")]
    Stop {
        /// The model
        name: String,
    },
    /// Move a model to the trash
    #[command(visible_alias = "rm", after_help = "Example:\n  stead model delete chat")]
    Delete {
        /// The model
        name: String,
    },
}

fn url(name: &str) -> Url {
    Url::new(MODELS).segment(name)
}

fn row(model: ModelInfo) -> Vec<String> {
    let (size, source) = match (model.file, model.endpoint) {
        (Some(file), _) => (size(file.size_bytes), file.origin),
        (None, server) => ("-".into(), server.map(|server| server.url).unwrap_or_default()),
    };
    let (purpose, context) = (model.settings.purpose.name(), model.settings.context_tokens);
    vec![model.name, purpose.into(), model.state, size, context.to_string(), source]
}

fn show(model: ModelInfo) {
    let field =
        |name: &str, value: &str| output::line(format_args!("{name:<9}{}", output::escape_line(value)));
    let settings = &model.settings;
    field("Model", &format!("{} ({})", model.name, settings.purpose.name()));
    let node = model.node.map(|node| format!(" on node {node}"));
    field("State", &(model.state + &node.unwrap_or_default()));
    model.problem.iter().for_each(|problem| field("Problem", problem));
    let users = match settings.access {
        Audience::Users => "all users, unless a role denies models:Invoke",
        Audience::Granted => "users with a role that allows models:Invoke",
    };
    field("Access", users);
    field("Context", &format!("{} tokens", settings.context_tokens));
    if let Some(server) = model.endpoint {
        field("Endpoint", &format!("{} at {}", server.model, server.url));
        field("Secret", server.secret.as_deref().unwrap_or("none"));
    }
    if let Some(file) = model.file {
        let (architecture, dimensions, longest) =
            (file.architecture, file.dimensions, file.max_context_tokens);
        field("File", &format!("{} ({})", file.origin, size(file.size_bytes)));
        field("SHA-256", &file.sha256);
        field("Type", &format!("{architecture}, {dimensions} dimensions, up to {longest} tokens"));
        field("Program", settings.image.as_deref().unwrap_or("the node's llama-server"));
        let threads = settings.threads.map_or("all".into(), |threads| threads.to_string());
        let gpu = if settings.gpu { "yes" } else { "no" };
        field(
            "Compute",
            &format!("threads: {threads}, parallel requests: {}, GPU: {gpu}", settings.parallel),
        );
        field("Memory", &format!("about {}", size(file.memory_bytes)));
        field("Idle", &format!("stops after {}", duration(settings.idle_secs)));
    }
}

async fn run_prompt(
    global: &Global,
    client: &Client,
    name: &str,
    prompt: ModelPrompt,
) -> Result<(), Failure> {
    let spinner = progress::spinner("waiting for the model", global.json);
    let result = client.post(url(name).segment("run"), &prompt).await;
    spinner.finish_and_clear();
    report(global, result?, |result| match result {
        ModelOutput::Reply(text) => text.lines().for_each(output::line),
        ModelOutput::Embedding(vector) => output::json(&vector),
    });
    Ok(())
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let action = match command {
        Command::Model(action) => action,
        Command::Ai(AiAction::Setup(options)) => return setup::run(global, &client, *options).await,
    };
    let announce = |json, text: String| report(global, json, |_| output::line(text));
    match action {
        Action::Add(options) => report(global, add::run(global, &client, *options).await?, |model| {
            output::line(format_args!("added {} model {}", model.settings.purpose.name(), model.name));
            if let Some(problem) = model.problem {
                output::notice(format_args!("warning: {problem}; see docs/reference/language-models.md"));
            }
        }),
        Action::List => report(global, client.get(Url::new(MODELS)).await?, |all: Vec<ModelInfo>| {
            let headings = ["Model", "Purpose", "State", "Size", "Context", "Source"];
            table(&headings, "no models", all.into_iter().map(row))
        }),
        Action::Show { name } => report(global, client.get(url(&name)).await?, show),
        Action::Set { name, changes } => {
            report(global, client.post(url(&name).segment("settings"), &changes).await?, show)
        }
        Action::Run { name, text, max_tokens } => {
            run_prompt(global, &client, &name, ModelPrompt { text, max_tokens }).await?
        }
        Action::Stop { name } => {
            client.call(Method::POST, url(&name).segment("stop")).await?;
            announce(json!({ "stopping": name }), format!("stopping model {name}"));
        }
        Action::Delete { name } => {
            client.call(Method::DELETE, url(&name)).await?;
            announce(json!({ "deleted": name }), format!("deleted model {name}"));
        }
    }
    Ok(failure::OK)
}
