//! Many objects as one zip, made while it is sent.
//!
//! Promises: the whole is as of one position; its length is known before the first byte; memory is bounded
//! (one block ahead, and a packed record for each of at most 100,000 objects); no entry's name leads out of
//! the folder that it is unpacked into.

mod format;
mod names;
mod omitted;

use crate::gateway::Shared;
use crate::objects::position;
use crate::short_paths::Translation;
use crate::{ApiError, body, wire};
use axum::Extension;
use axum::body::Body;
use axum::extract::{RawQuery, State};
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use crc_fast::{CrcAlgorithm, Digest};
use format::{Directory, Entry};
use futures::{Stream, StreamExt, stream};
use http::{HeaderMap, HeaderValue, header};
use names::Names;
use omitted::{Note, Omitted};
use percent_encoding::percent_decode_str;
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::Caller;
use stead_auth::access::Action;
use stead_event::{Position, Timestamp};
use stead_module::api::{Authorizer, ReadCheck, query_value};
use stead_module::file_time;
use stead_objects::{GetRequest, ObjectBody, ObjectError, ReadGuard};
use stead_view::names::PackedRecord;
use stead_view::{ListQuery, ObjectRecord};

/// Objects in one zip at most.
const MOST: usize = 100_000;
/// Keys listed at once.
const PAGE: usize = 1000;

/// The query parameters of a ZIP download. Parsed manually, because `key` and `prefix` may be repeated.
#[derive(Deserialize, JsonSchema)]
#[allow(dead_code)]
pub(crate) struct Asked {
    bucket: String,
    /// May be repeated.
    #[serde(default)]
    key: Vec<String>,
    /// May be repeated.
    #[serde(default)]
    prefix: Vec<String>,
    /// A log position or an RFC 3339 timestamp.
    at: Option<String>,
    /// A prefix of all keys that the names in the archive omit.
    base: Option<String>,
}

/// The query parameter of `POST /api/v1/zip`.
#[derive(JsonSchema)]
#[allow(dead_code)]
pub(crate) struct ZipBase {
    /// A prefix of all keys that the names in the archive omit.
    base: Option<String>,
}

/// `GET /api/v1/zip?bucket=&key=&prefix=&at=&base=`
pub(crate) async fn get(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    translation: Option<Extension<Translation>>,
    RawQuery(query): RawQuery,
) -> Result<Response, ApiError> {
    let query = query.unwrap_or_default();
    answer(&shared, caller, &may, asked(&query), &query, translation.as_deref())
}

/// `POST /api/v1/zip`
pub(crate) async fn post(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    translation: Option<Extension<Translation>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let wanted = body::json(&headers, body).await?;
    answer(&shared, caller, &may, wanted, &query.unwrap_or_default(), translation.as_deref())
}

fn asked(query: &str) -> wire::Zip {
    let mut wanted = wire::Zip::default();
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let value = value.replace('+', " ");
        let value = percent_decode_str(&value).decode_utf8_lossy().into_owned();
        match name {
            "bucket" => wanted.bucket = value,
            "key" => wanted.keys.push(value),
            "prefix" => wanted.prefixes.push(value),
            "at" => wanted.at = Some(value),
            _ => {}
        }
    }
    wanted
}

fn answer(
    shared: &Arc<Shared>,
    caller: Caller,
    may: &Authorizer,
    wanted: wire::Zip,
    query: &str,
    translation: Option<&Translation>,
) -> Result<Response, ApiError> {
    let base = query_value(query, "base").unwrap_or_default();
    let short_paths = translation.map(|translation| translation.paths_in(&wanted.bucket).cloned().collect());
    let names = Names::below(&base, short_paths.unwrap_or_default());
    let (plan, note, at) = plan(shared, &caller, may, &wanted, names)?;
    let entries = plan.iter().map(|item| (item.name.as_str(), item.size));
    let length = format::length(note.iter().map(Note::name_and_size).chain(entries));
    let making = Making {
        shared: shared.clone(),
        may: may.clone(),
        past: wanted.at.is_some(),
        check: None,
        caller,
        bucket: wanted.bucket.clone(),
        at,
        note,
        plan: plan.into_iter(),
        directory: Directory::default(),
        current: None,
        done: false,
    };
    let mut response = Response::new(Body::from_stream(making.stream()));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/zip"));
    headers.insert(header::CONTENT_LENGTH, length.into());
    // Names of buckets are harmless in a header.
    let attachment = match base.is_empty() {
        true => format!("attachment; filename=\"{}.zip\"", wanted.bucket),
        // The client names the archive of a folder.
        false => "attachment".to_owned(),
    };
    if let Ok(value) = HeaderValue::from_str(&attachment) {
        headers.insert(header::CONTENT_DISPOSITION, value);
    }
    shared.context().metrics.sent("api", length);
    Ok(response)
}

