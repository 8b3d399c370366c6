//! The API route that lists the versions of a file, including those from before it was renamed.

use schemars::JsonSchema;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use stead_event::{Position, Timestamp};
use stead_module::api::{Access, ApiContext, ApiError, Authorizer, Endpoint, Extension, Json, Path, get};
use stead_objects::ReadContext;
use stead_objects::trash::{FileState, Trash};
use stead_view::ObjectRecord;

const MAX_VERSIONS: usize = 1000;

#[derive(Serialize, JsonSchema)]
struct FileVersions {
    /// Newest first; at most 1,000.
    items: Vec<FileVersion>,
    /// Whether older versions exist.
    truncated: bool,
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
    let FileVersions { mut items, mut truncated } =
        tokio::task::block_in_place(|| collect(api.read(), &may, &bucket, &key))?;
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

    truncated |= items.len() > MAX_VERSIONS;
    items.truncate(MAX_VERSIONS);
    Ok(Json(FileVersions { items, truncated }))
}

/// The visible versions of the file at a key, under all of its names.
fn collect(
    context: &ReadContext,
    may: &Authorizer,
    bucket: &str,
    key: &str,
) -> Result<FileVersions, ApiError> {
    let names = context.views.names()?;
    let Some(locations) = names.locations(bucket, None)? else {
        return Ok(FileVersions { items: Vec::new(), truncated: false });
    };
    let current = names.object(bucket, key)?.map(|record| record.seq);

    let mut by_location = BTreeMap::<String, Vec<ObjectRecord>>::new();
    for FileState { location, record } in Trash::open(context, &names, bucket)?.versions(key)? {
        by_location.entry(location).or_default().push(record);
    }

    let mut versions = Vec::new();
    let mut truncated = false;
    for (location, mut states) in by_location {
        let key = locations.key(&location)?;
        if may.past_states(bucket, &key).is_err() {
            continue;
        }

        states.sort_by_key(|state| Reverse(state.seq));
        states.truncate(MAX_VERSIONS + 1);
        let visible = may.visible(bucket, &key, states)?;
        truncated |= visible.len() > MAX_VERSIONS;

        for state in visible {
            versions.push(FileVersion {
                key: locations.at(state.seq).key(&location)?,
                position: state.seq,
                size: state.size,
                at: state.at,
                actor: state.actor.0,
                current: current == Some(state.seq),
                etag: state.etag,
            });
        }
    }
    Ok(FileVersions { items: versions, truncated })
}
