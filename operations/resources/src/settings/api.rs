//! Routes that describe and change single settings, for clients without a TOML parser.

use super::edit::{set_setting, unset_setting};
use super::{invalid, replace, stored, to_toml};
use crate::Resources;
use http::request::Parts;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::Tenant;
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Service, StatusCode, get, post, wire};
use stead_module::auth::Caller;
use stead_module::resources::{Result, Scope, Value, json};
use stead_node::config::Schema;

#[derive(Serialize, JsonSchema)]
struct SettingsReference {
    /// The revision of the shared document.
    revision: u64,
    /// The entries of `stead config reference --json`.
    settings: Vec<Value>,
    /// The values in the shared document, by full name.
    shared: BTreeMap<String, Value>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ChangeSettings {
    /// The expected current revision. The request fails if it does not match.
    revision: u64,
    /// New values, by full name. Null removes a setting from the shared document.
    values: BTreeMap<String, Value>,
    #[serde(default)]
    message: String,
    /// Reports the changes without applying them.
    #[serde(default)]
    dry_run: bool,
}

pub fn routes() -> [Endpoint; 2] {
    [
        get("/api/v1/config/reference", "config", "Lists the declared and shared settings", reference)
            .json::<SettingsReference>(),
        post("/api/v1/config/changes", "config", "Sets or removes single shared settings", change)
            .takes::<ChangeSettings>()
            .json::<wire::ConfigChanged>(),
    ]
    .map(|route| route.guard(require_main_tenant).label("Config"))
}

/// This module serves every tenant, but the settings belong to the cluster.
fn require_main_tenant(request: &Parts) -> Result {
    let caller = request.extensions.get::<Caller>();
    let caller = caller.ok_or_else(|| ApiError::internal("the request was not authenticated"))?;
    Ok(caller.identity.check_tenant(&Tenant::main())?)
}

async fn reference(Service(this): Service<Resources>, caller: Caller) -> Result<Json<SettingsReference>> {
    let schema = Schema::new(this.host.registry())?;
    let (revision, text) = stored(&Scope::new(&this.host, &caller).view())?;
    let document: Value = toml::from_str(&text).map_err(invalid)?;
    let shared = schema.settings().filter_map(|setting| {
        let value = setting.name.split('.').try_fold(&document, |table, key| table.get(key))?;
        Some((setting.name.clone(), value.clone()))
    });
    Ok(Json(SettingsReference {
        revision,
        settings: schema.settings().map(|setting| json!(setting)).collect(),
        shared: shared.collect(),
    }))
}

async fn change(
    Service(this): Service<Resources>,
    caller: Caller,
    JsonBody(request): JsonBody<ChangeSettings>,
) -> Result<Json<wire::ConfigChanged>> {
    let scope = Scope::new(&this.host, &caller);
    let mut document: toml_edit::DocumentMut = stored(&scope.view())?.1.parse().map_err(invalid)?;
    for (name, value) in &request.values {
        if value.is_null() {
            unset_setting(&mut document, name);
        } else {
            set_setting(&mut document, name, to_toml(value)?)
                .map_err(|failure| ApiError::from(failure).status(StatusCode::BAD_REQUEST))?;
        }
    }
    let change = wire::SetConfig {
        document: document.to_string(),
        revision: request.revision,
        message: request.message,
        dry_run: request.dry_run,
    };
    replace(&scope, change).await.map(Json)
}
