//! Sends a request to a model's server, which it starts if necessary.

use crate::local::{Call, Part, Parts};
use crate::service::{Models, Result};
use crate::state::{Model, ModelFile, Purpose, Source};
use crate::{REJECTED, Settings, UNAVAILABLE, relay, server};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use serde_json::Value;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::api::{ApiError, StatusCode};
use stead_module::codes;
use stead_scheduler::model_servers::model_app;
use stead_workload::{Kind, Phase};
use tokio::time::{Instant, sleep};

const RETRY: Duration = Duration::from_millis(200);
/// A request may be the cause of a crash, so it is repeated only this often after one.
const MAX_REPEATS: u32 = 1;
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// A kind of request.
#[derive(Clone, Copy, PartialEq)]
pub enum Operation {
    Chat,
    Completion,
    Embedding,
    Response,
    /// In the format of Anthropic's API.
    Message,
    CountTokens,
    Rerank,
    /// Only llama-server has it.
    Tokenize,
}

impl Operation {
    pub fn path(self) -> &'static str {
        match self {
            Self::Chat => "/v1/chat/completions",
            Self::Completion => "/v1/completions",
            Self::Embedding => "/v1/embeddings",
            Self::Response => "/v1/responses",
            Self::Message => "/v1/messages",
            Self::CountTokens => "/v1/messages/count_tokens",
            Self::Rerank => "/v1/rerank",
            Self::Tokenize => "/tokenize",
        }
    }

    fn purpose(self) -> Purpose {
        match self {
            Self::Chat | Self::Completion | Self::Response | Self::Message | Self::CountTokens => {
                Purpose::Chat
            }
            Self::Embedding | Self::Rerank | Self::Tokenize => Purpose::Embedding,
        }
    }
}

/// A server's response.
pub struct Reply {
    pub status: StatusCode,
    pub content_type: String,
    pub body: BoxStream<'static, Result<Bytes>>,
}

pub fn unavailable(name: &str, reason: impl std::fmt::Display) -> ApiError {
    let message = format!("model {name} is unavailable: {reason}");
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, UNAVAILABLE, message)
        .next(format!("run `stead model show {name}`, and see docs/reference/language-models.md"))
}

impl Reply {
    /// Waits for the head of a response. The error is the part that came instead.
    pub async fn start(name: &str, mut parts: Parts) -> Result<Self, Part> {
        let (status, content_type) = match parts.next().await.unwrap_or(Part::End) {
            Part::Head(status, content_type) => (status, content_type),
            other => return Err(other),
        };
        let body = stream::try_unfold((parts, name.to_owned()), |(mut parts, name)| async move {
            match parts.next().await {
                Some(Part::Data(data)) => Ok(Some((data, (parts, name)))),
                Some(Part::End) => Ok(None),
                Some(Part::Failed(reason) | Part::NotReady(reason)) => Err(unavailable(&name, reason)),
                _ => Err(unavailable(&name, "its response is incomplete")),
            }
        });
        Ok(Self {
            status: StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
            content_type,
            body: body.boxed(),
        })
    }

    /// The whole body, or null if it is not JSON.
    pub async fn json(mut self, name: &str) -> Result<Value> {
        let mut body = Vec::new();
        while let Some(chunk) = self.body.try_next().await? {
            body.extend_from_slice(&chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(unavailable(name, "its response exceeds 64 MiB"));
            }
        }
        Ok(serde_json::from_slice(&body).unwrap_or_default())
    }

    /// Converts an error response.
    async fn check(self, name: &str) -> Result<Self> {
        let status = self.status;
        if status.is_success() {
            return Ok(self);
        }
        let body = self.json(name).await?;
        let mut messages = [&body["error"]["message"], &body["error"], &body["message"]].into_iter();
        let message = messages.find_map(Value::as_str).unwrap_or("no details");
        let reject = |status, message: &str| {
            ApiError::new(status, REJECTED, format!("model {name} rejected the request: {message:.500}"))
        };
        let fail = |reason: &str| unavailable(name, reason).status(StatusCode::BAD_GATEWAY);
        Err(match status.as_u16() {
            // The message may quote the key.
            401 | 403 => fail("its server refuses the API key"),
            400 | 413 | 422 | 429 => reject(status, message),
            501 => reject(StatusCode::BAD_REQUEST, "its server does not support this route"),
            // llama-server reports a long input for an embedding as its own failure.
            500 if message.contains("too large to process") => {
                reject(StatusCode::BAD_REQUEST, "the input exceeds the context size")
            }
            _ => fail(&format!("its server returned {status}: {message:.500}")),
        })
    }
}

