//! API routes for pipelines and their webhooks.

use crate::state::{Pipeline, Pipelines};
use crate::trigger::Trigger;
use ring::hmac;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, HeaderMap, Json, JsonBody, Path, Query, Service, StatusCode, body,
    delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::codes;
use stead_scheduler::api::{WorkloadInfo, refusal};
use stead_scheduler::invalid;
use stead_workload::Kind;

/// The headers of GitHub, Gitea and Forgejo. Each has the HMAC-SHA256 of the body.
const SIGNATURES: [&str; 3] = ["x-hub-signature-256", "x-gitea-signature", "x-forgejo-signature"];

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PipelineWebhook {
    /// The path on the API of any node that runs `ci`.
    pub path: String,
    pub secret: String,
}

#[derive(Deserialize, JsonSchema)]
struct PipelineRunQuery {
    /// `refs/heads/BRANCH` or `refs/tags/TAG`, if the pipeline builds it. The default is its branch.
    #[serde(rename = "ref")]
    reference: Option<String>,
}

type Reply<T> = Result<Json<T>, ApiError>;

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, one) = ("ci", "/api/v1/pipelines/{name}");
    vec![
        get("/api/v1/pipelines", tag, "Lists the pipelines", list).json::<Vec<Pipeline>>(),
        get(one, tag, "Shows a pipeline", show).json::<Pipeline>(),
        put(one, tag, "Creates or replaces a pipeline", configure).reserved().takes::<Pipeline>().json::<PipelineWebhook>(),
        delete(one, tag, "Deletes a pipeline; its runs and its bucket stay", remove).reserved().status(204),
        post("/api/v1/pipelines/{name}/runs", tag, "Starts a run", start).query::<PipelineRunQuery>().json::<WorkloadInfo>(),
        post("/api/v1/pipelines/{name}/webhook", tag, "Starts a run for a signed push or pull request, and returns its name", webhook).access(Access::Public).takes_bytes().json::<Option<String>>(),
    ]
}

async fn list(Service(pipelines): Service<Pipelines>) -> Reply<Vec<Pipeline>> {
    Ok(Json(pipelines.list()?))
}

async fn show(Service(pipelines): Service<Pipelines>, Path(name): Path<String>) -> Reply<Pipeline> {
    Ok(Json(pipelines.find(&name).map_err(refusal)?.pipeline))
}

async fn configure(
    Service(pipelines): Service<Pipelines>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(pipeline): JsonBody<Pipeline>,
) -> Reply<PipelineWebhook> {
    let path = format!("/api/v1/pipelines/{name}/webhook");
    Ok(Json(PipelineWebhook {
        path,
        secret: pipelines.configure(&caller, Pipeline { name, ..pipeline }).await?,
    }))
}

async fn remove(
    Service(pipelines): Service<Pipelines>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    pipelines.find(&name).map_err(refusal)?;
    Ok(pipelines.set(&caller, &name, None).await.map(|()| StatusCode::NO_CONTENT)?)
}

async fn start(
    Service(pipelines): Service<Pipelines>,
    caller: Caller,
    Path(name): Path<String>,
    Query(query): Query<PipelineRunQuery>,
) -> Reply<WorkloadInfo> {
    let pipeline = pipelines.find(&name).map_err(refusal)?.pipeline;
    let trigger = match &query.reference {
        Some(reference) => Trigger::on_reference("manual", reference),
        None => Some(Trigger::on_branch("manual", &pipeline.branch)),
    };
    let trigger = trigger.filter(|trigger| trigger.is_built_by(&pipeline)).ok_or_else(|| {
        refusal(
            invalid("the pipeline does not build this reference")
                .next("use refs/heads/BRANCH or refs/tags/TAG, and check `stead ci pipelines`"),
        )
    })?;
    let run = pipelines.start(&caller, pipeline, trigger).await.map_err(refusal)?;
    pipelines.scheduler.info(Kind::Run, &run).await
}

/// A push builds the branch's head, not the commit in the request, so a replay cannot deploy an old one.
async fn webhook(
    Service(pipelines): Service<Pipelines>,
    Path(name): Path<String>,
    headers: HeaderMap,
    content: Body,
) -> Reply<Option<String>> {
    let content = body::whole(&headers, content).await?;
    pipelines.host.context().caught_up().await?;
    let signature = SIGNATURES
        .iter()
        .find_map(|name| hex::decode(headers.get(*name)?.to_str().ok()?.trim_start_matches("sha256=")).ok());
    let is_signed = |secret: String| {
        hmac::verify(
            &hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()),
            &content,
            signature.as_deref().unwrap_or_default(),
        )
        .is_ok()
    };
    let row = pipelines.find(&name).ok().filter(|row| pipelines.webhook_secret(row).is_ok_and(is_signed));
    let denied = || {
        ApiError::new(StatusCode::FORBIDDEN, codes::ACCESS_DENIED, "the pipeline or the signature is wrong")
            .next("use the secret that `stead ci add` prints")
    };
    let pipeline = row.ok_or_else(denied)?.pipeline;
    let body: Value = serde_json::from_slice(&content).map_err(|_| {
        ApiError::invalid("the body is not JSON").next("set the webhook's content type to application/json")
    })?;
    match Trigger::from_webhook(&body).filter(|trigger| trigger.is_built_by(&pipeline)) {
        Some(trigger) => Ok(Json(pipelines.deliver(pipeline, trigger).await.map_err(refusal)?)),
        None => Ok(Json(None)),
    }
}
