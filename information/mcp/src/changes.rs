//! The tools that change files. Each returns the call that undoes it, and refuses a change that it could not undo.

use crate::reads::file_url;
use crate::session::Session;
use crate::tools::{Call, Outcome};
use http::header::{CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH};
use http::{HeaderValue, Method, Request};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use stead_client::{Body, Url, bytes_body, empty, json_request, read, request, wire};
use stead_documents::Format;
use stead_documents::Kind;
use stead_module::api::ApiError;
use stead_module::auth::access::Action;
use stead_module::{Failure, codes};
use stead_module::{bucket_history, retention};
use stead_view::ListQuery;

const OBJECTS: &str = "/api/v1/objects";

fn undo<T: Call>(arguments: Value) -> Value {
    json!({ "tool": T::NAME, "arguments": arguments })
}

/// The result of a change at a log position. `etag` is that of the new state, so that an undo spares a later change.
fn changed(path: &str, position: u64, existed: bool, etag: Option<String>) -> Value {
    let undo = match existed {
        true => undo::<Restore>(json!({ "path": path, "position": position - 1, "etag": etag })),
        false => undo::<Delete>(json!({ "path": path, "etag": etag })),
    };
    json!({ "position": position, "etag": etag, "undo": undo })
}

/// Fails unless the caller knows the current state of a file.
fn check_unchanged(path: &str, current: Option<&String>, expected: Option<&String>) -> Result<(), Failure> {
    let message = match (current, expected) {
        _ if current == expected => return Ok(()),
        (Some(_), None) => format!("{path} exists"),
        _ => format!("{path} has changed since it had that etag"),
    };
    Err(Failure::new(codes::CONFLICT, message)
        .next("read it, and pass its etag if it should still be changed"))
}

/// Makes a change conditional, so that it also fails if the file has changed since [`check_unchanged`].
fn if_unchanged(mut request: Request<Body>, etag: Option<&String>) -> Result<Request<Body>, ApiError> {
    let (name, value) = match etag {
        Some(etag) => (IF_MATCH, etag.as_str()),
        None => (IF_NONE_MATCH, "*"),
    };
    let value = HeaderValue::try_from(value).map_err(|error| ApiError::internal(error.to_string()))?;
    request.headers_mut().insert(name, value);
    Ok(request)
}

impl Session {
    fn has_keys(&self, bucket: &str, prefix: &str) -> Result<bool, ApiError> {
        let query = ListQuery { prefix: prefix.to_owned(), after: None, delimiter: None, max: 1 };
        Ok(!self.context.read().views.names()?.list(bucket, &query)?.objects.is_empty())
    }

    /// Object keys allow a file and a folder of one name, but file protocols would hide the file.
    fn check_name(&self, bucket: &str, key: &str) -> Result<(), ApiError> {
        let mut has_conflict = self.has_keys(bucket, &format!("{key}/"))?;
        let names = self.context.read().views.names()?;
        for (end, _) in key.match_indices('/') {
            has_conflict |= names.object(bucket, &key[..end])?.is_some_and(|record| !record.marker);
        }
        match has_conflict {
            true => {
                Err(ApiError::invalid("a file and a folder would have the same name")
                    .next("choose another path"))
            }
            false => Ok(()),
        }
    }

