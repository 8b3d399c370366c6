//! The OpenAPI document and the pages of error codes.

use crate::router::Document;
use crate::{ApiError, wire};
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use http::StatusCode;
use std::sync::Arc;
use stead_codes as codes;

/// `GET /api/v1/openapi.json`
pub(crate) async fn openapi(Extension(document): Extension<Arc<Document>>) -> Response {
    ([(http::header::CONTENT_TYPE, "application/json")], document.json()).into_response()
}

/// `GET /api/v1/explain/{code}`
pub(crate) async fn explain(Path(code): Path<String>) -> Result<Json<wire::Explanation>, ApiError> {
    let Some(page) = codes::explain(&code) else {
        return Err(ApiError::invalid("unknown error code").status(StatusCode::NOT_FOUND));
    };
    Ok(Json(wire::Explanation {
        code: page.code.to_string(),
        title: page.title.to_owned(),
        meaning: page.meaning.to_owned(),
        next: page.next.to_owned(),
    }))
}
