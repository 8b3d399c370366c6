//! The routes behind the console's installer. They run the code of `stead app install` on the node.

use super::fetched;
use super::pasted::Pasted;
use super::secrets::Secrets;
use super::template::{Template, Variables};
use super::{Choices, Consent, Installed, Plan, Settings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Path, Response, Service, get, post};
use stead_module::auth::Caller;
use stead_runtime::blocking;
use stead_scheduler::api::refusal;
use stead_scheduler::repositories::Listing;
use stead_scheduler::{Scheduler, invalid};
use stead_workload::Kind;

/// The source of an app, and its settings.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
struct AppInstallation {
    /// A built-in template, or `REPOSITORY/NAME`. It excludes `compose`.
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
    /// Continues even if data would lose its mount.
    #[serde(skip_serializing)]
    allow_unmounted: bool,
    /// Overrides `allow_unmounted`.
    #[serde(skip_serializing)]
    keep_mounts: bool,
    /// Keeps the app's copy of a repository's template, instead of updating to the repository's.
    #[serde(skip_serializing)]
    keep_template: bool,
    /// The privileges of a repository's template that the user allows. An app keeps those that it has.
    #[serde(skip_serializing)]
    privileges: BTreeSet<String>,
    /// Describes the app's copy of a repository's template. It has no effect in a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    installed_template: Option<Value>,
}

pub fn routes() -> [Endpoint; 4] {
    let (tag, path) = ("apps", "/api/v1/apps/{name}/installation");
    [
        get("/api/v1/app-templates", tag, "Lists the templates of the catalogue", templates).any_json(),
        get("/api/v1/app-templates/{*name}", tag, "Describes a template, with its settings", template)
            .any_json(),
        get(path, tag, "Returns an app's template or Compose file", show).json::<AppInstallation>(),
        post(path, tag, "Installs or updates an app, even if the client disconnects", install)
            .takes::<AppInstallation>()
            .steps::<Installed>(),
    ]
}

/// A template of a repository has no settings in the list, which keeps the list small.
#[derive(Serialize)]
#[serde(untagged)]
enum Listed {
    BuiltIn(Box<Template>),
    Fetched(Box<Listing>),
}

async fn templates(Service(scheduler): Service<Scheduler>) -> Result<Json<Vec<Listed>>, ApiError> {
    let listings = scheduler.list_templates().await?;
    let built_in = Template::all()?.into_iter().map(Box::new).map(Listed::BuiltIn);
    Ok(Json(built_in.chain(listings.into_iter().map(Box::new).map(Listed::Fetched)).collect()))
}

async fn template(
    Service(scheduler): Service<Scheduler>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    if let Ok(built_in) = Template::find(&name) {
        return Ok(Json(json!(built_in)));
    }

    let (name, entry) = scheduler.find_template(&name).await.map_err(refusal)?;
    Ok(Json(blocking(move || fetched::describe(&name, entry)).await))
}

async fn show(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<AppInstallation>, ApiError> {
    let client = scheduler.client_for(&caller)?;
    let secrets = Secrets::read(&client, &name).await.map_err(refusal)?;
    let record = secrets.record.filter(|_| !secrets.is_replaced);

    let copy = record.as_ref().and_then(|record| Some((record.template.clone(), record.fetched.clone()?)));
    let installed_template =
        blocking(move || copy.map(|(name, copy)| fetched::describe(&name, copy.entry))).await;

    let installation = record.map(|record| AppInstallation {
        installed_template,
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
        // A repository's template depends on the app, so the procedure selects it.
        (Some(template), None) if template.contains('/') => None,
        (Some(template), None) => Some(Template::find(template)?),
        (None, Some(_)) => Some(Template::for_pasted_file()),
        _ => return Err(invalid("give either a template or a Compose file").into()),
    };
    let choices = Choices {
        host: request.host.filter(|host| !host.is_empty()),
        set: request.settings.into_iter().collect(),
        allow_privileges: false,
        keep_template: request.keep_template,
        privileges: request.privileges,
        groups: request.groups,
        compose: request.compose.map(Box::new),
    };
    if let Some(template) = &template {
        template.check_settings(&choices.set)?;
    }

    let source = request.template.unwrap_or_default();
    let app = name.clone();
    let mut settings = Settings::default();
    if request.allow_unmounted && !request.keep_mounts {
        settings.consent = Consent::Proceed;
    }
    scheduler.run_procedure(&caller, Kind::App, &name, async move |remote| {
        let template = match template {
            Some(template) => template,
            None => {
                let template = fetched::select(remote, &app, &source, choices.keep_template).await?;
                template.check_settings(&choices.set)?;
                template
            }
        };

        let mut plan = Plan::new(remote, template, &app, &choices).await?;
        remote.note("fetching the images");
        plan.install(remote, &app, &choices, &settings).await
    })
}