    /// The file's etag, if it exists. Fails unless the caller could bring it back after it is replaced or deleted.
    fn check_undo(&self, bucket: &str, key: &str) -> Result<Option<String>, ApiError> {
        // This comes first, so that the other errors reveal nothing about a foreign file.
        self.may.object(Action::PutObject, bucket, key, None)?;
        let context = self.context.read();
        let names = context.views.names()?;
        let Some(record) = names.object(bucket, key)?.filter(|record| !record.marker) else {
            return self.check_name(bucket, key).map(|()| None);
        };
        let refuse = |reason: &str| {
            let message = format!("the change could not be undone, because {reason}");
            Err(ApiError::invalid(message).next("ask the user to make it"))
        };
        if self.may.past_states(bucket, key).is_err() || self.may.read(bucket, key, &record).is_err() {
            return refuse("the user may not read the history of this file");
        }
        let policy = bucket_history::Policy::read(&names, bucket)?;
        let keeps_none = retention::periods(&self.mcp.host)?.history.configured_secs == 0;
        if keeps_none || policy.limits.period.is_some_and(|period| period.0 == 0) {
            return refuse("the bucket keeps no history");
        }
        if policy.budget(&names, bucket, key)?.is_some_and(|budget| budget.bytes < record.size) {
            return refuse("the file is larger than the history of its bucket");
        }
        Ok(Some(record.etag))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Write {
    /// The file, as BUCKET/KEY.
    path: String,
    /// Its whole new content.
    text: String,
    /// To replace a file, the `etag` from `read`. The write fails if the file has changed since.
    etag: Option<String>,
}

impl Call for Write {
    const NAME: &'static str = "write";
    const DESCRIPTION: &'static str = "Creates or replaces a text file.";

    async fn run(self, session: &Session) -> Outcome {
        let (bucket, key) = session.grant.check(&self.path)?;
        let url = file_url(OBJECTS, &self.path)?;
        // `read` returns only the text of other documents, so a model may think that it can write it back.
        let is_plain = match Kind::of(key, "", 1) {
            None | Some(Kind::Document(Format::Text)) => true,
            Some(kind) => kind == Kind::Document(Format::Html) && self.etag.is_none(),
        };
        if !is_plain {
            let message = format!("{} would not be a valid file of its format", self.path);
            return Err(
                Failure::new(codes::INVALID, message).next("write a text file, such as one ending in .md")
            );
        }
        check_unchanged(&self.path, session.check_undo(bucket, key)?.as_ref(), self.etag.as_ref())?;
        let mut request = request(Method::PUT, &url, bytes_body(self.text.into()))?;
        let content_type = HeaderValue::from_static("text/plain; charset=utf-8");
        request.headers_mut().insert(CONTENT_TYPE, content_type);
        let request = if_unchanged(request, self.etag.as_ref())?;
        let stored: wire::Stored = read(session.api.send(request).await?).await?;
        Ok(changed(&self.path, stored.position, self.etag.is_some(), Some(stored.etag)))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Move {
    /// A file, or a folder with a final slash.
    from: String,
    /// Its new path in the same bucket, which must not exist.
    to: String,
}

impl Call for Move {
    const NAME: &'static str = "move";
    const DESCRIPTION: &'static str =
        "Renames or moves a file or a folder, and creates the folder that it moves into.";

    async fn run(self, session: &Session) -> Outcome {
        let (bucket, from) = session.grant.check(&self.from)?;
        let (other, to) = session.grant.check(&self.to)?;
        if bucket != other {
            return Err(Failure::new(codes::INVALID, "a move must stay in its bucket")
                .next("ask the user to make it"));
        }
        // The way back needs the opposite rights.
        session.may.object(Action::PutObject, bucket, from, None)?;
        session.may.object(Action::DeleteObject, bucket, to, None)?;
        if let Some((parent, _)) = to.trim_end_matches('/').rsplit_once('/')
            && session.has_keys(bucket, from)?
            && !session.has_keys(bucket, &format!("{parent}/"))?
        {
            session.check_name(bucket, &format!("{parent}/"))?;
            let url = Url::new(OBJECTS).segment(bucket).key(&format!("{parent}/"));
            session.api.send(request(Method::PUT, &url, empty())?).await?;
        }
        let wanted = json!({ "bucket": bucket, "from": from, "to": to });
        session.api.post::<Value>(&Url::new("/api/v1/move"), &wanted).await?;
        Ok(json!({ "undo": undo::<Self>(json!({ "from": self.to, "to": self.from })) }))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Delete {
    /// The file, as BUCKET/KEY.
    path: String,
    /// Delete it only if it still has this `etag`.
    etag: Option<String>,
}

impl Call for Delete {
    const NAME: &'static str = "delete";
    const DESCRIPTION: &'static str = "Deletes one file. It stays in the history.";

    async fn run(self, session: &Session) -> Outcome {
        let (bucket, key) = session.grant.check(&self.path)?;
        let url = file_url(OBJECTS, &self.path)?;
        let missing = || Failure::new(codes::INVALID, format!("{} does not exist", self.path)).next("");
        let current = session.check_undo(bucket, key)?.ok_or_else(missing)?;
        check_unchanged(&self.path, Some(&current), self.etag.as_ref().or(Some(&current)))?;
        let request = if_unchanged(request(Method::DELETE, &url, empty())?, Some(&current))?;
        let deleted: wire::Deleted = read(session.api.send(request).await?).await?;
        Ok(changed(&self.path, deleted.position.ok_or_else(missing)?, true, None))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// The file, as BUCKET/KEY. It may be deleted.
    path: String,
    /// A `position` from `history`, or from the `undo` of a change.
    position: u64,
    /// Unless the file is deleted, its current `etag` from `read` or `history`.
    etag: Option<String>,
}

impl Call for Restore {
    const NAME: &'static str = "restore";
    const DESCRIPTION: &'static str = "Makes an earlier state of a file its current one.";

    async fn run(self, session: &Session) -> Outcome {
        let (bucket, key) = session.grant.check(&self.path)?;
        check_unchanged(&self.path, session.check_undo(bucket, key)?.as_ref(), self.etag.as_ref())?;
        if session.may.at(bucket, Some(self.position)).is_err() {
            let message = format!("{} did not exist at that position", self.path);
            return Err(Failure::new(codes::INVALID, message).next("take one from `history`"));
        }
        let copy = wire::Copy {
            source_bucket: bucket.to_owned(),
            source_key: key.to_owned(),
            source_version: None,
            source_at: Some(self.position.to_string()),
            bucket: bucket.to_owned(),
            key: key.to_owned(),
        };
        let request = json_request(Method::POST, &Url::new("/api/v1/copy"), &copy)?;
        let request = if_unchanged(request, self.etag.as_ref())?;
        let stored: wire::Stored = read(session.api.send(request).await?).await?;
        Ok(changed(&self.path, stored.position, self.etag.is_some(), Some(stored.etag)))
    }
}