/// An object that goes in.
struct Item {
    key: String,
    name: String,
    size: u64,
    modified: Timestamp,
    /// The file may be erased or discarded before its turn.
    record: PackedRecord,
    /// Shared with the items around it.
    guard: ReadGuard,
}

fn plan(
    shared: &Shared,
    caller: &Caller,
    may: &Authorizer,
    wanted: &wire::Zip,
    mut names: Names,
) -> Result<(Vec<Item>, Option<Note>, Position), ApiError> {
    if wanted.keys.is_empty() && wanted.prefixes.is_empty() {
        return Err(ApiError::invalid("specify the keys or prefixes to include"));
    }
    if !wanted.keys.iter().chain(&wanted.prefixes).all(|key| names.is_below_base(key)) {
        return Err(ApiError::invalid("every key and prefix must start with `base`"));
    }
    let past = wanted.at.is_some();
    let at = position(shared, wanted.at.as_deref())?;
    if past {
        shared.context().access().check_history(&caller.identity, &wanted.bucket)?;
        may.snapshot(&wanted.bucket, at)?;
    }
    let readable = |key: &str, record: &ObjectRecord| match past {
        true => may.read_past(&wanted.bucket, key, record),
        false => may.read(&wanted.bucket, key, record),
    };
    let view = shared.context().views.names()?;
    let at = at.map_or_else(|| view.position(), Ok)?;
    if view.bucket_at(&wanted.bucket, at)?.is_none() {
        return Err(ObjectError::NoSuchBucket(wanted.bucket.clone()).into());
    }
    let mut items = Vec::new();
    for key in &wanted.keys {
        if !past {
            // Before anything is told of it, also that it is not there.
            may.object(Action::GetObject, &wanted.bucket, key, None)?;
        } else {
            may.history(Action::GetObjectVersion, &wanted.bucket, Some(key))?;
        }
        let request = GetRequest {
            who: &caller.identity,
            bucket: &wanted.bucket,
            key,
            version: None,
            at: Some(at),
            range: None,
        };
        let record = shared.reader.head_since(&request, may.started)?;
        readable(key, &record)?;
        push(shared, &mut items, &mut names, key, &record)?;
    }

    let files = may.files(&wanted.bucket)?.map(|files| if past { files.at(at) } else { files });
    let mut omitted = Omitted::default();
    for prefix in &wanted.prefixes {
        may.list(&wanted.bucket, prefix, past)?;
        if past {
            let folder = ListQuery { prefix: prefix.clone(), ..ListQuery::default() };
            shared.reader.list_at(&caller.identity, &wanted.bucket, &folder, at)?;
        }
        stead_objects::check_bucket_kept(&view, &wanted.bucket, prefix, at)?;
        let mut after = None;
        loop {
            let query = ListQuery { prefix: prefix.clone(), after, delimiter: None, max: PAGE };
            let page = view.list_at(&wanted.bucket, &query, at)?;
            for (key, record) in &page.objects {
                // One private file must not prevent the download of its folder.
                if let Some(files) = &files {
                    let folder = files.hiding_folder(prefix, key)?;
                    if folder.is_some() || !files.may_see(key, record)? {
                        if folder.is_some() || !past || files.may_find_past(key, record)? {
                            omitted.add(names.relative(folder.unwrap_or(key)));
                        }
                        continue;
                    }
                }
                readable(key, record)?;
                push(shared, &mut items, &mut names, key, record)?;
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
    }

    // The visitors of a link do not see closed files in listings either.
    let note = omitted.note(&mut names).filter(|_| caller.identity.visited_folder().is_none());
    Ok((items, note, at))
}

fn push(
    shared: &Shared,
    items: &mut Vec<Item>,
    names: &mut Names,
    key: &str,
    record: &ObjectRecord,
) -> Result<(), ApiError> {
    let (size, modified) = (record.size, file_time::modified(record));
    // What only marks a folder has nothing to unpack.
    if (key.ends_with('/') && size == 0) || names.has(key) {
        return Ok(());
    }
    if items.len() == MOST {
        return Err(ApiError::invalid(format!(
            "more than {MOST} objects; split the download into several archives"
        )));
    }

    let guard = match items.last() {
        Some(last) if !items.len().is_multiple_of(PAGE) => last.guard.clone(),
        _ => shared.context().store.guard([]),
    };
    guard.add(record.roots());
    let record = PackedRecord::new(record.clone())?;
    items.push(Item { key: key.to_owned(), name: names.safe(key), size, modified, record, guard });
    Ok(())
}

/// A zip on its way.
struct Making {
    may: Authorizer,
    /// Whether the request named a position.
    past: bool,
    /// Reauthorizes the object that is being sent.
    check: Option<ReadCheck>,
    shared: Arc<Shared>,
    caller: Caller,
    bucket: String,
    at: Position,
    note: Option<Note>,
    plan: std::vec::IntoIter<Item>,
    directory: Directory,
    current: Option<(Entry, ObjectBody, Digest)>,
    done: bool,
}

impl Making {
    fn stream(self) -> impl Stream<Item = Result<Bytes, ApiError>> + Send {
        stream::unfold(self, |mut own| async move {
            match own.next().await {
                Ok(Some(bytes)) => Some((Ok(bytes), own)),
                Ok(None) => None,
                Err(error) => {
                    // Broken off: the length that was announced is not reached.
                    own.done = true;
                    tracing::warn!(%error, "a ZIP download was aborted");
                    Some((Err(error), own))
                }
            }
        })
    }

    async fn next(&mut self) -> Result<Option<Bytes>, ApiError> {
        if self.done {
            return Ok(None);
        }
        if let Some(note) = self.note.take() {
            return Ok(Some(note.write(&mut self.directory, self.shared.context().now())));
        }
        if let Some((entry, body, crc)) = &mut self.current {
            if let Some(bytes) = body.next().await {
                let bytes = bytes?;
                if let Some(check) = &mut self.check {
                    check()?;
                }
                crc.update(&bytes);
                return Ok(Some(bytes));
            }
            let (entry, crc) = (entry.clone(), crc.finalize() as u32);
            self.current = None;
            return Ok(Some(self.directory.finish(entry, crc)));
        }
        match self.plan.next() {
            Some(item) => self.begin(item).await.map(Some),
            None => {
                self.done = true;
                Ok(Some(self.directory.end()))
            }
        }
    }

    async fn begin(&mut self, item: Item) -> Result<Bytes, ApiError> {
        let request = GetRequest {
            who: &self.caller.identity,
            bucket: &self.bucket,
            key: &item.key,
            version: None,
            at: self.past.then_some(self.at),
            range: None,
        };
        // The check authorizes the caller again, with the current tags and ACL.
        let record = item.record.unpack()?;
        self.check.insert(self.may.read_check(&request, record.clone()))()?;
        let mut opened = self.shared.reader.body(&record, None, None).await?;
        let entry = Entry::new(item.name, item.size, item.modified);
        let mut text = BytesMut::from(&self.directory.begin(&entry)[..]);
        let mut crc = Digest::new(CrcAlgorithm::Crc32IsoHdlc);
        match opened.body.take_frame() {
            Some(bytes) => {
                crc.update(&bytes);
                text.extend_from_slice(&bytes);
                text.extend_from_slice(&self.directory.finish(entry, crc.finalize() as u32));
            }
            None => self.current = Some((entry, opened.body, crc)),
        }
        Ok(text.freeze())
    }
}
