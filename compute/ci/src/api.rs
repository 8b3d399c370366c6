//! API routes for pipelines and their webhooks.

use crate::state::{Pipeline, Pipelines};
use ring::hmac;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, HeaderMap, Json, JsonBody, Path, Service, StatusCode, body, delete,
    get, post, put,
};
use stead_module::auth::Caller;
use stead_module::codes;
use stead_scheduler::api::{WorkloadInfo, refusal};
use stead_workload::Kind;

/// The headers of GitHub, Gitea and Forgejo. Each has the HMAC-SHA256 of the body.
const SIGNATURES: [&str; 3] = ["x-hub-signature-256", "x-gitea-signature", "x-forgejo-signature"];

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct PipelineWebhook {
    /// The path on the API of any node that runs `ci`.
    pub path: String,
    pub secret: String,
}

type Reply<T> = Result<Json<T>, ApiError>;

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, one) = ("ci", "/api/v1/pipelines/{name}");
    vec![
        get("/api/v1/pipelines", tag, "Lists the pipelines", list).json::<Vec<Pipeline>>(),
        put(one, tag, "Creates or replaces a pipeline", configure).reserved().takes::<Pipeline>().json::<PipelineWebhook>(),
        delete(one, tag, "Deletes a pipeline; its runs and its bucket stay", remove).reserved().status(204),
        post("/api/v1/pipelines/{name}/runs", tag, "Starts a run", start).json::<WorkloadInfo>(),
        post("/api/v1/pipelines/{name}/webhook", tag, "Starts a run for a signed push, and returns its name", webhook).access(Access::Public).takes_bytes().json::<Option<String>>(),
    ]
}

async fn list(Service(pipelines): Service<Pipelines>) -> Reply<Vec<Pipeline>> {
    Ok(Json(pipelines.list()?))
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
        secret: pipelines
            .configure(&caller, Pipeline { name, ..pipeline })
            .await?,
    }))
}

async fn remove(
    Service(pipelines): Service<Pipelines>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    pipelines.find(&name).map_err(refusal)?;
    Ok(pipelines
        .set(&caller, &name, None)
        .await
        .map(|()| StatusCode::NO_CONTENT)?)
}

async fn start(
    Service(pipelines): Service<Pipelines>,
    caller: Caller,
    Path(name): Path<String>,
) -> Reply<WorkloadInfo> {
    let run = pipelines
        .start(
            &caller,
            pipelines.find(&name).map_err(refusal)?.pipeline,
            "manual",
        )
        .await
        .map_err(refusal)?;
    pipelines.scheduler.info(Kind::Run, &run).await
}

/// A run builds the branch's head, not the commit in the request, so a replay cannot deploy an old one.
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
    let row = pipelines
        .find(&name)
        .ok()
        .filter(|row| pipelines.webhook_secret(row).is_ok_and(is_signed));
    let denied = || {
        ApiError::new(
            StatusCode::FORBIDDEN,
            codes::ACCESS_DENIED,
            "the pipeline or the signature is wrong",
        )
        .next("use the secret that `stead ci add` prints")
    };
    let pipeline = row.ok_or_else(denied)?.pipeline;
    let push: Value = serde_json::from_slice(&content).map_err(|_| {
        ApiError::invalid("the body is not JSON").next("set the webhook's content type to application/json")
    })?;
    match push["ref"] == format!("refs/heads/{}", pipeline.branch) && push["deleted"] != true {
        true => Ok(Json(Some(
            pipelines
                .start(&pipelines.system, pipeline, "push")
                .await
                .map_err(refusal)?,
        ))),
        false => Ok(Json(None)),
    }
}
