//! One line of the log, and what proves its place.

use crate::filter::Filter;
use crate::gateway::Shared;
use crate::log::{Lines, Raw};
use crate::{ApiError, wire};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use http::StatusCode;
use std::sync::Arc;
use stead_auth::access::Action;
use stead_codes as codes;
use stead_event::event::line_cid;
use stead_event::{Cid, Event, Position, cids};
use stead_module::api::Authorizer;
use stead_module::api::queries::{TenantQuery, resolve_tenant};
use stead_module::log_archive::local_start;

/// `GET /api/v1/log/{position}?tenant=`
pub(crate) async fn proven(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Path(position): Path<Position>,
    Query(query): Query<TenantQuery>,
) -> Result<Json<wire::Proven>, ApiError> {
    let tenant = resolve_tenant(shared.context(), query.tenant)?;
    let lines = Lines::new(shared.context(), &tenant, Filter::default());
    let head = shared.context().tail.head(&tenant);
    if position == 0 || position > head.seq {
        let message = format!("the log of {tenant} has no position {position}; it ends at {}", head.seq);
        return Err(ApiError::new(StatusCode::NOT_FOUND, codes::INVALID, message));
    }
    let mut around = Vec::new();
    for seq in position - 1..=position + 1 {
        around.extend(lines.batch(seq, 1)?.0);
    }
    let start = local_start(shared.context(), &tenant).unwrap_or(1);
    let at = |seq: Position| around.iter().find(|line| line.seq == seq);
    if at(position).is_none() && position < start {
        let message = format!("position {position} was archived or dropped; the local log starts at {start}");
        return Err(
            ApiError::new(StatusCode::NOT_FOUND, codes::INVALID, message).next("run `stead log archive`")
        );
    }
    let line = at(position)
        .ok_or_else(|| ApiError::log_damaged(format_args!("the log has no position {position}")))?;
    let event = read(line)?;
    match event.stream.strip_prefix("bucket/") {
        Some(bucket) if tenant == *shared.tenant() && may.read_log().is_err() => {
            may.history(Action::ListBucketVersions, bucket, None)?;
            may.event(bucket, &event)?;
        }
        _ => may.read_log()?,
    }
    let cid = line_cid(&line.bytes);
    let previous = at(position - 1).map(|line| line_cid(&line.bytes));
    let next_ok = match at(position + 1) {
        Some(next) => Some(read(next)?.prev == Some(cid)),
        None => None,
    };
    let place = shared.node().locate(&tenant, position);
    let proof = wire::Proof {
        sha256: hex::encode(cids::digest(&cid).unwrap_or_default()),
        previous: previous.map(text),
        next_ok,
        head: wire::Head { position: head.seq, cid: head.cid.map(text) },
        check: place.as_ref().map(command),
        place,
    };
    Ok(Json(wire::Proven {
        position,
        cid: text(cid),
        line: serde_json::from_slice(&line.bytes)
            .map_err(|e| ApiError::log_damaged(format_args!("position {position}: {e}")))?,
        text: String::from_utf8_lossy(&line.bytes).into_owned(),
        // The signed checkpoint vouches for a line whose predecessor was archived.
        prev_ok: event.prev == previous || (previous.is_none() && position <= start),
        proof,
    }))
}

fn read(line: &Raw) -> Result<Event, ApiError> {
    Event::from_line(&line.bytes)
        .map_err(|e| ApiError::log_damaged(format_args!("position {}: {e}", line.seq)))
}

fn text(cid: Cid) -> String {
    cid.to_string()
}

/// Prints the line's SHA-256 without Stead.
fn command(place: &wire::Place) -> String {
    let file = place.file.replace('\'', r"'\''");
    let print = if file.ends_with(".zst") { "zstdcat" } else { "cat" };
    format!("{print} '{file}' | sed -n '{}p' | tr -d '\\n' | sha256sum", place.line)
}
