//! Bringing back what was deleted.

pub(crate) mod history;
pub(crate) mod undeleted;

use crate::gateway::Shared;
use crate::{ApiError, body, paging, wire};
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use http::HeaderMap;
use std::sync::Arc;
use stead_auth::Caller;
use stead_auth::access::Action;
use stead_module::api::Authorizer;
use stead_objects::file_protocols::{Changes, Effect};
use stead_objects::moves::renamed_to;
use stead_objects::{DeleteRequest, DeleteTarget, ObjectError};
use stead_view::names::is_outdated;
use stead_view::names::{DeletedObject, Names};

/// `POST /api/v1/undelete`: where versions are kept, the delete marker goes; else the last state that is
/// still kept is stored again.
pub(crate) async fn undelete(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<undeleted::Undeleted>, ApiError> {
    let wire::Undelete { bucket, key, skip_closed } = body::json(&headers, body).await?;
    // What is deleted is the past. Checked before anything is told.
    may.past_states(&bucket, &key)?;
    may.object(Action::PutObject, &bucket, &key, None)?;
    let since = may.history_start(&bucket)?;
    let states = {
        let names = shared.context().views.names()?;
        if names.bucket(&bucket)?.is_none() {
            return Err(ObjectError::NoSuchBucket(bucket).into());
        }
        let mut states = names.versions(&bucket, &key)?;
        states.retain(|state| state.seq >= since);
        states
    };
    // A delete marker that was removed hides nothing.
    let newest = states.iter().find(|state| state.listed || !state.marker);
    if newest.is_some_and(|state| state.listed && !state.marker) {
        return Err(ObjectError::Precondition(format!("{bucket}/{key} is not deleted")).into());
    }
    if let Some(marker) = newest.filter(|state| state.listed && state.marker) {
        may.object(Action::DeleteObject, &bucket, &key, Some(marker.version_id()))?;
        if let Some(last) = states.iter().find(|state| state.listed && !state.marker) {
            history::prepare(&shared, &caller, &may, &bucket, &key, last).await?;
            if skip_closed {
                history::refuse_closed(&shared, &caller, &bucket, &key, last)?;
            }
        }
        let version = marker.version_id().to_owned();
        let object = unmark(&shared, caller.clone(), bucket.clone(), key.clone(), version).await?;
        undeleted::announce(&shared, &caller, &bucket, &key).await;
        let closed = undeleted::is_closed(&shared, &bucket, &key)?;
        return Ok(Json(undeleted::Undeleted { object, from_snapshot: false, closed }));
    }
    let Some(last) = states.iter().find(|state| !state.marker) else {
        return Err(ObjectError::NoSuchKey { bucket, key }.into());
    };
    if may.predates_key(last)? {
        return Err(ObjectError::NoSuchKey { bucket, key }.into());
    }
    may.read_past(&bucket, &key, last)?;
    if is_outdated(&shared.context().views.names()?, last.seq)? {
        let message =
            format!("the last state of {bucket}/{key} was discarded, and only older states are left");
        let error = ApiError::new(http::StatusCode::GONE, stead_codes::FORGOTTEN, message);
        return Err(error.next("find an older state with `stead history`, and copy it with `stead cp --at`"));
    }
    history::prepare(&shared, &caller, &may, &bucket, &key, last).await?;
    if skip_closed {
        history::refuse_closed(&shared, &caller, &bucket, &key, last)?;
    }
    let from_snapshot = undeleted::is_only_in_snapshot(&shared, last)?;
    let done = history::recreate(shared.objects()?, &caller, &bucket, &key, last).await?;
    undeleted::announce(&shared, &caller, &bucket, &key).await;
    let object = wire::Undeleted {
        position: done.position,
        version: done.version.unwrap_or_else(|| "null".to_owned()),
        marker_removed: false,
    };
    let closed = undeleted::is_closed(&shared, &bucket, &key)?;
    Ok(Json(undeleted::Undeleted { object, from_snapshot, closed }))
}

async fn unmark(
    shared: &Shared,
    caller: Caller,
    bucket: String,
    key: String,
    marker: String,
) -> Result<wire::Undeleted, ApiError> {
    // Removing the marker brings the file back, although the object service sees only a deletion.
    let returned = Changes::one(&caller.identity, &caller.via.protocol, &bucket, &key, Effect::Replace);
    shared.objects()?.check_conflicts(&returned).await?;
    drop(returned);

    let target = DeleteTarget { key: key.clone(), version: Some(marker), expect: None, bypass: false };
    let request = DeleteRequest { bucket: bucket.clone(), target, caller };
    let done = shared.objects()?.delete(request).await?;
    let now = shared.context().views.names()?.object(&bucket, &key)?;
    Ok(wire::Undeleted {
        position: done.position.unwrap_or_default(),
        version: now.map_or_else(|| "null".to_owned(), |state| state.version_id().to_owned()),
        marker_removed: true,
    })
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
pub(crate) struct DeletedQuery {
    /// Only keys with this prefix.
    #[serde(default)]
    prefix: String,
    /// `next` of the previous page.
    cursor: Option<String>,
    /// Omit the old names of renamed objects, if they kept their owner and the caller may read the new name.
    #[serde(default)]
    hide_moved: bool,
    /// Like `hide_moved`, but only for atomic renames within the folder that `prefix` names.
    #[serde(default)]
    hide_renamed: bool,
}

/// Whether a key is the name under which a mount keeps a deleted file until it is closed.
fn is_unlinked_name(key: &str) -> bool {
    key.rsplit('/').next().is_some_and(|name| name.starts_with(".fuse_hidden"))
}

/// Whether the query omits a deleted key as the old name of a renamed object.
fn is_hidden(
    shared: &Shared,
    may: &Authorizer,
    names: &Names,
    bucket: &str,
    query: &DeletedQuery,
    object: &DeletedObject,
) -> Result<bool, ApiError> {
    if !query.hide_moved && !query.hide_renamed {
        return Ok(false);
    }
    if is_unlinked_name(&object.key) {
        return Ok(true);
    }
    let to = renamed_to(shared.context(), names, bucket, &object.key)?;
    let Some(to) = to.filter(|to| !is_unlinked_name(&to.key)) else {
        return Ok(false);
    };
    let mut folder = query.prefix.clone();
    if !folder.is_empty() && !folder.ends_with('/') {
        folder.push('/');
    }
    let stays_in_folder = object.key.starts_with(&folder) && to.key.starts_with(&folder);
    let is_selected = query.hide_moved || (to.is_atomic && stays_in_folder);
    Ok(is_selected && may.read(bucket, &to.key, &object.last).is_ok())
}

/// Each item describes the state that an undelete brings back, with the time of the deletion.
pub(crate) async fn deleted(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Path(bucket): Path<String>,
    Query(query): Query<DeletedQuery>,
) -> Result<Json<wire::Page<wire::Object>>, ApiError> {
    let (names, after) =
        (shared.context().views.names()?, paging::parse_cursor::<String>(query.cursor.as_deref())?);
    names.bucket(&bucket)?.ok_or_else(|| ObjectError::NoSuchBucket(bucket.clone()))?;
    let (mut items, mut next) = (Vec::new(), after);
    // The cursor is the last visible key, because it must not reveal a hidden one.
    loop {
        let (found, after) = tokio::task::block_in_place(|| {
            names.list_deleted(&bucket, &query.prefix, next.as_deref(), paging::MAX_LIMIT)
        })?;
        for object in found {
            let is_listed = tokio::task::block_in_place(|| -> Result<bool, ApiError> {
                Ok(may.sees(&bucket, &object.key, &object.last)?
                    && !is_hidden(&shared, &may, &names, &bucket, &query, &object)?)
            })?;
            if is_listed {
                let item = crate::objects::describe(&bucket, &object.key, &object.last);
                items.push(wire::Object {
                    at: object.deleted,
                    marker: true,
                    headers: Default::default(),
                    metadata: Default::default(),
                    ..item
                });
            }
        }
        if after.is_none() || !items.is_empty() {
            let next = after.and(items.last()).map(|last| paging::cursor(&last.key));
            return Ok(Json(wire::Page { items, next }));
        }
        next = after;
    }
}
