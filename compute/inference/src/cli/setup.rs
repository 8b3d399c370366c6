//! `stead ai setup`: from a cluster without models to a first answer. Each step is skipped if it is already done.

use super::proposal::{self, Candidate};
use super::{MODELS, add, hub, install, url};
use crate::UNAVAILABLE;
use crate::api::{ModelInfo, ModelOutput, ModelPrompt};
use crate::server::PROGRAM;
use crate::state::{ModelChanges, Purpose};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use stead_cli::client::{Client, Url, given_directory};
use stead_cli::output::{self, size};
use stead_cli::{Global, confirm, progress};
use stead_engine::programs;
use stead_module::failure::{self, Failure};
use stead_workload::{Kind, Node};

/// The image that the authors of llama.cpp publish.
const IMAGE: &str = "ghcr.io/ggml-org/llama.cpp:server";
const QUESTION: &str = "In one sentence: why should people keep backups?";
const ENABLE_APPS: &str = "models run as apps; see \"Prepare the nodes\" in docs/how-to/apps.md";

#[derive(clap::Args)]
pub struct Options {
    /// The chat model, as for `stead model add` [default: one that fits]
    #[arg(long, value_name = "SOURCE")]
    chat: Option<String>,
    /// The embedding model [default: a multilingual one]
    #[arg(long, value_name = "SOURCE")]
    embedding: Option<String>,
    /// Also index this bucket, with search by meaning; repeatable
    #[arg(long, value_name = "BUCKET")]
    index: Vec<String>,
    /// Run llama.cpp from a container image [default: its authors']
    #[arg(long, value_name = "IMAGE", num_args = 0..=1, default_missing_value = IMAGE)]
    image: Option<String>,
    /// Install llama.cpp below this directory, whose bin must be in the node's PATH
    #[arg(long, value_name = "DIR", default_value = "/usr/local")]
    prefix: PathBuf,
    /// Print the proposal and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Deserialize)]
struct NodeUsage {
    node: Node,
    reserved_memory_bytes: u64,
}

#[derive(Serialize)]
struct PlannedModel {
    name: String,
    purpose: Purpose,
    /// Null if the cluster has the model.
    source: Option<String>,
    size_bytes: Option<u64>,
    licence: Option<&'static str>,
}

#[derive(Serialize)]
struct Plan {
    enables_apps: bool,
    /// The package manager that installs llama.cpp on this machine.
    installs_with: Option<PathBuf>,
    models: Vec<PlannedModel>,
    indexes: Vec<String>,
    /// Null in a dry run.
    answer: Option<String>,
}

/// The memory and the cores of this machine. A node reports them only once it runs apps.
fn this_machine() -> (u64, u64) {
    let info = rustix::system::sysinfo();
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
    (info.totalram * u64::from(info.mem_unit), cores)
}

/// The free memory and the cores of the largest node that runs apps.
fn largest_node(nodes: &[NodeUsage]) -> Result<(u64, u64), Failure> {
    let mut reasons = Vec::new();
    let mut largest = None;
    for usage in nodes {
        match usage.node.offer(Kind::App) {
            Ok(capacity) => {
                let free = capacity.memory_bytes.saturating_sub(usage.reserved_memory_bytes);
                largest = largest.max(Some((free, capacity.cpu_millis.div_ceil(1000))));
            }
            Err(reason) => reasons.push(format!("{} {reason}", usage.node.name())),
        }
    }
    let failure = || Failure::new(UNAVAILABLE, format!("no node can run models: {}", reasons.join("; ")));
    largest.ok_or_else(|| failure().next(ENABLE_APPS))
}

async fn compute_nodes(client: &Client) -> Result<Vec<NodeUsage>, Failure> {
    client.get(Url::new("/api/v1/compute/nodes")).await
}

fn plan_model(
    existing: &[ModelInfo],
    purpose: Purpose,
    chosen: Option<&String>,
    proposed: Option<&Candidate>,
) -> Result<PlannedModel, Failure> {
    let mut plan = PlannedModel {
        name: purpose.name().to_owned(),
        purpose,
        source: chosen.cloned(),
        size_bytes: None,
        licence: None,
    };
    let origin = match chosen {
        None => None,
        Some(source) => Some(match hub::File::parse(source)? {
            Some(file) => file.source,
            None => {
                std::fs::metadata(source).map_err(|error| Failure::io(source, &error))?;
                source.rsplit('/').next().unwrap_or(source).to_owned()
            }
        }),
    };
    let is_suitable = |model: &&ModelInfo| {
        let file = model.file.as_ref().filter(|_| model.settings.purpose == purpose);
        file.is_some_and(|file| origin.as_ref().is_none_or(|origin| *origin == file.origin))
    };
    if let Some(model) = existing.iter().find(is_suitable) {
        plan.name.clone_from(&model.name);
        plan.source = None;
    } else if existing.iter().any(|model| model.name == plan.name) {
        let failure = Failure::from(crate::service::already_exists(&plan.name));
        return Err(failure.next(format!("run `stead model delete {}` first", plan.name)));
    } else if chosen.is_none() {
        let too_small = || {
            Failure::new(
                UNAVAILABLE,
                "no node has the 1.5 GB of free memory that the smallest chat model needs",
            )
            .next("pass --chat, or use another server with `stead model add --endpoint`")
        };
        let proposed = proposed.ok_or_else(too_small)?;
        plan.source = Some(proposed.source.to_owned());
        plan.size_bytes = Some(proposed.file_bytes);
        plan.licence = Some(proposed.licence);
    }
    Ok(plan)
}

fn describe(plan: &Plan, options: &Options) -> String {
    let mut lines = Vec::from_iter(plan.enables_apps.then(|| "Enable the module apps.".to_owned()));
    lines.push(match (&options.image, &plan.installs_with) {
        (Some(image), _) => format!("Run llama.cpp from the image {image}."),
        (None, Some(_)) => format!("Install llama.cpp from conda-forge into {}.", options.prefix.display()),
        (None, None) => format!("Run a node's {PROGRAM}, or else the image {IMAGE}."),
    });
    for model in &plan.models {
        let details = model.size_bytes.zip(model.licence);
        let details = details.map(|(bytes, licence)| format!(" ({}, {licence})", size(bytes)));
        lines.push(match &model.source {
            Some(source) => format!("Add the model {}: {source}{}.", model.name, details.unwrap_or_default()),
            None => format!("Keep the {} model {}.", model.purpose.name(), model.name),
        });
    }
    lines.extend(plan.indexes.iter().map(|bucket| format!("Index the bucket {bucket}.")));
    lines.join("\n")
}

/// Adds a model, and gives it an image if no node has the program.
async fn add_model(
    global: &Global,
    client: &Client,
    model: &PlannedModel,
    options: &Options,
) -> Result<(), Failure> {
    let with_image = |image: Option<&str>| ModelChanges {
        purpose: Some(model.purpose),
        image: image.map(str::to_owned),
        ..ModelChanges::default()
    };
    let mut info: ModelInfo = match &model.source {
        Some(source) => {
            add::run(global, client, add::Options::new(&model.name, source, with_image(None))).await?
        }
        None => client.get(url(&model.name)).await?,
    };
    let lacks_program = info.problem.as_ref().is_some_and(|problem| problem.contains(PROGRAM));
    let image = options.image.as_deref().or(lacks_program.then_some(IMAGE));
    if image.is_some() && image != info.settings.image.as_deref() {
        info = client.post(url(&model.name).segment("settings"), &with_image(image)).await?;
    }
    match info.problem.filter(|_| info.state == "stopped") {
        Some(problem) => {
            Err(Failure::new(UNAVAILABLE, format!("model {} cannot run: {problem}", model.name)))
        }
        None => Ok(()),
    }
}

/// Keeps the other options of an existing index.
async fn add_index(client: &Client, bucket: &str, model: &str) -> Result<(), Failure> {
    let url = Url::new("/api/v1/indexes");
    let list: Value = client.get(url.clone()).await?;
    let mut known = list["indexes"].as_array().into_iter().flatten();
    let encrypted = known.any(|index| index["bucket"] == bucket && index["encrypted"] == true);
    let config = json!({ "model": model, "encrypted": encrypted });
    let result = client.put(url.segment(bucket), &config).await;
    result.map_err(|failure| {
        failure.next(format!("run `stead index add {bucket} --model {model}` with its options"))
    })
}

/// Starts each model, and returns the reply of the chat model.
async fn try_models(global: &Global, client: &Client, plan: &Plan) -> Result<Option<String>, Failure> {
    let mut answer = None;
    for model in &plan.models {
        let prompt = ModelPrompt { text: QUESTION.to_owned(), max_tokens: Some(80) };
        let spinner = progress::spinner(&format!("starting model {}", model.name), global.json);
        let result = client.post(url(&model.name).segment("run"), &prompt).await;
        spinner.finish_and_clear();
        if let ModelOutput::Reply(text) = result? {
            answer = Some(text.trim().to_owned());
        }
    }
    Ok(answer)
}

/// The data directory of a node that runs as root on this machine, which can therefore be prepared from here.
fn local_root_node(global: &Global, client: &Client) -> Option<PathBuf> {
    given_directory(global).ok()?;
    let data = PathBuf::from(&client.identity);
    data.metadata().is_ok_and(|directory| directory.uid() == 0).then_some(data)
}

async fn propose(client: &Client, options: &Options, is_local: bool) -> Result<Plan, Failure> {
    let existing: Vec<ModelInfo> = client.get(Url::new(MODELS)).await?;
    let nodes = compute_nodes(client).await?;
    let has_apps = |usage: &NodeUsage| {
        let engines = usage.node.capacity.as_ref().map(|capacity| &capacity.engines);
        engines.is_some_and(|engines| engines.contains_key(Kind::App.module()))
    };
    // The setting applies to all nodes, and others may not be ready for it.
    let enables_apps = is_local && matches!(&nodes[..], [only] if !has_apps(only));
    let (free_bytes, cores) = if enables_apps { this_machine() } else { largest_node(&nodes)? };
    for bucket in &options.index {
        let listing = Url::new("/api/v1/objects").segment(bucket).with("limit", "1");
        client.get::<Value>(listing).await?;
    }
    let lacks_program = is_local && options.image.is_none() && programs::find(PROGRAM).is_none();
    let chat = proposal::chat(free_bytes, cores);
    Ok(Plan {
        enables_apps,
        installs_with: install::package_manager().filter(|_| lacks_program),
        models: vec![
            plan_model(
                &existing,
                Purpose::Embedding,
                options.embedding.as_ref(),
                Some(&proposal::EMBEDDING),
            )?,
            plan_model(&existing, Purpose::Chat, options.chat.as_ref(), chat)?,
        ],
        indexes: options.index.clone(),
        answer: None,
    })
}

pub async fn run(global: &Global, client: &Client, options: Options) -> Result<u8, Failure> {
    let data = local_root_node(global, client);
    let mut plan = propose(client, &options, data.is_some()).await?;
    let description = describe(&plan, &options);
    if options.dry_run {
        output::report(global, plan, |_| output::line(description));
        return Ok(failure::OK);
    } else if !options.yes && confirm::is_interactive() {
        confirm::confirm(&description)?;
    } else if !global.json {
        output::line(description);
    }
    if let Some(data) = data.filter(|_| plan.enables_apps) {
        install::enable_apps(&data).await?;
        // The node may lack packages, which the user should learn before the downloads.
        largest_node(&compute_nodes(client).await?)?;
    }
    if let Some(manager) = &plan.installs_with {
        let spinner = progress::spinner("installing llama.cpp", global.json);
        let installed = install::llama_cpp(manager, &options.prefix).await;
        spinner.finish_and_clear();
        installed?;
    }
    for model in &plan.models {
        add_model(global, client, model, &options).await?;
    }
    plan.answer = try_models(global, client, &plan).await?;
    let embedding = plan.models[0].name.clone();
    for bucket in &plan.indexes {
        add_index(client, bucket, &embedding).await?;
    }
    output::report(global, plan, |plan| {
        output::line(format!("\n> {QUESTION}\n{}\n", plan.answer.unwrap_or_default()));
        if plan.indexes.is_empty() {
            output::line(format!(
                "Make a bucket searchable with `stead index add BUCKET --model {embedding}`."
            ));
        }
        output::line("Ask about your documents with `stead ask 'QUESTION'`.");
    });
    Ok(failure::OK)
}
