//! Moments and positions: what the time slider needs.

use crate::gateway::Shared;
use crate::log::event_at;
use crate::{ApiError, wire};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_module::api::Authorizer;
use stead_objects::ObjectError;
use stead_view::names::discarded_until;

#[derive(Deserialize, JsonSchema)]
pub(crate) struct When {
    /// An RFC 3339 timestamp.
    time: String,
}

/// `GET /api/v1/at?time=`
pub(crate) async fn at(
    State(shared): State<Arc<Shared>>,
    Query(when): Query<When>,
) -> Result<Json<wire::At>, ApiError> {
    let time: Timestamp = when
        .time
        .parse()
        .map_err(|_| ApiError::invalid(format!("{:?} is not an RFC 3339 timestamp", when.time)))?;
    let position = shared.context().views.position_at(time)?;
    Ok(Json(wire::At { position, time }))
}

/// `GET /api/v1/timeline/{bucket}`
pub(crate) async fn timeline(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Path(bucket): Path<String>,
) -> Result<Json<wire::Timeline>, ApiError> {
    let names = shared.context().views.names()?;
    let Some(record) = names.bucket(&bucket)? else {
        return Err(ObjectError::NoSuchBucket(bucket).into());
    };
    let position = names.position()?;
    let time = event_at(shared.context(), shared.tenant(), position)?.at;
    let first = match may.first_snapshot()? {
        position if position > record.id => {
            wire::Moment { position, time: event_at(shared.context(), shared.tenant(), position)?.at }
        }
        _ => wire::Moment { position: record.id, time: record.created },
    };
    Ok(Json(wire::Timeline {
        first,
        last: wire::Moment { position, time },
        kept_since: names.pruned_before()?.max(discarded_until(&names, record.id, "", record.id)?),
    }))
}
