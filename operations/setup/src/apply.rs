//! Validates all requested steps, and only then applies them.

use crate::Setup;
use crate::calls::Calls;
use crate::request::{DEFAULT_NAME, SetupBackup, SetupRequest, target_path};
use crate::settings::Edit;
use crate::status::SetupStatus;
use http::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::Path;
use stead_module::api::{
    ApiError, Extension, HeaderMap, Json, JsonBody, Service, StatusCode, TokenExpiry, wire,
};
use stead_module::auth::Caller;
use stead_module::resources::{Change, Plan, Result, Scope, conflict};

const ROLES: [&str; 2] = ["admin", "member"];
const DAY_SECS: u64 = 86_400;

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct SetupResult {
    /// The changes that were made, or that a dry run would make.
    pub changes: Vec<String>,
    /// Missing host requirements, and a test alert that was not delivered.
    pub warnings: Vec<String>,
    /// If the administrator cannot sign in yet: a single-use path that sets the password, for any of `console_urls`.
    pub invitation: Option<String>,
    #[serde(flatten)]
    pub status: SetupStatus,
}

/// A validated request to another module's route.
struct Step {
    changes: Vec<String>,
    method: Method,
    path: String,
    body: Value,
}

pub(crate) async fn route(
    Service(setup): Service<Setup>,
    caller: Caller,
    token: Option<Extension<TokenExpiry>>,
    headers: HeaderMap,
    JsonBody(request): JsonBody<SetupRequest>,
) -> Result<Json<SetupResult>> {
    let calls = Calls::new(&setup.host, caller, &headers, token.map(|token| token.0))?;
    let status = setup.status(&calls).await?;
    let steps = plan(&setup, &calls, &status, &request).await?;
    let chosen = status.services.iter();
    let chosen = chosen.filter(|service| request.services.contains(&service.name));
    let mut result = SetupResult {
        changes: steps.iter().flat_map(|step| step.changes.clone()).collect(),
        warnings: chosen
            .filter_map(|service| Some(format!("{}: {}", service.title, service.problem.as_ref()?)))
            .collect(),
        invitation: None,
        status,
    };
    if request.dry_run {
        return Ok(Json(result));
    }
    for step in steps {
        calls.send(step.method, &step.path, step.body).await?;
    }
    let chosen = result.status.services.iter();
    let startable =
        chosen.filter(|service| request.services.contains(&service.name) && service.problem.is_none());
    let not_started = setup.wait_for_start(&Vec::from_iter(startable)).await;
    result.warnings.extend(not_started);
    if let Some(user) = &request.administrator {
        result.invitation = invite(&calls, user).await?;
    }
    if request.alerts.is_some() {
        let test = json!({ "receiver": DEFAULT_NAME });
        if let Some(error) = calls.send(Method::POST, "alerts/test", test).await?[0]["error"].as_str() {
            result.warnings.push(format!("The test alert was not delivered: {error}."));
        }
    }
    result.status = setup.status(&calls).await?;
    Ok(Json(result))
}

async fn plan(
    setup: &Setup,
    calls: &Calls,
    status: &SetupStatus,
    request: &SetupRequest,
) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    // A target is tested only when it is saved. It comes first, so that its failure leaves everything unchanged.
    if let Some(backup) = &request.backup {
        steps.push(backup_step(calls, backup).await?);
    }
    let config: wire::Config = calls.get("config").await?;
    let Edit { document, changes, .. } = Edit::new(&config, status, request)?;
    if !changes.is_empty() {
        let mut body = json!({
            "document": document.to_string(), "revision": config.revision, "message": "set-up", "dry_run": true,
        });
        calls.send(Method::PUT, "config", body.clone()).await?;
        body["dry_run"] = false.into();
        steps.push(Step { changes, method: Method::PUT, path: "config".into(), body });
    }
    if let Some(user) = &request.administrator {
        check(setup, calls, ("user", user), json!({})).await?;
        steps.extend(administrator_step(calls, user).await?);
    }
    if let Some(destination) = &request.alerts {
        check(setup, calls, ("alert", DEFAULT_NAME), destination.clone()).await?;
        steps.push(Step {
            changes: vec![format!("Set and test the alert receiver {DEFAULT_NAME}")],
            method: Method::PUT,
            path: format!("alerts/receivers/{DEFAULT_NAME}"),
            body: destination.clone(),
        });
    }

    let is_empty = *request == SetupRequest { dry_run: request.dry_run, ..SetupRequest::default() };
    if !is_empty && setup.host.registry().is_running("snapshots") {
        steps.extend(snapshots_step(calls, request.snapshots).await?);
    }
    Ok(steps)
}

