//! API routes.

use crate::outgoing::boxed;
use crate::runtime::{FunctionActivity, Functions};
use crate::server::TRIGGER;
use crate::state::{Deleted, Deployed, FunctionSettings};
use crate::{FAILED, NOT_FOUND, invalid};
use http_body_util::{BodyExt, Limited};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Failure;
use stead_module::api::{
    ApiError, Body, Endpoint, HeaderMap, Json, JsonBody, Path, Query, Service, StatusCode, body, delete, get,
    post, put,
};
use stead_module::auth::Caller;

pub const MAX_CODE_BYTES: usize = 64 << 20;
pub const MAX_FUNCTIONS: usize = 500;
const MAX_RESULT_BYTES: usize = 1 << 20;

stead_module::requests! {
    /// Asks for one function's activity with its lines, or for that of all without them.
    pub GetActivity(Option<String>) as "FunctionActivity" -> HashMap<String, FunctionActivity>;
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FunctionInfo {
    pub name: String,
    pub size_bytes: u64,
    pub deployed: String,
    pub settings: FunctionSettings,
    /// The sum over the online nodes. Only a single function's description has lines.
    pub activity: FunctionActivity,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FunctionCall {
    pub method: String,
    pub path: String,
    pub body: String,
}

impl Default for FunctionCall {
    fn default() -> Self {
        Self { method: "GET".into(), path: "/".into(), body: String::new() }
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FunctionResult {
    pub status: u16,
    /// Up to 1 MiB, as text.
    pub body: String,
}

#[derive(Deserialize, JsonSchema)]
struct DeployQuery {
    /// The function's settings, as JSON.
    settings: Option<String>,
}

pub fn refusal(failure: Failure) -> ApiError {
    match (failure.is(NOT_FOUND), failure.is(FAILED)) {
        (true, _) => ApiError::from(failure).status(StatusCode::NOT_FOUND),
        (_, true) => ApiError::from(failure).status(StatusCode::BAD_GATEWAY),
        _ => failure.into(),
    }
}

type Reply<T> = Result<Json<T>, ApiError>;

pub fn routes() -> Vec<Endpoint> {
    let (tag, one) = ("functions", "/api/v1/functions/{name}");
    vec![
        get("/api/v1/functions", tag, "Lists the functions", list).json::<Vec<FunctionInfo>>(),
        get(one, tag, "Describes a function, with its latest output", show).json::<FunctionInfo>(),
        put(one, tag, "Compiles and deploys a component", deploy)
            .reserved()
            .query::<DeployQuery>()
            .takes_bytes()
            .json::<FunctionInfo>(),
        delete(one, tag, "Deletes a function", remove).status(204),
        post("/api/v1/functions/{name}/call", tag, "Calls a function with a text body", call)
            .takes::<FunctionCall>()
            .json::<FunctionResult>(),
    ]
}

pub fn serve_peers(functions: &Arc<Functions>) {
    functions.host.handle(functions, |this, GetActivity(wanted)| {
        let all = this.activity.lock();
        let selected = all.iter().filter(|(name, _)| wanted.as_ref().is_none_or(|wanted| wanted == *name));
        let copy = |one: &FunctionActivity| {
            if wanted.is_some() {
                one.clone()
            } else {
                FunctionActivity { lines: Default::default(), ..*one }
            }
        };
        std::future::ready(Ok(selected
            .map(|(name, one)| (name.clone(), copy(one)))
            .collect::<HashMap<_, _>>()))
    });
}

async fn describe(functions: &Functions, wanted: Option<String>) -> Result<Vec<FunctionInfo>, Failure> {
    let reports = functions.host.request_all(&GetActivity(wanted.clone()), Duration::from_secs(2)).await;
    let mut found = Vec::new();
    for (name, function) in
        functions.list()?.into_iter().filter(|(name, _)| wanted.as_ref().is_none_or(|wanted| wanted == name))
    {
        let mut activity = FunctionActivity::default();
        for one in reports.iter().filter_map(|(_, report)| report.as_ref().ok()?.get(&name)) {
            (activity.calls, activity.failures) =
                (activity.calls + one.calls, activity.failures + one.failures);
            activity.lines.extend(one.lines.clone());
        }
        activity.lines.make_contiguous().sort_by(|a, b| a.0.cmp(&b.0));
        found.push(FunctionInfo {
            name,
            size_bytes: function.code.size,
            deployed: function.deployed.to_string(),
            settings: function.settings,
            activity,
        });
    }
    Ok(found)
}

async fn list(Service(functions): Service<Functions>) -> Reply<Vec<FunctionInfo>> {
    Ok(Json(describe(&functions, None).await?))
}

async fn show(Service(functions): Service<Functions>, Path(name): Path<String>) -> Reply<FunctionInfo> {
    let found = describe(&functions, Some(name.clone())).await?.pop();
    found
        .map(Json)
        .ok_or_else(|| refusal(Failure::new(NOT_FOUND, format!("function {name:?} does not exist"))))
}

async fn deploy(
    Service(functions): Service<Functions>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<DeployQuery>,
    headers: HeaderMap,
    code: Body,
) -> Reply<FunctionInfo> {
    let code = body::limited(&headers, code, MAX_CODE_BYTES).await?;
    let settings: FunctionSettings = serde_json::from_str(query.settings.as_deref().unwrap_or("{}"))
        .map_err(|error| invalid(format!("invalid settings: {error}")))?;
    stead_workload::check_name(&name).map_err(invalid).and(settings.check())?;
    functions.secrets(&settings.secrets).map_err(|failure| invalid(failure.message))?;
    if let Some(key) = &settings.key {
        functions
            .host
            .context()
            .credentials()
            .find(key)
            .map_err(|_| invalid("--key must be a valid access key of the main tenant"))?;
    }
    if functions.list()?.iter().filter(|(other, _)| *other != name).count() >= MAX_FUNCTIONS {
        return Err(invalid(format!("the limit of {MAX_FUNCTIONS} functions is reached")).into());
    }
    let settings = settings.resolve_calendar(functions.host.context().now())?;
    let mut transaction = functions.host.state().transaction(&caller);
    let blob = transaction.put_blob(&code[..]).await?;
    functions.compile(blob.cid, code.into()).await?;
    transaction.append(&name, &Deployed { code: blob, settings })?;
    transaction.commit().await?;
    show(Service(functions), Path(name)).await
}

async fn remove(
    Service(functions): Service<Functions>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    functions.find(&name).map_err(refusal)?;
    let mut transaction = functions.host.state().transaction(&caller);
    transaction.append(&name, &Deleted {})?;
    Ok(transaction.commit().await.map(|_| StatusCode::NO_CONTENT)?)
}

async fn call(
    Service(functions): Service<Functions>,
    Path(name): Path<String>,
    JsonBody(call): JsonBody<FunctionCall>,
) -> Reply<FunctionResult> {
    let request = http::Request::builder()
        .method(call.method.as_str())
        .uri(&call.path)
        .header("host", "localhost")
        .header(TRIGGER, "request");
    let request = request
        .body(boxed(call.body.into()))
        .map_err(|error| invalid(format!("invalid method or path: {error}")))?;
    let (response, body) = functions
        .call(&name, functions.find(&name).map_err(refusal)?, request)
        .await
        .map_err(refusal)?
        .into_parts();
    let body = Limited::new(body, MAX_RESULT_BYTES)
        .collect()
        .await
        .map_err(|_| refusal(Failure::new(FAILED, "the response is incomplete or exceeds 1 MiB")))?;
    Ok(Json(FunctionResult {
        status: response.status.as_u16(),
        body: String::from_utf8_lossy(&body.to_bytes()).into_owned(),
    }))
}
