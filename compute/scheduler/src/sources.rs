//! Stores the installer's description of each app's project. Like the app's volumes, it outlives the app.

use crate::api::{Name, Reply, Scope, refusal};
use crate::service::{check_access, require_administrator};
use crate::state::{SUBJECT, key};
use serde_json::{Map, Value, json};
use stead_module::api::{Extension, Json, JsonBody, Path, State};
use stead_module::auth::Caller;
use stead_module::state::Table;
use stead_volumes::Volumes;
use stead_workload::Kind;

const MAX_BYTES: usize = 32 << 10;
/// By [`key`].
pub const SOURCES: Table<SourceRecorded> = Table::new("sources");

stead_module::events! {
    /// `author` is `None` for an administrator.
    "source-recorded" SourceRecorded { key: String, source: Map<String, Value>, author: Option<String> }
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
    let tables = scheduler.host.state().read_local(&scheduler.system)?;
    let Some(mut record) = tables.get(&SOURCES, key(Kind::App, &name))? else {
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
    JsonBody(source): JsonBody<Map<String, Value>>,
) -> Reply<()> {
    if json!(source).to_string().len() > MAX_BYTES {
        return Err(crate::invalid(format!("a source has at most {MAX_BYTES} bytes")).into());
    }
    let is_user = require_administrator(&caller, "").is_err();
    let author = is_user.then(|| caller.identity.principal.0.clone());
    let key = key(Kind::App, &name);
    let event = SourceRecorded { key, source, author };
    let scheduler = scope.scheduler()?;
    // An import stores its record before the app exists. `show` hides the record until then.
    match scheduler.current().await?.find(Kind::App, &name) {
        Ok(workload) => check_access(&caller, workload).map_err(refusal)?,
        Err(_) => stead_workload::check_name(&name).map_err(crate::invalid)?,
    }
    let mut transaction = scheduler.host.state().transaction(&caller);
    transaction.append(SUBJECT, &event)?;
    transaction.commit().await?;
    Ok(Json(()))
}
