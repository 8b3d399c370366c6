//! Clock status and confirmation.

use crate::gateway::Shared;
use crate::{ApiError, body, wire};
use axum::body::Body;
use axum::extract::State;
use axum::{Extension, Json};
use http::HeaderMap;
use std::sync::Arc;
use stead_gateway::Caller;

/// `GET /api/v1/clock`
pub(crate) async fn show(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<wire::ClockStatus>, ApiError> {
    caller.identity.check_administrator()?;
    Ok(Json(shared.operations.clock_status()?))
}

/// `POST /api/v1/clock/confirm`
pub(crate) async fn confirm(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::ClockStatus>, ApiError> {
    caller.identity.check_administrator()?;
    let request: wire::ConfirmClock = body::json(&headers, body).await?;
    Ok(Json(shared.operations.confirm_clock(&request).await?))
}