impl Models {
    /// Sends a request, for a caller that is authorized. It fails unless the server reports success.
    pub async fn send(&self, name: &str, model: &Model, operation: Operation, body: Value) -> Result<Reply> {
        if model.settings.purpose != operation.purpose() {
            let (actual, path) = (model.settings.purpose.name(), operation.path());
            let message = format!("the {actual} model {name} does not support {path}");
            let error = ApiError::new(StatusCode::BAD_REQUEST, REJECTED, message);
            return Err(error.next("choose another model from `stead model list`"));
        }
        let reply = match &model.source {
            Source::External(server) => Box::pin(self.call_external(name, server, operation, body)).await,
            Source::File(file) => Box::pin(self.call_server(name, (model, file), operation, body)).await,
        };
        let reply = async { reply?.check(name).await }.await;
        if operation != Operation::Tokenize || reply.is_err() {
            self.monitor.record(name, model, reply.as_ref().err());
        }
        reply
    }

    async fn call_server(
        &self,
        name: &str,
        (model, file): (&Model, &ModelFile),
        operation: Operation,
        body: Value,
    ) -> Result<Reply> {
        let limit = self.host.settings::<Settings>()?.start_timeout_seconds;
        let (deadline, mut failures) = (Instant::now() + Duration::from_secs(limit), 0);
        let (body, mut model) = (body.to_string(), model.clone());
        loop {
            let reason = match self.locate(name, &mut model, file).await? {
                Err(reason) => reason,
                Ok((node, instance)) => {
                    let (path, body) = (operation.path().to_owned(), body.clone());
                    let call = Call { instance, path, body };
                    let parts = match node == self.host.context().node {
                        true => self.call_local(call),
                        false => relay::call_remote(&self.host, node, call),
                    };
                    match Reply::start(name, parts).await {
                        Ok(reply) => return Ok(reply),
                        Err(Part::NotReady(reason)) => reason,
                        Err(Part::Failed(reason)) if failures < MAX_REPEATS => {
                            failures += 1;
                            reason
                        }
                        Err(_) => return Err(unavailable(name, "its server failed during the request")),
                    }
                }
            };
            if Instant::now() >= deadline {
                return Err(unavailable(name, format_args!("after {limit} s, {reason}")));
            }
            sleep(RETRY).await;
        }
    }

    /// The node and the id of the instance that runs a model, or the reason to try again.
    async fn locate(
        &self,
        name: &str,
        model: &mut Model,
        file: &ModelFile,
    ) -> Result<Result<(NodeId, String), String>> {
        // In this order, a server is never newer than the model that it is compared with.
        let (snapshot, current) = (self.scheduler.snapshot()?, self.find(name)?);
        // The request was authorized and prepared for these weights.
        if current.file().is_none_or(|other| other.blob != file.blob) {
            return Err(unavailable(name, "it was replaced during the request"));
        }
        *model = current;
        let Ok(workload) = snapshot.find(Kind::App, &model_app(name)) else {
            let (summary, deployment) = (server::summary(name, model), server::deployment(name, model, file));
            match self.scheduler.deploy_model_server(name, summary, deployment).await {
                Ok(()) => self.monitor.started(),
                // Another request has deployed it.
                Err(failure) if failure.is(codes::CONFLICT) => {}
                Err(failure) => return Err(unavailable(name, failure.message)),
            }
            return Ok(Err("its server is starting".into()));
        };
        let status = &workload.status;
        if status.phase == Phase::Removing || !server::is_current(workload, name, model) {
            return Ok(Err("its previous server is stopping".into()));
        } else if status.phase == Phase::Failed {
            let next = format!("read `stead app logs {}`", workload.name);
            return Err(unavailable(name, &status.message).next(next));
        }
        let running = workload.instances.iter().filter(|one| one.is_live() && !one.stopping);
        let best = running.max_by_key(|one| (one.ready, one.serial));
        Ok(best
            .map(|one| (NodeId(one.node.clone()), workload.instance_id(one)))
            .ok_or_else(|| format!("it has no node: {}", status.message)))
    }
}
