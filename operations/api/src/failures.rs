//! Logs the requests that fail through no fault of the client. Paths are omitted, because some contain a token.

use axum::body::{Body, HttpBody, to_bytes};
use axum::response::Response;
use http::StatusCode;
use http_body_util::BodyExt;
use serde_json::Value;

/// Logs a server error now, or a failure of the response's body when that occurs.
pub(crate) async fn log(response: Response, operation: &'static str, request: String) -> Response {
    let (parts, mut body) = response.into_parts();
    if !parts.status.is_server_error() {
        let body = body.map_err(move |error| {
            tracing::warn!(request, operation, %error, "a response was aborted");
            error
        });
        return Response::from_parts(parts, Body::new(body));
    }
    let mut problem = Value::Null;
    // Handlers have already encoded their error. That of an upstream server may quote a credential.
    if parts.status != StatusCode::BAD_GATEWAY && body.size_hint().exact().is_some() {
        let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
        problem = serde_json::from_slice(&bytes).unwrap_or_default();
        body = bytes.into();
    }
    tracing::warn!(
        operation,
        status = parts.status.as_u16(),
        error = problem["detail"].as_str(),
        "request failed"
    );
    Response::from_parts(parts, body)
}
