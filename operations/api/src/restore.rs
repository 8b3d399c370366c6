//! Lists the trash of a bucket, and restores its entries.

mod file;
mod folder;
pub(crate) mod history;
pub(crate) mod listing;

use crate::gateway::Shared;
use crate::{ApiError, body, wire};
use axum::body::Body;
use axum::extract::State;
use axum::{Extension, Json};
use http::{HeaderMap, StatusCode};
use std::sync::Arc;
use stead_auth::Caller;
use stead_module::api::Authorizer;
use stead_objects::ObjectError;
use stead_objects::trash::{Entry, EntryId, Sees, Trash};
use stead_view::{ListQuery, Names};

/// The names that are tried for an entry whose own is taken.
const MAX_FREE_NAMES: u32 = 1000;

/// One request to restore something.
struct Restore<'a> {
    shared: &'a Shared,
    caller: &'a Caller,
    may: &'a Authorizer,
    bucket: &'a str,
    skip_closed: bool,
}

/// `POST /api/v1/undelete`
pub(crate) async fn undelete(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::Undeleted>, ApiError> {
    let request: wire::Undelete = body::json(&headers, body).await?;
    let wire::Undelete { bucket, id, key, prefix, to, since, skip_closed } = request;
    let restore = Restore { shared: &shared, caller: &caller, may: &may, bucket: &bucket, skip_closed };

    let done = match (id, key, prefix) {
        (Some(id), None, None) if since.is_none() => restore.entry(id.parse()?, to).await?,
        (None, Some(key), None) => restore.key(&key, to.as_deref().unwrap_or(&key), since).await?,
        (None, None, Some(prefix)) if to.is_none() => restore.prefix(&prefix, since).await?,
        _ => {
            return Err(ApiError::invalid("give one of `id`, `key` and `prefix`")
                .next("use `to` only with `id` or `key`, and `since` only with `key` or `prefix`"));
        }
    };
    Ok(Json(done))
}

/// Reads a bucket's trash, with the filter for what the caller may see.
fn read_trash<T>(
    shared: &Shared,
    may: &Authorizer,
    bucket: &str,
    read: impl FnOnce(&Trash<'_>, Sees<'_, ApiError>) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    tokio::task::block_in_place(|| {
        let names = shared.context().views.names()?;
        let trash = Trash::open(shared.context(), &names, bucket)?;
        read(&trash, &|key, state| may.sees(bucket, key, state))
    })
}

fn not_in_trash(bucket: &str, what: &str) -> ApiError {
    ApiError::new(
        StatusCode::NOT_FOUND,
        stead_codes::NO_SUCH_KEY,
        format!("no deleted object matches {what}"),
    )
    .next(format!("run `stead ls --deleted {bucket}`"))
}

impl Restore<'_> {
    fn read<T>(
        &self,
        read: impl FnOnce(&Trash<'_>, Sees<'_, ApiError>) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        read_trash(self.shared, self.may, self.bucket, read)
    }

    async fn entry(&self, id: EntryId, to: Option<String>) -> Result<wire::Undeleted, ApiError> {
        // A stranger must not learn whether the bucket exists.
        let found = match self.shared.context().views.names()?.bucket(self.bucket)? {
            Some(_) => self.read(|trash, sees| trash.find(id, sees))?,
            None => None,
        };
        let entry = found.ok_or_else(|| not_in_trash(self.bucket, &format!("the id {id}")))?;

        let to = match to {
            Some(to) => to,
            None => self.destination(&entry)?,
        };
        check_same_kind(&entry.key, &to)?;

        if entry.is_folder() {
            return self.folder(&entry, &to).await;
        }
        let source = self.read(|trash, _| Ok(file::Source::of(trash, &entry.members[0], &to)?))?;
        self.file(&source, &to).await
    }

    /// An entry's own key, or a free one beside it.
    fn destination(&self, entry: &Entry) -> Result<String, ApiError> {
        let names = self.shared.context().views.names()?;
        if entry.is_partly_restored || !is_taken(&names, self.bucket, &entry.key)? {
            return Ok(entry.key.clone());
        }

        for number in 1..=MAX_FREE_NAMES {
            let key = alternative_key(&entry.key, number);
            if !is_taken(&names, self.bucket, &key)? {
                return Ok(key);
            }
        }
        let error = ObjectError::Precondition(format!("{}/{} exists", self.bucket, entry.key));
        Err(ApiError::from(error).next("choose another name with `--to`"))
    }
}

fn check_same_kind(from: &str, to: &str) -> Result<(), ApiError> {
    if to.is_empty() || from.ends_with('/') != to.ends_with('/') {
        return Err(ApiError::invalid(format!("cannot restore {from:?} to {to:?}"))
            .next("end the key of a folder with a slash, and that of a file without one"));
    }
    Ok(())
}

/// Whether a file or a folder has the name of a key.
fn is_taken(names: &Names, bucket: &str, key: &str) -> Result<bool, ApiError> {
    let path = key.strip_suffix('/').unwrap_or(key);
    let folder = ListQuery { prefix: format!("{path}/"), max: 1, ..ListQuery::default() };
    let is_file = names.object(bucket, path)?.is_some_and(|state| !state.marker);
    Ok(is_file || !names.list(bucket, &folder)?.objects.is_empty())
}

/// `cv (restored).txt`, and then `cv (restored 2).txt`.
fn alternative_key(key: &str, number: u32) -> String {
    let name_start = stead_auth::access::files::parent(key).len();
    let extension = key.rfind('.').filter(|dot| *dot > name_start);
    let (stem, rest) = key.split_at(key.strip_suffix('/').map(str::len).or(extension).unwrap_or(key.len()));
    match number {
        1 => format!("{stem} (restored){rest}"),
        _ => format!("{stem} (restored {number}){rest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::alternative_key;

    #[test]
    fn an_alternative_key_keeps_its_folder_and_extension() {
        assert_eq!(alternative_key("a.b/cv.txt", 1), "a.b/cv (restored).txt");
        assert_eq!(alternative_key("a.b/.profile", 2), "a.b/.profile (restored 2)");
        assert_eq!(alternative_key("a/v1.2/", 1), "a/v1.2 (restored)/");
    }
}