/// Without a choice, it turns the snapshots on unless somebody has decided before.
async fn snapshots_step(calls: &Calls, wanted: Option<bool>) -> Result<Option<Step>> {
    let path = "snapshot-defaults";
    let current: Value = calls.get(path).await?;
    let enabled = match wanted {
        Some(wanted) if current["enabled"] != wanted => wanted,
        None if current["enabled"].is_null() && current["supported"] == true => true,
        _ => return Ok(None),
    };

    let change = if enabled {
        "Schedule daily snapshots of homes and shares"
    } else {
        "Stop scheduling snapshots of new shares"
    };
    Ok(Some(Step {
        changes: vec![change.into()],
        method: Method::PUT,
        path: path.into(),
        body: json!({ "enabled": enabled }),
    }))
}

/// Validates a resource's name and definition as `stead apply` does.
async fn check(setup: &Setup, calls: &Calls, (kind, name): (&str, &str), definition: Value) -> Result {
    let mut kinds = setup.host.registry().resource_kinds().into_iter();
    let Some(found) = kinds.find(|known| known.name == kind) else {
        let message = format!("this program has no module for the {kind} step");
        return Err(conflict(message, "skip the step"));
    };
    let scope = Scope::new(&setup.host, &calls.caller).of(&found);
    let change = Change::new(name, None, found.resource.normalize(definition)?);
    found.resource.check(&scope, &change, &Plan::new(&scope)).await
}

async fn administrator_step(calls: &Calls, name: &str) -> Result<Option<Step>> {
    let path = format!("users/{name}");
    let has_role = |user: &Value, role: &str| {
        let mut grants = user["roles"].as_array().into_iter().flatten();
        grants.any(|grant| grant["role"] == role)
    };
    let (method, change) = match calls.get::<Value>(&path).await {
        Ok(user) if user["disabled"] == true => {
            return Err(conflict(format!("user {name} is disabled"), "enable it, or choose another name"));
        }
        Ok(user) if ROLES.iter().all(|role| has_role(&user, role)) => return Ok(None),
        Ok(_) => (Method::PUT, format!("Give the existing user {name} the roles admin and member")),
        Err(error) if error.status == StatusCode::NOT_FOUND => {
            (Method::POST, format!("Create the administrator {name}"))
        }
        Err(error) => return Err(error),
    };
    Ok(Some(Step { changes: vec![change], method, path, body: json!({ "add_roles": ROLES }) }))
}

async fn backup_step(calls: &Calls, backup: &SetupBackup) -> Result<Step> {
    let targets: Vec<Value> = calls.get("backup/targets").await?;
    let current = targets.iter().find(|target| target["name"] == DEFAULT_NAME);

    // The directory that the target already has may be on another node.
    if let Some(path) = backup.location["path"].as_str().map(Path::new)
        && current.is_none_or(|target| target["location"] != format!("dir {}", path.display()))
        && !(path.is_absolute() && path.is_dir())
    {
        let message = format!("{path:?} is not the absolute path of a directory on the node");
        return Err(ApiError::invalid(message).next("mount the disk or create the directory first"));
    }

    let (method, verb, mut schedule) = match current {
        Some(target) => (Method::PUT, "Update", target["schedule"].clone()),
        None => {
            let schedule = json!({ "every_secs": DAY_SECS, "test_every_secs": 30 * DAY_SECS, "keep": 30 });
            (Method::POST, "Add", schedule)
        }
    };
    if let Some(seconds) = backup.every_secs {
        schedule["every_secs"] = seconds.into();
        schedule["calendar"] = Value::Null;
    }
    Ok(Step {
        changes: vec![format!("{verb} the backup target {DEFAULT_NAME}")],
        method,
        path: target_path(calls.caller.identity.is_local() && calls.caller.via.remote.is_none()),
        body: json!({ "location": backup.location, "schedule": schedule }),
    })
}

/// The invitation is stored in the log, so it outlives a restart and works at every address of the console.
async fn invite(calls: &Calls, name: &str) -> Result<Option<String>> {
    let user: Value = calls.get(&format!("users/{name}")).await?;
    if user["has_password"] == true || user["passkeys"] != 0 || !user["provider"].is_null() {
        return Ok(None);
    }
    let path = format!("users/{name}/invitation");
    let invitation = calls.send(Method::POST, &path, Value::Null).await?;
    let fragment = invitation["url"].as_str().and_then(|url| url.split_once('#'));
    Ok(fragment.map(|(_, fragment)| format!("/signin?next=/setup#{fragment}")))
}
