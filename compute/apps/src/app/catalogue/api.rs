//! The routes behind the console's installer. They run the code of `stead app install` on the node.

use super::pasted::Pasted;
use super::secrets::Secrets;
use super::template::{Template, Variables};
use super::{Choices, Consent, Installed, Plan, Settings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Path, Response, Service, get, post};
use stead_module::auth::Caller;
use stead_scheduler::api::refusal;
use stead_scheduler::{Scheduler, invalid};
use stead_workload::Kind;

/// The source of an app, and its settings.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct AppInstallation {
    /// A template of the catalogue. It excludes `compose`.
    template: Option<String>,
    compose: Option<Pasted>,
    /// Defaults to the previous host name, or else to one below `cluster.name`.
    host: Option<String>,
    /// The settings to change. An empty value resets one. A Compose file has `SIGN_IN` and `URL`.
    settings: Variables,
    /// The groups that may sign in, or an empty list for all users. Null keeps them, and a response
    /// omits them.
    #[serde(skip_serializing)]
    groups: Option<BTreeSet<String>>,
    /// Refuses an update in which data would lose its mount.
    #[serde(skip_serializing)]
    keep_mounts: bool,
}

pub fn routes() -> [Endpoint; 3] {
    let (tag, path) = ("apps", "/api/v1/apps/{name}/installation");
    [
        get("/api/v1/app-templates", tag, "Lists the templates of the catalogue", templates).any_json(),
        get(path, tag, "Returns an app's template or Compose file", show).json::<AppInstallation>(),
        post(path, tag, "Installs or updates an app, even if the client disconnects", install)
            .takes::<AppInstallation>()
            .steps::<Installed>(),
    ]
}

async fn templates() -> Result<Json<Vec<Template>>, ApiError> {
    Ok(Json(Template::all()?))
}

async fn show(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<AppInstallation>, ApiError> {
    let client = scheduler.client_for(&caller)?;
    let record = Secrets::read(&client, &name).await.map_err(refusal)?.record;
    let installation = record.map(|record| AppInstallation {
        template: record.compose.is_none().then_some(record.template),
        compose: record.compose,
        host: Some(record.host),
        settings: record.settings,
        ..AppInstallation::default()
    });
    Ok(Json(installation.unwrap_or_default()))
}

async fn install(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<AppInstallation>,
) -> Result<Response, ApiError> {
    let template = match (&request.template, &request.compose) {
        (Some(template), None) => Template::find(template)?,
        (None, Some(_)) => Template::for_pasted_file(),
        _ => return Err(invalid("give either a template or a Compose file").into()),
    };
    let choices = Choices {
        host: request.host.filter(|host| !host.is_empty()),
        set: request.settings.into_iter().collect(),
        groups: request.groups,
        compose: request.compose.map(Box::new),
    };
    template.check_settings(&choices.set)?;
    let app = name.clone();
    let mut settings = Settings::default();
    if request.keep_mounts {
        settings.consent = Consent::Refuse;
    }
    scheduler.run_procedure(&caller, Kind::App, &name, async move |remote| {
        let mut plan = Plan::new(remote, template, &app, &choices).await?;
        remote.note("fetching the images");
        plan.install(remote, &app, &settings).await
    })
}
