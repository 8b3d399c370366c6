//! Logs the requests that fail through no fault of the client. Paths are omitted, because some contain a token.

use axum::body::Body;
use axum::response::Response;
use http::StatusCode;
use http_body_util::BodyExt;
use stead_module::api::ApiError;

/// Logs a server error now, or a failure of the response's body when that occurs.
pub(crate) fn log(response: Response, operation: &'static str, request: String) -> Response {
    let (parts, body) = response.into_parts();
    if !parts.status.is_server_error() {
        let body = body.map_err(move |error| {
            tracing::warn!(request, operation, %error, "a response was aborted");
            error
        });
        return Response::from_parts(parts, Body::new(body));
    }
    let error = parts.extensions.get::<ApiError>();
    // The error of an upstream server may quote a credential.
    let error = error.filter(|_| parts.status != StatusCode::BAD_GATEWAY);
    tracing::warn!(
        operation,
        status = parts.status.as_u16(),
        error = error.map(|error| error.body.detail.as_str()),
        "request failed"
    );
    Response::from_parts(parts, body)
}
