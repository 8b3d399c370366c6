//! The routes that read and replace the source of an app's current revision.

use super::{Installation, NO_REVISION, SOURCES, Source, SourceChange, SourceRecorded, require_installer};
use crate::api::{Name, Reply, Scope, refusal};
use crate::service::check_access;
use crate::state::key;
use crate::{Scheduler, Snapshot};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use stead_module::Failure;
use stead_module::api::{Extension, Json, JsonBody, Path, State};
use stead_module::auth::Caller;
use stead_module::state::StateError;
use stead_volumes::Volumes;
use stead_workload::{Kind, Workload};

/// The installation of an app's current revision, or the last one of a removed app.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AppRecord")]
pub struct CurrentInstallation {
    /// Null if the revision has none.
    pub installation: Option<Installation>,
    /// A project or a definition has replaced it, so it does not describe the revision.
    pub is_replaced: bool,
    /// A route requires a sign-in with the OIDC client `app.NAME`. A rollback can add that to a revision.
    pub requires_sign_in: bool,
}

/// The id of the OIDC client that an installation owns.
pub fn client_id(app: &str) -> String {
    format!("app.{app}")
}

impl Scheduler {
    fn current_source(&self, state: &Snapshot, name: &str) -> Result<Source, Failure> {
        self.source_of(name, state.find(Kind::App, name).ok().map(|app| app.status.current))
    }

    /// The apps whose current revision has an installation, with its number and the record's id.
    pub fn installed_apps(&self, state: &Snapshot) -> Result<Vec<(String, u32, String)>, Failure> {
        let mut apps = Vec::new();
        for app in state.active().filter(|one| one.kind == Kind::App) {
            if let Some(blob) = self.current_source(state, &app.name)?.installation {
                apps.push((app.name.clone(), app.status.current, blob.cid.to_string()));
            }
        }
        Ok(apps)
    }
}

pub(crate) async fn show_installation(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
) -> Reply<CurrentInstallation> {
    require_installer(&caller).map_err(refusal)?;
    let scheduler = scope.scheduler()?;
    let state = scheduler.current().await?;
    let source = scheduler.current_source(&state, &name)?;

    let installation = match source.installation {
        Some(blob) => Some(scheduler.read_record(blob).await?),
        None => None,
    };
    let revision = state.find(Kind::App, &name).ok().and_then(Workload::current);
    let requires_sign_in =
        revision.is_some_and(|one| one.sign_in_clients().contains(client_id(&name).as_str()));
    Ok(Json(CurrentInstallation { installation, is_replaced: source.is_replaced, requires_sign_in }))
}

pub(crate) async fn show(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
) -> Reply<Value> {
    let scheduler = scope.scheduler()?;
    let state = scheduler.current().await?;
    let workload = state.find(Kind::App, &name).ok();
    let volumes = scheduler.host.require::<Volumes>()?;
    if workload.is_none() && volumes.names_with_prefix(&format!("{name}."))?.is_empty() {
        return Ok(Json(json!({})));
    }

    let source = scheduler.current_source(&state, &name)?;
    let record: Option<SourceRecorded> = match source.project {
        // A damaged record must not block the install that replaces it, so the services identify the project.
        Some(blob) => {
            let record = scheduler.read_record(blob).await;
            record
                .inspect_err(|error| {
                    tracing::warn!(app = name, error = error.message, "cannot read a project")
                })
                .ok()
        }
        None if source.installation.is_some() => None,
        None => scheduler.host.state().read_local(&scheduler.system)?.get(&SOURCES, key(Kind::App, &name))?,
    };
    let Some(mut record) = record else {
        let services = workload.iter().flat_map(|one| one.services());
        let parts = services.flat_map(|(name, service)| service.claims().chain([name.clone()]));
        return Ok(Json(json!({ "parts": Vec::from_iter(parts) })));
    };

    // The options name files that the installer reads, so a user must not choose them for another.
    if record.author.is_some_and(|user| user != caller.identity.principal.0) {
        record.source.remove("options");
    }
    Ok(Json(record.source.into()))
}

pub(crate) async fn store(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(project): JsonBody<Map<String, Value>>,
) -> Reply<()> {
    let scheduler = scope.scheduler()?;
    let change = SourceChange::Project(project);
    change.check(&caller)?;
    stead_workload::check_name(&name).map_err(crate::invalid)?;

    loop {
        let state = scheduler.current().await?;
        let number = match state.find(Kind::App, &name) {
            Ok(app) => check_access(&caller, app).map(|()| app.status.current).map_err(refusal)?,
            Err(_) => NO_REVISION,
        };

        let mut transaction = scheduler.host.state().transaction(&caller);
        scheduler.stage_source(&mut transaction, &caller, &state, &name, number, &change).await?;
        match transaction.commit().await {
            Err(StateError::Conflict) => {}
            result => return Ok(Json(result.map(drop)?)),
        }
    }
}
