//! The shared settings as resources, one for each section. Changes keep the comments of the stored document.

pub mod api;
pub mod edit;

use http_body_util::BodyExt;
use std::collections::BTreeMap;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::api::{Body, InProcessApi, wire};
use stead_module::net::Peer;
use stead_module::resources::{Change, Item, Kind, Plan, Resource, Result, Scope, Stage, Value, View, json};
use toml_edit::DocumentMut;

/// `stead config history` keeps what a prune removes.
pub fn kind() -> Kind {
    Kind::new("settings", Stage::Settings, Sections).reversible()
}

fn stored(view: &View) -> Result<(u64, String)> {
    Ok(view
        .context
        .views
        .config()?
        .now()?
        .map(|record| (record.revision, record.document))
        .unwrap_or_default())
}

fn invalid(error: impl ToString) -> ApiError {
    ApiError::invalid(error.to_string())
}

fn to_toml(value: &Value) -> Result<toml_edit::Value> {
    let value = toml::Value::try_from(value).map_err(invalid)?;
    value.to_string().parse().map_err(invalid)
}

fn edit(text: &str, section: &str, wanted: Option<&Value>) -> Result<String> {
    let (mut document, current): (DocumentMut, Value) =
        (text.parse().map_err(invalid)?, toml::from_str(text).map_err(invalid)?);
    let Some(wanted) = wanted.and_then(Value::as_object) else {
        document.remove(section);
        return Ok(document.to_string());
    };
    let table = document
        .entry(section)
        .or_insert_with(toml_edit::table)
        .as_table_like_mut()
        .ok_or_else(|| invalid("it is not a table"))?;
    for key in current[section]
        .as_object()
        .into_iter()
        .flat_map(|keys| keys.keys())
        .filter(|key| !wanted.contains_key(*key))
    {
        table.remove(key);
    }
    for (key, value) in wanted.iter().filter(|(key, value)| current[section][key] != **value) {
        *table.entry(key).or_insert(toml_edit::Item::None) = to_toml(value)?.into();
    }
    Ok(document.to_string())
}

async fn set(scope: &Scope, section: &str, wanted: Option<&Value>, dry_run: bool) -> Result {
    let (revision, text) = stored(&scope.view())?;
    let change = wire::SetConfig {
        document: edit(&text, section, wanted)?,
        revision,
        message: format!("apply [{section}]"),
        dry_run,
    };
    replace(scope, change).await.map(drop)
}

/// Uses the node's own route, which knows all settings and the members' releases.
async fn replace(scope: &Scope, change: wire::SetConfig) -> Result<wire::ConfigChanged> {
    let request =
        http::Request::put("/api/v1/config").body(Body::from(json!(change).to_string())).map_err(invalid)?;
    let peer = Peer { remote: scope.caller.via.remote.as_ref().and_then(|address| address.parse().ok()) };
    let response = scope
        .host
        .require::<Box<dyn InProcessApi>>()?
        .call(scope.caller.identity.clone(), peer, request)
        .await;
    let status = response.status();
    let body = response.into_body().collect().await.map_err(invalid)?.to_bytes();
    if status.is_success() {
        return serde_json::from_slice(&body).map_err(invalid);
    }
    let problem: wire::Problem = serde_json::from_slice(&body).map_err(invalid)?;
    Err(ApiError::from(Failure::from(problem)).status(status))
}

struct Sections;

#[stead_module::async_trait]
impl Resource for Sections {
    fn list(&self, view: &View) -> Result<Vec<Item>> {
        let sections: BTreeMap<String, Value> = toml::from_str(&stored(view)?.1).map_err(invalid)?;
        Ok(sections.into_iter().map(|(name, values)| Item::defined(name, values)).collect())
    }

    fn normalize(&self, definition: Value) -> Result<Value> {
        Ok(definition)
    }

    async fn check(&self, scope: &Scope, change: &Change, _: &Plan) -> Result {
        set(scope, &change.name, Some(&change.wanted), true).await
    }

    async fn apply(&self, scope: &Scope, change: &Change) -> Result {
        set(scope, &change.name, Some(&change.wanted), false).await
    }

    async fn check_delete(&self, scope: &Scope, name: &str, _: &Plan) -> Result {
        set(scope, name, None, true).await
    }

    async fn delete(&self, scope: &Scope, name: &str) -> Result {
        set(scope, name, None, false).await
    }
}
