//! Listings of objects and of versions, now or as of a past moment.

use crate::gateway::Shared;
use crate::objects::{describe, position};
use crate::{ApiError, paging, wire};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::{Caller, Identity};
use stead_module::api::Authorizer;
use stead_module::file_time::MTIME;
use stead_objects::Reader;
use stead_view::{ListQuery, ObjectRecord, VersionQuery};

#[derive(Deserialize, JsonSchema)]
pub(crate) struct List {
    /// Only keys with this prefix.
    #[serde(default)]
    prefix: String,
    /// Keys that contain the delimiter after the prefix are grouped into `prefixes`.
    delimiter: Option<String>,
    /// `next` of the previous page.
    cursor: Option<String>,
    /// Maximum number of items and prefixes: 1 to 1,000, 100 by default.
    limit: Option<usize>,
    /// As of a log position or an RFC 3339 timestamp.
    at: Option<String>,
    /// Include all versions and delete markers. Cannot be combined with `at`.
    versions: Option<String>,
}

/// `GET /api/v1/objects/{bucket}?prefix=&delimiter=&cursor=&limit=&at=&versions=`
pub(crate) async fn list(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    Path(bucket): Path<String>,
    Query(query): Query<List>,
) -> Result<Json<wire::Listing>, ApiError> {
    let at = position(&shared, query.at.as_deref())?;
    may.snapshot(&bucket, at)?;
    let every = query.versions.as_deref().is_some_and(truth);
    if every && at.is_some() {
        return Err(ApiError::invalid("versions= and at= cannot be combined"));
    }
    let owns = may.owns(&bucket);
    // Headers and metadata need permission to read the object, not only to list it.
    let item = |key: &str, record: &ObjectRecord| {
        let mut item = describe(&bucket, key, record);
        let is_readable =
            || may.sees(&bucket, &caller.identity.real_key(&bucket, key), record).unwrap_or(false);
        if !owns || !is_readable() {
            item.headers.clear();
            // The user of a home or a shared folder sorts by this date.
            item.metadata.retain(|name, _| name == MTIME && is_readable());
        }
        item
    };
    Ok(Json(match every {
        true => versions(&shared.reader, &caller.identity, &bucket, query, &item)?,
        false => objects(&shared.reader, &caller.identity, &bucket, query, at, &item)?,
    }))
}

/// Converts a listed state to JSON.
type Describe<'a> = &'a dyn Fn(&str, &ObjectRecord) -> wire::Object;

/// Whether a flag of a query is set.
pub(crate) fn truth(flag: &str) -> bool {
    !matches!(flag, "0" | "false" | "")
}

fn objects(
    reader: &Reader,
    who: &Identity,
    bucket: &str,
    query: List,
    at: Option<u64>,
    item: Describe<'_>,
) -> Result<wire::Listing, ApiError> {
    let wanted = ListQuery {
        prefix: query.prefix,
        after: paging::parse_cursor(query.cursor.as_deref())?,
        delimiter: query.delimiter.filter(|delimiter| !delimiter.is_empty()),
        max: paging::limit(query.limit),
    };
    let (page, position) = match at {
        Some(at) => (reader.list_at(who, bucket, &wanted, at)?, at),
        None => reader.browse(who, bucket, &wanted)?,
    };
    let items = page.objects.iter();
    Ok(wire::Listing {
        items: items.map(|(key, record)| item(key, record)).collect(),
        prefixes: page.prefixes,
        next: page.next.map(|last| paging::cursor(&last)),
        position,
    })
}

fn versions(
    reader: &Reader,
    who: &Identity,
    bucket: &str,
    query: List,
    item: Describe<'_>,
) -> Result<wire::Listing, ApiError> {
    let (key, version) = match paging::parse_cursor::<(String, Option<String>)>(query.cursor.as_deref())? {
        Some((key, version)) => (Some(key), version),
        None => (None, None),
    };
    let wanted = VersionQuery {
        prefix: query.prefix,
        key_marker: key,
        version_marker: version,
        delimiter: query.delimiter.filter(|delimiter| !delimiter.is_empty()),
        max: paging::limit(query.limit),
    };
    let (page, position) = reader.list_versions(who, bucket, &wanted)?;
    let items = page.versions.iter();
    Ok(wire::Listing {
        items: items
            .map(|entry| wire::Object { latest: Some(entry.latest), ..item(&entry.key, &entry.record) })
            .collect(),
        prefixes: page.prefixes,
        next: page.next.map(|last| paging::cursor(&last)),
        position,
    })
}
