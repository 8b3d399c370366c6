//! The API route that lists the versions of a file, including those from before it was renamed.

use schemars::JsonSchema;
use serde::Serialize;
use std::cmp::Reverse;
use stead_event::{Position, Timestamp};
use stead_module::api::{Access, ApiContext, ApiError, Authorizer, Endpoint, Extension, Json, Path, get};
use stead_view::{Names, ObjectRecord};

const MAX_VERSIONS: usize = 1000;
/// The most names of one file that are searched.
const MAX_NAMES: usize = 50;

#[derive(Serialize, JsonSchema)]
struct FileVersions {
    /// Newest first; at most 1,000.
    items: Vec<FileVersion>,
}

#[derive(Serialize, JsonSchema)]
struct FileVersion {
    /// The file's key at the time. Read or copy the version with this key and `position`.
    key: String,
    position: Position,
    size: u64,
    #[schemars(with = "String")]
    at: Timestamp,
    /// The user who wrote it.
    actor: String,
    /// Whether the file has this content now.
    current: bool,
    #[serde(skip)]
    etag: String,
}

pub fn route() -> Endpoint {
    let summary = "Lists the versions of a file, across renames";
    get("/api/v1/file-versions/{bucket}/{*key}", "files", summary, list)
        .access(Access::Authenticated)
        .json::<FileVersions>()
}

async fn list(
    api: ApiContext,
    Extension(may): Extension<Authorizer>,
    Path((bucket, key)): Path<(String, String)>,
) -> Result<Json<FileVersions>, ApiError> {
    may.past_states(&bucket, &key)?;
    let names = api.read().views.names()?;
    let mut items = tokio::task::block_in_place(|| collect(&names, &may, &bucket, key))?;
    items.sort_by_key(|version| Reverse((version.current, version.position)));
    // A rename or a change of attributes repeats the content. The first write has its author and time.
    items.dedup_by(|older, newer| {
        let is_repeated = older.etag == newer.etag;
        if is_repeated {
            older.current |= newer.current;
            std::mem::swap(older, newer);
        }
        is_repeated
    });
    items.truncate(MAX_VERSIONS);
    Ok(Json(FileVersions { items }))
}

/// The visible versions under a key and under its earlier names.
fn collect(names: &Names, may: &Authorizer, bucket: &str, key: String) -> Result<Vec<FileVersion>, ApiError> {
    let current = names.object(bucket, &key)?.map(|record| record.seq);
    let (mut versions, mut pending) = (Vec::<FileVersion>::new(), vec![(key, Position::MAX)]);
    for _ in 0..MAX_NAMES {
        let Some((key, before)) = pending.pop() else { break };
        if may.past_states(bucket, &key).is_err() {
            continue;
        }
        let mut states = names.versions(bucket, &key)?;
        states.retain(|state| state.seq < before);
        states.truncate(MAX_VERSIONS);
        let states = may.visible(bucket, &key, states)?;
        for (index, state) in states.iter().enumerate() {
            if state.marker || versions.iter().any(|known| known.position == state.seq) {
                continue;
            }
            // A rename over an existing file is how editors save, and its temporary name is of no interest.
            if states.get(index + 1).is_none_or(|older| older.marker) {
                pending.extend(earlier_name(names, bucket, state)?.map(|key| (key, state.seq)));
            }
            versions.push(FileVersion {
                key: names.original_key(bucket, &key, state.seq)?,
                position: state.seq,
                size: state.size,
                at: state.at,
                actor: state.actor.0.clone(),
                current: current == Some(state.seq),
                etag: state.etag.clone(),
            });
        }
    }
    Ok(versions)
}

/// The previous key, if a rename created this state. A rename is a copy directly followed by a deletion.
pub fn earlier_name(names: &Names, bucket: &str, state: &ObjectRecord) -> Result<Option<String>, ApiError> {
    let source = state.source.as_deref().and_then(|source| source.split_once('/'));
    let source = source.filter(|(source_bucket, _)| *source_bucket == bucket);
    let Some((_, key)) = source else {
        return Ok(None);
    };
    let Some(key) = current_key(names, bucket, key, state.seq)? else {
        return Ok(None);
    };
    let is_deletion = |old: &ObjectRecord| old.marker && old.seq == state.seq + 1;
    Ok(names.versions(bucket, &key)?.iter().any(is_deletion).then_some(key))
}

/// Applies the renames of directories since a position to a key.
pub fn current_key(names: &Names, bucket: &str, key: &str, at: Position) -> Result<Option<String>, ApiError> {
    let Some(past) = names.locations(bucket, Some(at))? else {
        return Ok(None);
    };
    let key = past.at(Position::MAX).key(&past.locate(key)?)?;
    Ok(Some(key))
}
