//! The routes that manage models.

use crate::service::{Models, Result};
use crate::state::{ExternalServer, Model, ModelChanges, ModelSettings, Purpose, Source};
use crate::upload::{UploadQuery, read_header};
use crate::{INVALID_FILE, NOT_FOUND, REJECTED, UNAVAILABLE, consumers, invalid, server};
use futures::{StreamExt, TryStreamExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_inference_api::LanguageModels;
use stead_module::Failure;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, HeaderMap, Json, JsonBody, Path, Query, Service, StatusCode, body,
    delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_scheduler::model_servers::model_app;
use stead_workload::{Kind, Phase};

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LanguageModel")]
pub struct ModelInfo {
    pub name: String,
    /// `stopped`, `starting`, `running`, `stopping`, `failed` or `external`.
    pub state: String,
    pub added: String,
    pub settings: ModelSettings,
    /// Null for an external model.
    pub file: Option<FileInfo>,
    /// Null for a model in the cluster.
    pub endpoint: Option<ExternalServer>,
    /// The node of its server. Lists omit it.
    pub node: Option<String>,
    /// The reason that it cannot answer requests. Lists omit it.
    pub problem: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LanguageModelFile")]
pub struct FileInfo {
    pub origin: String,
    pub size_bytes: u64,
    pub sha256: String,
    pub architecture: String,
    /// The longest context that it was trained for.
    pub max_context_tokens: u32,
    /// The length of its vectors.
    pub dimensions: u32,
    /// An estimate for its server.
    pub memory_bytes: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewExternalModel {
    pub endpoint: ExternalServer,
    #[serde(default)]
    pub settings: ModelChanges,
    /// Replaces a model of the same name, which moves to the trash.
    #[serde(default)]
    pub replace: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ModelPrompt {
    pub text: String,
    /// The limit on the reply. The default is 512.
    pub max_tokens: Option<u32>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ModelOutput {
    /// From a chat model.
    Reply(String),
    /// From an embedding model.
    Embedding(Vec<f32>),
}

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, one) = ("models", "/api/v1/models/{name}");
    vec![
        get("/api/v1/models", tag, "Lists the language models", list).json::<Vec<ModelInfo>>(),
        get(one, tag, "Describes a model, and checks that a node can run it", show).json::<ModelInfo>(),
        put(one, tag, "Stores a GGUF file", upload)
            .reserved().query::<UploadQuery>().takes_bytes().json::<ModelInfo>(),
        put("/api/v1/models/{name}/endpoint", tag, "Adds a model on an external server", connect)
            .reserved().takes::<NewExternalModel>().json::<ModelInfo>(),
        post("/api/v1/models/{name}/settings", tag, "Changes a model, and stops its server", configure)
            .reserved().takes::<ModelChanges>().json::<ModelInfo>(),
        delete(one, tag, "Moves a model to the trash", remove).reserved().status(204),
        post("/api/v1/models/{name}/stop", tag, "Stops a model's server until the next request", stop)
            .status(202),
        post("/api/v1/models/{name}/run", tag, "Sends one text to a model", run)
            .access(Access::Authenticated).takes::<ModelPrompt>().json::<ModelOutput>(),
    ]
}

/// Gives a failure its HTTP status.
fn refusal(failure: Failure) -> ApiError {
    let statuses = [
        (NOT_FOUND, StatusCode::NOT_FOUND),
        (INVALID_FILE, StatusCode::BAD_REQUEST),
        (REJECTED, StatusCode::BAD_REQUEST),
        (UNAVAILABLE, StatusCode::SERVICE_UNAVAILABLE),
    ];
    let (status, error) = (statuses.into_iter().find(|(code, _)| failure.is(*code)), ApiError::from(failure));
    match status {
        Some((_, status)) => error.status(status),
        None => error,
    }
}

fn describe(models: &Models, name: String, model: Model) -> Result<ModelInfo> {
    let snapshot = models.scheduler.snapshot()?;
    let state = match snapshot.find(Kind::App, &model_app(&name)) {
        _ if model.file().is_none() => "external",
        Err(_) => "stopped",
        Ok(app) if !server::is_current(app, &name, &model) => "stopping",
        Ok(app) => match app.status.phase {
            Phase::Running => "running",
            Phase::Removing => "stopping",
            Phase::Failed => "failed",
            _ => "starting",
        },
    };
    let file = model.file().map(|file| FileInfo {
        origin: file.origin.clone(),
        size_bytes: file.blob.size,
        sha256: file.sha256.clone(),
        architecture: file.summary.architecture.clone(),
        max_context_tokens: file.summary.context_tokens,
        dimensions: file.summary.dimensions,
        memory_bytes: server::memory_bytes(&model, file),
    });
    Ok(ModelInfo {
        name,
        state: state.to_owned(),
        added: model.added.to_string(),
        settings: model.settings,
        file,
        endpoint: match model.source {
            Source::External(server) => Some(server),
            Source::File(_) => None,
        },
        node: None,
        problem: None,
    })
}

async fn list(Service(models): Service<Models>) -> Result<Json<Vec<ModelInfo>>> {
    let all = models.list()?.into_iter().map(|(name, model)| describe(&models, name, model));
    all.collect::<Result<_>>().map(Json)
}

async fn show(Service(models): Service<Models>, Path(name): Path<String>) -> Result<Json<ModelInfo>> {
    let (model, scheduler) = (models.find(&name)?, &models.scheduler);
    let (mut info, snapshot) = (describe(&models, name.clone(), model.clone())?, scheduler.snapshot()?);
    let server = snapshot.find(Kind::App, &model_app(&name)).ok();
    info.problem = match (&model.source, server.filter(|app| server::is_current(app, &name, &model))) {
        (Source::External(server), _) => models.check_external(server).err().map(|failure| failure.message),
        (Source::File(file), None) => {
            let mut deployment = server::deployment(&name, &model, file);
            let fit = scheduler.check_model_server(&name, &mut deployment).await;
            fit.err().map(|failure| failure.message)
        }
        (Source::File(_), Some(app)) => {
            let mut app = scheduler.inspect(app).await;
            let instance = app.instances.pop().map(|one| (one.node_name, one.message));
            let (node, message) = instance.unzip();
            info.node = node;
            message.into_iter().chain([app.message]).find(|message| !message.is_empty())
        }
    };
    Ok(Json(info))
}

async fn upload(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<UploadQuery>,
    headers: HeaderMap,
    content: Body,
) -> Result<Json<ModelInfo>> {
    let changes: ModelChanges = serde_json::from_str(query.settings.as_deref().unwrap_or("{}"))
        .map_err(|error| invalid(format!("invalid settings: {error}")))?;
    let (slot, signed) = (models.slot(&name, query.replace)?, body::signed_hash(&headers)?);
    let content = body::stream(content).map_err(std::io::Error::other).boxed();
    let start = read_header(query.origin()?, content).await.map_err(refusal)?;
    let mut transaction = models.host.state().transaction(&caller);
    let file = query.store(&mut transaction, start, signed).await.map_err(refusal)?;
    models.add(transaction, (&name, slot), Source::File(file), &changes).await?;
    show(Service(models), Path(name)).await
}

async fn connect(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewExternalModel>,
) -> Result<Json<ModelInfo>> {
    let slot = models.slot(&name, new.replace)?;
    models.check_external(&new.endpoint)?;
    let (transaction, source) = (models.host.state().transaction(&caller), Source::External(new.endpoint));
    models.add(transaction, (&name, slot), source, &new.settings).await?;
    show(Service(models), Path(name)).await
}

async fn configure(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(changes): JsonBody<ModelChanges>,
) -> Result<Json<ModelInfo>> {
    models.configure(&caller, &name, &changes).await?;
    show(Service(models), Path(name)).await
}

async fn remove(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode> {
    models.delete(&caller, &name).await.map(|()| StatusCode::NO_CONTENT)
}

async fn stop(Service(models): Service<Models>, Path(name): Path<String>) -> Result<StatusCode> {
    models.find(&name)?;
    if let Ok(app) = models.scheduler.snapshot()?.find(Kind::App, &model_app(&name)) {
        models.scheduler.remove_model_server(app).await?;
    }
    Ok(StatusCode::ACCEPTED)
}

async fn run(
    Service(models): Service<Models>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(prompt): JsonBody<ModelPrompt>,
) -> Result<Json<ModelOutput>> {
    let (model, models) = (models.find_for(&caller, &name)?, consumers::Consumers(models));
    let output = match model.settings.purpose {
        Purpose::Chat => {
            let reply = models.chat(&caller, &name, "", &prompt.text, prompt.max_tokens.unwrap_or(512));
            reply.await.map(ModelOutput::Reply)
        }
        Purpose::Embedding => {
            let vectors = models.embed(&name, &[prompt.text]).await;
            vectors.map(|vectors| ModelOutput::Embedding(vectors.concat()))
        }
    };
    output.map(Json).map_err(refusal)
}
