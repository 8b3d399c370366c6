//! The source of an app's revision: its project and options, or its template, settings and OIDC client.
//!
//! A source is sealed, and committed with its revision. Like the app's volumes, the last one outlives the app.

pub(crate) mod api;
mod stage;

use crate::Scheduler;
use crate::state::{PAYLOADS, change_payload, key, payload_key};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use stead_module::api::ApiError;
use stead_module::auth::{Caller, Permission};
use stead_module::resources::View;
use stead_module::state::{Blob, EventKind, Recorded, StateError, Table, Writer, feature};
use stead_module::{Failure, codes};
use stead_workload::Kind;

const MAX_BYTES: usize = 512 << 10;
const SEAL: &str = "workload source";
/// The revision number of an app that does not exist.
const NO_REVISION: u32 = 0;
/// By [`key`], the projects of the revisions that have no [`Source`].
pub const SOURCES: Table<SourceRecorded> = Table::new("sources");
/// By [`key`], the last source of each removed app.
pub const REMOVED_SOURCES: Table<Source> = Table::new("removed-sources");

stead_module::events! {
    /// Used until every member knows `source-sealed`. `author` is `None` for an administrator.
    "source-recorded" SourceRecorded { key: String, source: Map<String, Value>, author: Option<String> }
    "source-sealed" SourceSealed { key: String, revision: u32, source: Source }
}

/// The sealed records of a revision.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// A [`SourceRecorded`].
    pub project: Option<Blob>,
    /// An [`Installation`].
    pub installation: Option<Blob>,
    /// The revision was not made from the installation, which only identifies the app's data and secrets.
    pub is_replaced: bool,
}

/// An app from a template or from a pasted Compose file.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AppInstallationRecord")]
pub struct Installation {
    /// The installer's record of the template, the host name and the settings.
    pub record: Value,
    /// The OIDC client `app.NAME`, if the template supports a sign-in.
    pub client: Option<SignInClient>,
}

/// The settings of an OIDC client that follow its app's revision.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "AppSignInClient")]
pub struct SignInClient {
    /// The URIs that may receive a code.
    pub redirect_uris: Vec<String>,
    /// The origin for forward authentication.
    pub origin: Option<String>,
    /// The sign-in is off.
    pub disabled: bool,
}

/// The source of a submitted revision.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AppSource")]
pub enum SourceChange {
    /// Only the submitted services. The app keeps its project.
    #[default]
    Services,
    /// The installer's description of a project.
    Project(Map<String, Value>),
    /// A template or a pasted file. It needs an administrator.
    Installation {
        /// The record of this revision.
        new: Box<Installation>,
        /// The record for the earlier revisions that have none.
        previous: Option<Box<Installation>>,
    },
    /// The source of the current revision.
    #[serde(skip)]
    Unchanged,
    /// The records of a revision in a backup.
    #[serde(skip)]
    Restored {
        /// The JSON of its project.
        project: Option<String>,
        /// The JSON of its installation.
        installation: Option<String>,
        /// Whether something else had replaced the installation.
        is_replaced: bool,
    },
}

/// An installation holds variables, and chooses the secrets and the OIDC client of the next install.
fn require_installer(caller: &Caller) -> Result<(), Failure> {
    if Permission::ManageUsers.allows(&caller.undelegated().identity) {
        return Ok(());
    }
    Err(Failure::new(codes::ACCESS_DENIED, "an app's template or pasted file needs an administrator")
        .next("ask an administrator"))
}

impl SourceChange {
    /// Reads a revision's source from a backup. Blocking.
    pub(crate) fn restored(view: &View, source: Source) -> Result<Self, ApiError> {
        let read = |blob: Blob| -> Result<String, ApiError> {
            view.unseal(SEAL, &String::from_utf8_lossy(&view.read_blob(blob)?))
        };
        Ok(Self::Restored {
            project: source.project.map(read).transpose()?,
            installation: source.installation.map(read).transpose()?,
            is_replaced: source.is_replaced,
        })
    }

    /// Checks the caller's rights and the size.
    pub(crate) fn check(&self, caller: &Caller) -> Result<(), Failure> {
        let bytes = match self {
            Self::Project(project) => json!(project).to_string().len(),
            Self::Installation { new, previous } => {
                require_installer(caller)?;
                json!(new).to_string().len().max(json!(previous).to_string().len())
            }
            _ => 0,
        };
        if bytes > MAX_BYTES {
            return Err(crate::invalid(format!("an app's source has at most {} KiB", MAX_BYTES >> 10)));
        }
        Ok(())
    }
}

pub(crate) fn fold(tables: &mut Writer<'_, '_>, event: Recorded<SourceSealed>) -> Result<(), StateError> {
    let SourceSealed { key, revision, source } = event.data;
    match revision {
        NO_REVISION => tables.put(&REMOVED_SOURCES, &key, &source),
        _ => change_payload(tables, &key, revision, |payload| payload.source = source),
    }
}

/// Keeps the source of an app that is being deleted.
pub(crate) fn keep(tables: &mut Writer<'_, '_>, key: &str, revision: u32) -> Result<(), StateError> {
    let source = tables.get(&PAYLOADS, payload_key(key, revision))?.map(|payload| payload.source);
    match source.filter(|source| *source != Source::default()) {
        Some(source) => tables.put(&REMOVED_SOURCES, key, &source),
        None if tables.get(&REMOVED_SOURCES, key)?.is_some() => tables.remove(&REMOVED_SOURCES, key),
        None => Ok(()),
    }
}

impl Scheduler {
    /// Whether every member stores sources, rejected revisions and carried sign-ins.
    pub(crate) fn has_complete_revisions(&self) -> bool {
        self.host.cluster().members_lacking(&feature(self.host.name(), SourceSealed::KIND)).is_empty()
    }

    /// The source of an app's revision, or of a removed app.
    pub(crate) fn source_of(&self, name: &str, revision: Option<u32>) -> Result<Source, Failure> {
        let tables = self.host.state().read_local(&self.system)?;
        let key = key(Kind::App, name);
        let source = match revision {
            Some(number) => tables.get(&PAYLOADS, payload_key(&key, number))?.map(|payload| payload.source),
            None => tables.get(&REMOVED_SOURCES, &key)?,
        };
        Ok(source.unwrap_or_default())
    }

    async fn read_record<T: DeserializeOwned>(&self, blob: Blob) -> Result<T, Failure> {
        let sealed = self.host.state().read_blob(blob, None).await?;
        let text = self.host.context().secrets.unseal(SEAL, &String::from_utf8_lossy(&sealed));
        let text = text.map_err(|error| Failure::new(codes::UNAVAILABLE, error.to_string()))?;

        // The parser's message could quote a secret.
        serde_json::from_str(&text)
            .map_err(|_| Failure::new(codes::MODULE_STATE, "this release cannot read the app's source"))
    }
}
