//! `stead model add`. It checks what it can before it sends the file.

use super::{download, hub, url};
use crate::api::{ModelInfo, NewExternalModel};
use crate::service::{already_exists, check_name};
use crate::state::{ExternalServer, ModelChanges, ModelSettings};
use crate::upload::{Content, check_size, read_header};
use crate::{INVALID_FILE, NOT_FOUND};
use futures::{StreamExt, stream};
use http::Method;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use stead_cli::client::{self, Client};
use stead_cli::{Global, progress};
use stead_module::Failure;
use tokio_util::io::ReaderStream;

#[derive(clap::Args)]
pub struct Options {
    /// The model's name in the cluster
    name: String,
    /// A GGUF file, its page on Hugging Face, or hf:OWNER/REPO[@REVISION]/FILE.gguf
    #[arg(required_unless_present = "endpoint", conflicts_with_all = ["endpoint", "secret", "remote_model"])]
    source: Option<String>,
    /// Send its requests to this OpenAI-compatible server
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// The secret that holds that server's API key
    #[arg(long, value_name = "NAME")]
    secret: Option<String>,
    /// That server's name for the model [default: NAME]
    #[arg(long, value_name = "NAME")]
    remote_model: Option<String>,
    /// Replace a model of this name, which moves to the trash
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    settings: ModelChanges,
}

impl Options {
    /// Adds a model from a file or the hub.
    pub fn new(name: &str, source: &str, settings: ModelChanges) -> Self {
        Self {
            name: name.to_owned(),
            source: Some(source.to_owned()),
            endpoint: None,
            secret: None,
            remote_model: None,
            replace: false,
            settings,
        }
    }
}

/// A file to upload, with the properties that its source reports.
pub struct Input {
    pub origin: String,
    pub size: Option<u64>,
    pub sha256: Option<String>,
    pub content: Content,
}

pub async fn open(path: &Path) -> Result<Input, Failure> {
    let unreadable = |error| Failure::io(path.display(), &error);
    let file = tokio::fs::File::open(path).await.map_err(unreadable)?;
    let metadata = file.metadata().await.map_err(unreadable)?;
    Ok(Input {
        origin: path.file_name().unwrap_or(path.as_os_str()).display().to_string(),
        size: metadata.is_file().then_some(metadata.len()),
        sha256: None,
        content: ReaderStream::with_capacity(file, 1 << 20).boxed(),
    })
}

async fn upload(
    global: &Global,
    client: &Client,
    options: &Options,
    input: Input,
) -> Result<ModelInfo, Failure> {
    let (header, content) = read_header(&input.origin, input.content).await?;
    input.size.map_or(Ok(()), |size| check_size(&input.origin, &header, size))?;
    ModelSettings::defaults(Some(&header.summary)).with(&options.settings, Some(&header.summary))?;
    let url = url(&options.name)
        .with("origin", &input.origin)
        .maybe("size", input.size.map(|size| size.to_string()).as_deref())
        .maybe("sha256", input.sha256.as_deref())
        .with("replace", &options.replace.to_string())
        .with("settings", &serde_json::json!(options.settings).to_string());
    let bar = progress::bytes("storing", input.size.unwrap_or(header.file_bytes), global.json);
    let (progress, source_error) = (bar.clone(), Arc::new(Mutex::new(None)));
    let error = source_error.clone();
    // A request's body must be `Sync`.
    let content = Mutex::new(content.inspect(move |chunk| match chunk {
        Ok(chunk) => progress.inc(chunk.len() as u64),
        Err(problem) => *error.lock() = Some(problem.to_string()),
    }));
    let body = client::streamed(stream::poll_fn(move |context| content.lock().poll_next_unpin(context)));
    let response = client.send(client::request(Method::PUT, url, body)?).await;
    bar.finish_and_clear();
    let source_error = source_error.lock().take();
    match source_error {
        Some(problem) => Err(Failure::io(&input.origin, &std::io::Error::other(problem))),
        None => client::read(response?).await,
    }
}

pub async fn run(global: &Global, client: &Client, options: Options) -> Result<ModelInfo, Failure> {
    check_name(&options.name)?;
    let Some(source) = &options.source else {
        let url = url(&options.name).segment("endpoint");
        let endpoint = ExternalServer {
            url: options.endpoint.unwrap_or_default(),
            model: options.remote_model.unwrap_or(options.name),
            secret: options.secret,
        };
        let new = NewExternalModel { endpoint, settings: options.settings, replace: options.replace };
        return client::read(client.send(client::json_request(Method::PUT, url, &new)?).await?).await;
    };
    match client.get::<ModelInfo>(url(&options.name)).await {
        Ok(_) if !options.replace => return Err(already_exists(&options.name).into()),
        Err(failure) if !failure.is(NOT_FOUND) => return Err(failure),
        _ => {}
    }
    let Some(file) = hub::File::parse(source)? else {
        return upload(global, client, &options, open(source.as_ref()).await?).await;
    };
    let (input, copy) = download::fetch(global, &file).await?;
    let result = upload(global, client, &options, input).await;
    // After another failure, the next attempt needs no download.
    if result.as_ref().err().is_none_or(|failure| failure.is(INVALID_FILE)) {
        copy.remove();
    }
    result
}
