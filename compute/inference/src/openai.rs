//! The OpenAI-compatible routes.
//!
//! They authenticate their callers themselves, because OpenAI's clients send a key that never changes and
//! expect errors in their own format.

use crate::NOT_FOUND;
use crate::routing::{Operation, Reply};
use crate::service::{Models, Result};
use crate::state::Model;
use bytes::Bytes;
use futures::StreamExt;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderValue, Request};
use serde_json::{Value, json};
use stead_event::Via;
use stead_module::api::{
    Access, ApiContext, ApiError, Authorizer, Body, Endpoint, IntoResponse, Json, Response, StatusCode,
    TokenExpiry, body, conditions, get, post,
};
use stead_module::auth::{Caller, ObjectError, tokens};
use stead_module::codes;

const MAX_REQUEST_BYTES: usize = 8 << 20;
const OTHER: &str = "/v1/{*route}";
const EVENT_STREAM: &str = "text/event-stream";

pub fn routes() -> Vec<Endpoint> {
    let forward = |operation: Operation, summary| {
        let handler = move |context, request| respond(context, request, Some(operation));
        post(operation.path(), "openai", summary, handler).takes::<Value>()
    };
    let describe =
        |path, summary| get(path, "openai", summary, |context, request| respond(context, request, None));
    let routes = [
        describe("/v1/models", "Lists the models that the caller may use"),
        describe("/v1/models/{name}", "Describes a model"),
        forward(Operation::Chat, "Continues a conversation"),
        forward(Operation::Completion, "Continues a text"),
        forward(Operation::Embedding, "Computes embeddings"),
        forward(Operation::Response, "Creates a response"),
        forward(Operation::Message, "Continues a conversation, in Anthropic's format"),
        forward(Operation::CountTokens, "Counts the tokens of a conversation"),
        forward(Operation::Rerank, "Orders texts by their relevance to a query"),
    ];
    // The handler waits for a current view, so that a missing quorum is also reported in OpenAI's format.
    let open = |route: Endpoint| route.access(Access::Public).allow_stale().label("OpenAI");
    let summary = "Reports an unsupported route";
    let others = [get(OTHER, "openai", summary, unsupported), post(OTHER, "openai", summary, unsupported)];
    let routes = routes.map(Endpoint::any_json).into_iter();
    routes.chain(others.map(|route| route.status(404))).map(open).collect()
}

/// Without it, clients would report the API's refusal of their key.
async fn unsupported() -> Response {
    let error =
        ApiError::invalid("this route is not supported").next("see docs/reference/language-models.md");
    (StatusCode::NOT_FOUND, Json(error_body(&error))).into_response()
}

fn error_body(error: &ApiError) -> Value {
    let (problem, status) = (&error.body, error.status.as_u16());
    let kind = match status {
        401 => "authentication_error",
        403 => "permission_error",
        429 => "rate_limit_error",
        500.. => "server_error",
        _ => "invalid_request_error",
    };
    let code = match status {
        401 => "invalid_api_key",
        _ if problem.code == NOT_FOUND.to_string() => "model_not_found",
        _ => &problem.code,
    };
    let message = format!("{}; {}", problem.detail, problem.next);
    let message = message.trim_end_matches("; ");
    json!({ "error": { "message": message, "type": kind, "param": null, "code": code } })
}

async fn respond(context: ApiContext, request: Request<Body>, operation: Option<Operation>) -> Response {
    Box::pin(serve(context, request, operation)).await.unwrap_or_else(|error| {
        let challenge = (error.status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, "Bearer")]);
        (error.status, challenge, Json(error_body(&error))).into_response()
    })
}

/// Accepts `ACCESS_KEY:SECRET_KEY`, or a token.
fn authenticate(context: &ApiContext, request: &Parts) -> Result<(Caller, Option<TokenExpiry>)> {
    let refused = || {
        ApiError::new(StatusCode::UNAUTHORIZED, codes::ACCESS_DENIED, "the API key is missing or invalid")
            .next("use ACCESS_KEY:SECRET_KEY from `stead key create` as the API key")
    };
    let header = request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let bearer = header.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    // Anthropic's clients use a header of their own.
    let other = || request.headers.get("x-api-key")?.to_str().ok();
    let key = bearer.map(|(_, key)| key).or_else(other).ok_or_else(refused)?;
    let (context, via) = (context.read(), request.extensions.get::<Via>().cloned().unwrap_or_default());
    let (caller, expiry) = match key.trim().split_once(':') {
        Some((key, secret)) => match context.authenticate(key, secret, via, conditions(request).secure) {
            Err(ObjectError::Denied { .. }) => return Err(refused()),
            caller => (caller?, None),
        },
        None => {
            let holder = tokens::verify(context.credentials(), key.trim(), context.now());
            let (identity, expiry) = holder.map_err(|_| refused())?;
            (Caller::new(identity, via), Some(TokenExpiry(expiry)))
        }
    };
    context.check_caller(&caller.identity)?;
    Ok((caller.with_conditions(conditions(request)), expiry))
}

async fn serve(
    context: ApiContext,
    request: Request<Body>,
    operation: Option<Operation>,
) -> Result<Response> {
    let (request, content) = request.into_parts();
    context.write()?.caught_up().await?;
    let (caller, expiry) = authenticate(&context, &request)?;
    let models = context.service::<Models>()?;
    let Some(operation) = operation else {
        let name = request.uri.path().strip_prefix("/v1/models/");
        return Ok(Json(describe(&models, &caller, name)?).into_response());
    };
    let content = body::limited(&request.headers, content, MAX_REQUEST_BYTES).await?;
    let malformed = |message: String| ApiError::invalid(message).next("send a JSON object with a `model`");
    let content = serde_json::from_slice::<Value>(stead_text::strip_bom_bytes(&content));
    let content = content.map_err(|error| malformed(format!("invalid request body: {error}")))?;
    let name = content["model"].as_str().map(|name| format!("{name:.200}"));
    let name = name.ok_or_else(|| malformed("the request names no model".into()))?;
    let model = models.find_for(&caller, &name)?;
    let authorizer = Authorizer::new(context.read(), &caller, expiry, &request);
    let reply = models.send(&name, &model, operation, content);
    let reply = context.read().until_revoked(&caller.identity, reply).await??;
    Ok(authorizer.guard_response(forward(reply)))
}

fn describe(models: &Models, caller: &Caller, name: Option<&str>) -> Result<Value> {
    let entry = |name: &str, model: &Model| {
        let created = model.added.as_secs();
        json!({ "id": name, "object": "model", "created": created, "owned_by": "stead" })
    };
    if let Some(name) = name {
        return Ok(entry(name, &models.find_for(caller, name)?));
    }
    let all = models.list()?;
    let allowed = all.iter().filter(|(name, model)| models.authorize(caller, name, model).is_ok());
    let data = Vec::from_iter(allowed.map(|(name, model)| entry(name, model)));
    Ok(json!({ "object": "list", "data": data }))
}

/// Streams a server's response. An event stream that fails ends with an error event, which clients raise.
fn forward(reply: Reply) -> Response {
    let is_stream = reply.content_type.starts_with(EVENT_STREAM);
    let content = reply.body.map(move |chunk| match chunk {
        Err(error) if is_stream => Ok(Bytes::from(format!("\n\ndata: {}\n\n", error_body(&error)))),
        chunk => chunk,
    });
    let mut response = Response::new(Body::from_stream(content));
    // The server's own type could make a browser run its response as a page of this origin.
    let kind = if is_stream { EVENT_STREAM } else { "application/json" };
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}
