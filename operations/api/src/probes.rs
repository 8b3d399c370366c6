//! Liveness and readiness probes, and metrics.

use crate::ApiError;
use crate::gateway::Shared;
use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::{Caller, Permission};
use stead_codes as codes;
use stead_metrics::{self as metrics, Audience};

/// How long it may take to find out whether the node is ready.
const READY: Duration = Duration::from_secs(2);

/// `GET /healthz`: 200 where the views answer.
pub(crate) async fn healthz(State(shared): State<Arc<Shared>>) -> Response {
    match shared.context().views.names() {
        Ok(_) => (StatusCode::OK, "ok\n").into_response(),
        Err(error) => ApiError::from(error).status(StatusCode::SERVICE_UNAVAILABLE).into_response(),
    }
}

/// `GET /readyz`: 200 where requests are served now, which takes most of the nodes that vote.
///
/// A full disk does not count: reads go on, and a balancer that asks would have nobody left to send them to.
pub(crate) async fn readyz(State(shared): State<Arc<Shared>>) -> Result<&'static str, ApiError> {
    let context = shared.objects()?.context();
    // Asked once for all who wait, as for every request about data.
    match tokio::time::timeout(READY, context.caught_up()).await {
        Ok(Ok(())) => Ok("ready\n"),
        // Anybody may ask, so no more is told.
        _ => Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            codes::UNAVAILABLE,
            "the cluster has no quorum, or this node is catching up",
        )),
    }
}

/// `GET /metrics`, in Prometheus' text form.
pub(crate) async fn metrics(
    State(shared): State<Arc<Shared>>,
    caller: Option<Extension<Caller>>,
) -> Response {
    let audience = match caller.map(|Extension(caller)| caller.identity) {
        Some(who) if Permission::SeeOtherTenants.allows(&who) => Audience::Administrator,
        Some(who) if who.may_monitor() => Audience::Operator,
        _ => Audience::Public,
    };

    let text = shared.context().metrics.render(shared.context(), audience);
    ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response()
}
