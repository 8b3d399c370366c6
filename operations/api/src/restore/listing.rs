//! `GET /api/v1/deleted/{bucket}`

use super::read_trash;
use crate::gateway::Shared;
use crate::{ApiError, paging, wire};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use std::sync::Arc;
use stead_module::api::Authorizer;
use stead_objects::trash::{Deletion, Entry, Sees, Trash};

#[derive(serde::Deserialize, schemars::JsonSchema)]
pub(crate) struct DeletedQuery {
    /// Only keys with this prefix.
    #[serde(default)]
    prefix: String,
    /// `next` of the previous page.
    cursor: Option<String>,
    /// List each deleted folder below the prefix as one item, instead of its keys.
    #[serde(default)]
    group: bool,
    /// Has no effect: the old names of renamed objects are never listed.
    #[serde(default, rename = "hide_moved")]
    _hide_moved: bool,
    /// Has no effect.
    #[serde(default, rename = "hide_renamed")]
    _hide_renamed: bool,
}

pub(crate) async fn deleted(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Path(bucket): Path<String>,
    Query(query): Query<DeletedQuery>,
) -> Result<Json<wire::Page<wire::DeletedEntry>>, ApiError> {
    let after = paging::parse_cursor::<String>(query.cursor.as_deref())?;

    read_trash(&shared, &may, &bucket, |trash, sees| {
        let (entries, next) = match query.group {
            true => trash.entries(&query.prefix, after, sees)?,
            false => single_keys(trash, &query.prefix, after, sees)?,
        };

        let items = entries.iter().map(|entry| describe(trash, &bucket, entry));
        let items = items.collect::<Result<_, _>>()?;
        Ok(Json(wire::Page { items, next: next.map(|key| paging::cursor(&key)) }))
    })
}

fn single_keys(
    trash: &Trash<'_>,
    prefix: &str,
    mut after: Option<String>,
    sees: Sees<'_, ApiError>,
) -> Result<(Vec<Entry>, Option<String>), ApiError> {
    loop {
        let (deletions, next) = trash.page(prefix, after.as_deref(), sees)?;
        let entries = Vec::from_iter(deletions.into_iter().filter(Deletion::is_listed).map(Entry::from));

        // The cursor is the last visible key, because it must not reveal a hidden one.
        if next.is_none() || !entries.is_empty() {
            let cursor = next.and(entries.last()).map(|last| last.key.clone());
            return Ok((entries, cursor));
        }
        after = next;
    }
}

fn describe(trash: &Trash<'_>, bucket: &str, entry: &Entry) -> Result<wire::DeletedEntry, ApiError> {
    let state = trash.last_state(&entry.members[0])?;
    let mut object = wire::Object {
        at: entry.at,
        marker: true,
        headers: Default::default(),
        metadata: Default::default(),
        ..crate::objects::describe(bucket, &entry.key, &state)
    };

    let mut files = None;
    if entry.is_folder() {
        files = Some(entry.members.iter().filter(|member| member.is_file()).count() as u64);
        object.size = entry.members.iter().map(|member| member.size).sum();
        object.cid.clear();
        object.etag.clear();
    }
    Ok(wire::DeletedEntry { id: entry.id.to_string(), files, object })
}
