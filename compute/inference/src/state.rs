//! Events and tables. The subject of every event is a model's name.

use crate::gguf::Summary;
use crate::invalid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};
use stead_module::Failure;
use stead_module::resources::trash;
use stead_module::state::{Blob, EventKind, Schema, StateError, Table, Writer};

pub const MODELS: Table<Model> = Table::new("models");

const MAX_CONTEXT_TOKENS: u32 = 1 << 24;

/// The kind of request that a model answers.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "ModelPurpose")]
pub enum Purpose {
    Chat,
    Embedding,
}

impl Purpose {
    pub fn name(self) -> &'static str {
        match self {
            Self::Chat => "chat",
            Self::Embedding => "embedding",
        }
    }
}

/// The users who may call a model.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "ModelAccess")]
pub enum Audience {
    /// All users, unless a role denies models:Invoke
    Users,
    /// Users with a role that allows models:Invoke
    Granted,
}

/// The weights of a model, or the server that has them.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    File(ModelFile),
    External(ExternalServer),
}

impl Source {
    pub fn summary(&self) -> Option<&Summary> {
        match self {
            Self::File(file) => Some(&file.summary),
            Self::External(_) => None,
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct ModelFile {
    pub blob: Blob,
    pub sha256: String,
    /// Its file name, or its address on the hub.
    pub origin: String,
    pub summary: Summary,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ExternalModelServer")]
pub struct ExternalServer {
    /// The base URL, which usually ends in `/v1`.
    pub url: String,
    /// The server's name for the model.
    pub model: String,
    /// The cluster secret that holds the server's API key.
    pub secret: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct ModelSettings {
    pub purpose: Purpose,
    pub access: Audience,
    /// The tokens in one request, including the reply.
    pub context_tokens: u32,
    /// The server stops after this long without a request.
    pub idle_secs: u64,
    /// The requests that the server processes at once. Others wait.
    pub parallel: u32,
    /// Null uses all cores of the node.
    pub threads: Option<u32>,
    /// An image whose entrypoint is llama-server. Null uses the node's program.
    pub image: Option<String>,
    /// The server gets the GPUs of its node.
    pub gpu: bool,
}

/// Changes to the settings. An omitted field keeps its value.
#[derive(Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct ModelChanges {
    /// The kind of model [default: from the file, or chat]
    #[arg(long)]
    pub purpose: Option<Purpose>,
    /// Its users [default: users, but granted for an endpoint]
    #[arg(long)]
    pub access: Option<Audience>,
    /// The tokens in a request and its reply [default: up to 4096]
    #[arg(long = "context-size", value_name = "TOKENS")]
    pub context_tokens: Option<u32>,
    /// Stop the server after this idle time [default: 5m]
    #[arg(long = "idle", value_name = "DURATION", value_parser = stead_units::parse_seconds)]
    pub idle_secs: Option<u64>,
    /// The requests to process at once [default: 1]
    #[arg(long, value_name = "N")]
    pub parallel: Option<u32>,
    /// The threads of the server, or 0 for all cores [default: 0]
    #[arg(long, value_name = "N")]
    pub threads: Option<u32>,
    /// Run llama-server from this image, or from the node if empty
    #[arg(long)]
    pub image: Option<String>,
    /// Give the server the GPUs of its node
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub gpu: Option<bool>,
}

impl ModelSettings {
    /// The settings of a new model. An external one has no file.
    pub fn defaults(file: Option<&Summary>) -> Self {
        let (purpose, access, context_tokens) = match file {
            None => (Purpose::Chat, Audience::Granted, 4096),
            // An embedding model processes its whole context in one batch, which needs more memory.
            Some(file) if file.is_embedding => {
                (Purpose::Embedding, Audience::Users, file.context_tokens.min(2048))
            }
            Some(file) => (Purpose::Chat, Audience::Users, file.context_tokens.min(4096)),
        };
        Self {
            purpose,
            access,
            context_tokens,
            idle_secs: 300,
            parallel: 1,
            threads: None,
            image: None,
            gpu: false,
        }
    }

    /// Applies changes, and checks the result.
    pub fn with(self, changes: &ModelChanges, file: Option<&Summary>) -> Result<Self, Failure> {
        let settings = Self {
            purpose: changes.purpose.unwrap_or(self.purpose),
            access: changes.access.unwrap_or(self.access),
            context_tokens: changes.context_tokens.unwrap_or(self.context_tokens),
            idle_secs: changes.idle_secs.unwrap_or(self.idle_secs),
            parallel: changes.parallel.unwrap_or(self.parallel),
            threads: changes.threads.or(self.threads).filter(|threads| *threads > 0),
            image: changes.image.clone().or(self.image).filter(|image| !image.is_empty()),
            gpu: changes.gpu.unwrap_or(self.gpu),
        };
        let longest = match file {
            Some(file) if file.is_embedding && settings.purpose == Purpose::Chat => {
                return Err(invalid("an embedding model cannot chat"));
            }
            Some(file) => file.context_tokens.min(MAX_CONTEXT_TOKENS),
            None if changes.configures_server() => {
                return Err(invalid(
                    "an external model has only the settings purpose, access and context size",
                ));
            }
            None => MAX_CONTEXT_TOKENS,
        };
        let limits: [(_, u64, u64, u64); 4] = [
            ("the context size", settings.context_tokens.into(), 16, longest.into()),
            ("the idle time in seconds", settings.idle_secs, 1, 365 * 86_400),
            ("the number of parallel requests", settings.parallel.into(), 1, 64),
            ("the number of threads", settings.threads.unwrap_or(1).into(), 1, 1024),
        ];
        for (name, value, least, most) in limits {
            if !(least..=most).contains(&value) {
                return Err(invalid(format!("{name} must be from {least} to {most}")));
            }
        }
        Ok(settings)
    }
}

impl ModelChanges {
    fn configures_server(&self) -> bool {
        self.idle_secs.is_some()
            || self.parallel.or(self.threads).is_some()
            || self.image.is_some()
            || self.gpu.is_some()
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Model {
    pub source: Source,
    pub settings: ModelSettings,
    /// The position of its last change. A server of another revision is replaced.
    pub revision: Position,
    pub added: Timestamp,
}

impl Model {
    pub fn file(&self) -> Option<&ModelFile> {
        match &self.source {
            Source::File(file) => Some(file),
            Source::External(_) => None,
        }
    }

    pub fn size_bytes(&self) -> u64 {
        self.file().map_or(0, |file| file.blob.size)
    }
}

stead_module::events! {
    "added" Added { source: Source, settings: ModelSettings }
    "changed" Changed { settings: ModelSettings }
}

#[derive(Serialize, Deserialize)]
pub struct Deleted {}

impl EventKind for Deleted {
    const KIND: &'static str = "deleted";
    const DELETES: bool = true;
}

fn existing(tables: &Writer<'_, '_>, name: &str) -> Result<Model, StateError> {
    let model = tables.get(&MODELS, name)?;
    model.ok_or_else(|| StateError::invalid("the model does not exist"))
}

impl trash::Contents for Model {
    fn capture(tables: &Writer<'_, '_>, entry: &trash::Entry) -> Result<Self, StateError> {
        existing(tables, &entry.name)
    }

    fn restore(self, tables: &mut Writer<'_, '_>, name: &str, revision: Position) -> Result<(), StateError> {
        tables.put(&MODELS, name, &Self { revision, ..self })
    }
}

pub fn schema() -> Schema {
    trash::with_trash::<Model>(Schema::new(1))
        .on::<Added>(|tables, event| {
            let model = Model {
                source: event.data.source,
                settings: event.data.settings,
                revision: event.position,
                added: event.at,
            };
            tables.put(&MODELS, event.subject, &model)
        })
        .on::<Changed>(|tables, event| {
            let model = Model {
                settings: event.data.settings,
                revision: event.position,
                ..existing(tables, &event.subject)?
            };
            tables.put(&MODELS, event.subject, &model)
        })
        .on::<Deleted>(|tables, event| tables.remove(&MODELS, event.subject))
}
