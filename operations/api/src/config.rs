//! The history of the shared settings.

use crate::gateway::Shared;
use crate::{ApiError, paging, wire};
use axum::Json;
use axum::extract::{Path, Query, State};
use http::StatusCode;
use std::sync::Arc;
use stead_codes as codes;
use stead_module::api::Paging;
use stead_view::ConfigRecord;

fn revision(record: ConfigRecord) -> wire::ConfigRevision {
    wire::ConfigRevision {
        revision: record.revision,
        document: record.document,
        message: record.message,
        set_by: record.actor.0,
        set_at: record.since,
        position: record.position,
    }
}

/// `GET /api/v1/config/history?cursor=&limit=`, the newest first.
pub(crate) async fn history(
    State(shared): State<Arc<Shared>>,
    Query(asked): Query<Paging>,
) -> Result<Json<wire::Page<wire::ConfigRevision>>, ApiError> {
    let limit = paging::limit(asked.limit);
    let below: Option<u64> = paging::parse_cursor(asked.cursor.as_deref())?;
    let found = shared.context().views.config()?.history(below, limit)?;
    let next = found.last().filter(|last| found.len() == limit && last.revision > 1);
    Ok(Json(wire::Page {
        next: next.map(|last| paging::cursor(&last.revision)),
        items: found.into_iter().map(revision).collect(),
    }))
}

/// `GET /api/v1/config/revisions/{revision}`
pub(crate) async fn at(
    State(shared): State<Arc<Shared>>,
    Path(number): Path<u64>,
) -> Result<Json<wire::ConfigRevision>, ApiError> {
    let found = shared.context().views.config()?.at(number)?;
    let found = found.ok_or_else(|| {
        let message = format!("the shared settings have no revision {number}");
        ApiError::new(StatusCode::NOT_FOUND, codes::NO_SUCH_REVISION, message)
            .next("`stead config history` lists them")
    })?;
    Ok(Json(revision(found)))
}
