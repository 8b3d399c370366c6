//! Everything that is known about an object.

use crate::gateway::Shared;
use crate::objects::{describe, position};
use crate::provenance::visible;
use crate::{ApiError, paging, wire};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::access::Action;
use stead_event::Position;
use stead_module::api::Authorizer;
use stead_objects::ObjectError;
use stead_view::ObjectRecord;

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Asked {
    /// A version id.
    version: Option<String>,
    /// As of a log position or an RFC 3339 timestamp.
    at: Option<String>,
    /// `next` of the previous page of versions.
    cursor: Option<String>,
    /// Maximum number of versions: 1 to 1,000, 100 by default.
    limit: Option<usize>,
}

/// `GET /api/v1/meta/{bucket}/{key}?version=&at=&cursor=&limit=`. Of a key that is deleted, the delete.
pub(crate) async fn meta(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Path((bucket, key)): Path<(String, String)>,
    Query(asked): Query<Asked>,
) -> Result<Json<wire::Meta>, ApiError> {
    let at = position(&shared, asked.at.as_deref())?;
    may.at(&bucket, at)?;
    let names = shared.context().views.names()?;
    let states = match may.past_states(&bucket, &key) {
        Ok(()) => visible(&shared, &may, (&bucket, &key), names.versions(&bucket, &key)?)?,
        // The guard has allowed the current object.
        Err(_) => Vec::from_iter(names.object(&bucket, &key)?.filter(|record| !record.marker)),
    };
    let then = match (&asked.version, at) {
        (None, Some(at)) => names.object_at(&bucket, &key, at)?.map(|record| record.seq),
        _ => None,
    };
    if let (None, None, Some(at)) = (then, &asked.version, at) {
        stead_objects::check_bucket_kept(&names, &bucket, &key, at)?;
    }
    let meant = |record: &&ObjectRecord| match (&asked.version, at) {
        (Some(version), _) => record.listed && record.version_id() == version.as_str(),
        (None, Some(at)) => then.map_or(record.seq <= at, |seq| record.seq == seq),
        // What was removed since (a delete marker, say) is history, and may be newer than what is current.
        (None, None) => record.listed,
    };
    let last = || states.first().filter(|_| asked.version.is_none() && at.is_none());
    let Some(chosen) = states.iter().find(meant).or_else(last) else {
        if names.bucket(&bucket)?.is_none() && states.is_empty() {
            return Err(ObjectError::NoSuchBucket(bucket).into());
        }
        return Err(match asked.version {
            Some(version) => ObjectError::NoSuchVersion { bucket, key, version },
            None => ObjectError::NoSuchKey { bucket, key },
        }
        .into());
    };
    let before: Option<Position> = paging::parse_cursor(asked.cursor.as_deref())?;
    let versions = page(&bucket, &key, &states, before, paging::limit(asked.limit));

    // The source of a copy or a move can name a folder that the caller does not know.
    let is_known = |source: &String| {
        let (from, key) = source.split_once('/').unwrap_or((source, ""));
        may.owns(&bucket) || may.object(Action::GetObject, from, key, None).is_ok()
    };
    let meta = whole(&bucket, &key, chosen, versions);
    Ok(Json(wire::Meta { source: meta.source.filter(is_known), ..meta }))
}

fn page(
    bucket: &str,
    key: &str,
    newest_first: &[ObjectRecord],
    before: Option<Position>,
    limit: usize,
) -> wire::Page<wire::State> {
    let mut rest = newest_first.iter().filter(|state| before.is_none_or(|before| state.seq < before));
    let items: Vec<_> = rest
        .by_ref()
        .take(limit)
        .map(|state| wire::State {
            object: describe(bucket, key, state),
            listed: state.listed,
            actor: state.actor.0.clone(),
            via: state.via.protocol.clone(),
        })
        .collect();
    let more = rest.next().is_some();
    let next = items.last().filter(|_| more).map(|last| paging::cursor(&last.object.position));
    wire::Page { items, next }
}

fn whole(bucket: &str, key: &str, record: &ObjectRecord, versions: wire::Page<wire::State>) -> wire::Meta {
    wire::Meta {
        object: describe(bucket, key, record),
        listed: record.listed,
        closed: stead_auth::access::files::is_withheld(&record.metadata),
        actor: record.actor.0.clone(),
        via: record.via.protocol.clone(),
        remote: record.via.remote.clone(),
        tags: record.tags.clone(),
        checksum: record.checksum.as_ref().map(Into::into),
        parts: record
            .parts
            .iter()
            .map(|part| wire::PartSize { number: part.number, size: part.size })
            .collect(),
        source: record.source.clone(),
        upload: record.upload.clone(),
        superseded: record.superseded.map(|(position, time)| wire::Moment { position, time }),
        versions,
    }
}
