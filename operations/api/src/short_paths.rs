//! Translates [short paths](ShortPath) in requests and responses, so that handlers see only real keys.

use crate::{ApiError, body, paging};
use axum::Extension;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use futures::TryStreamExt;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::request::Parts;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Map, Value};
use std::sync::Arc;
use stead_auth::Identity;
use stead_auth::access::ShortPath;
use stead_module::api::{Endpoint, query_value};

/// The routes whose parameters and documents name keys. The documents of other routes can hold users' own data.
const TAGS: [&str; 6] = ["files", "objects", "quotas", "search", "sharing", "uploads"];
const KEY_FIELDS: [&str; 10] =
    ["base", "closed_keys", "from", "key", "keys", "prefix", "prefixes", "source_key", "to", "with_folder"];
/// These have the form `BUCKET/KEY`.
const PATH_FIELDS: [&str; 3] = ["in", "path", "source"];
const CURSOR_FIELDS: [&str; 2] = ["cursor", "next"];
const MESSAGE_FIELDS: [&str; 5] = ["detail", "problem", "reason", "title", "warnings"];
/// Users choose the names in these maps.
const OPAQUE_FIELDS: [&str; 4] = ["dates", "headers", "metadata", "tags"];

const IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/');

/// Replaces a key, given its bucket.
type Replace<'a> = &'a mut dyn FnMut(&str, &str) -> Option<String>;

/// The short paths that the response to one request uses. It is in that request's extensions.
#[derive(Clone)]
pub(crate) struct Translation {
    who: Arc<Identity>,
    /// Without those that the request has named only by their real paths.
    paths: Vec<ShortPath>,
    /// The bucket of the keys that have none beside them.
    bucket: String,
}

impl Translation {
    /// Expands the short paths in an authenticated request. Returns `None` if the caller has none.
    pub(crate) async fn enter(
        route: &Endpoint,
        who: &Arc<Identity>,
        parts: &mut Parts,
        body: &mut Body,
    ) -> Result<Option<Self>, ApiError> {
        if who.short_paths().is_empty() {
            return Ok(None);
        }

        let mut named = Vec::new();
        let mut expand = |bucket: &str, key: &str| {
            named.push((bucket.to_owned(), key.to_owned()));
            Some(who.real_key(bucket, key).into_owned()).filter(|real| real != key)
        };
        let mut bucket = expand_uri(route, parts, &mut expand).await?;

        if TAGS.contains(&route.tag()) && route.takes_document() {
            let mut bytes = body::whole(&parts.headers, std::mem::take(body)).await?;
            // The handler reports a body that is not JSON.
            if let Ok(mut document) = serde_json::from_slice::<Value>(&bytes) {
                if let Some(own) = document["bucket"].as_str() {
                    own.clone_into(&mut bucket);
                }
                if replace_in_document(&mut document, "", &bucket, &mut expand) {
                    bytes = document.to_string().into();
                    // The original body has been verified against it.
                    parts.headers.remove("x-amz-content-sha256");
                    parts.headers.remove(CONTENT_LENGTH);
                }
            }
            *body = bytes.into();
        }
        expand_query(route, parts, &bucket, &mut expand)?;

        let is_used = |path: &&ShortPath| {
            let keys = || named.iter().filter(|(bucket, _)| *bucket == path.bucket).map(|(_, key)| key);
            keys().any(|key| path.expand(key).is_some()) || !keys().any(|key| path.is_known_from(key))
        };
        let paths = who.short_paths().iter().filter(is_used).cloned().collect();
        let translation = Self { who: who.clone(), paths, bucket };

        parts.extensions.insert(translation.clone());
        Ok(Some(translation))
    }

    /// The short paths that the response uses in a bucket.
    pub(crate) fn paths_in(&self, bucket: &str) -> impl Iterator<Item = &ShortPath> {
        self.paths.iter().filter(move |path| path.bucket == bucket)
    }

    /// Shortens the paths in a document, a progress stream or an error. Each of their chunks is one document.
    pub(crate) fn leave(self, route: &Endpoint, mut response: Response) -> Response {
        let is_error = !response.status().is_success();
        let has_keys = TAGS.contains(&route.tag()) && route.document_type().is_some();
        let is_json =
            response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().ends_with(b"json"));
        if !is_json || !is_error && !has_keys {
            return response;
        }

        response.headers_mut().remove(CONTENT_LENGTH);
        response.map(|body| {
            let chunks = body.into_data_stream().map_ok(move |chunk| self.shorten_chunk(chunk, is_error));
            Body::from_stream(chunks)
        })
    }

    fn shorten_chunk(&self, chunk: Bytes, is_error: bool) -> Bytes {
        let Ok(mut document) = serde_json::from_slice::<Value>(&chunk) else {
            return chunk;
        };

        let mut shorten = |bucket: &str, key: &str| self.paths_in(bucket).find_map(|path| path.shorten(key));
        replace_in_document(&mut document, "", &self.bucket, &mut shorten);
        self.shorten_messages(&mut document, is_error);
        format!("{document}\n").into()
    }

    fn shorten_messages(&self, value: &mut Value, is_message: bool) {
        match value {
            Value::String(text) if is_message => *text = self.who.shown_message(text, str::to_owned),
            Value::Array(items) => items.iter_mut().for_each(|item| self.shorten_messages(item, is_message)),
            Value::Object(fields) => {
                for (name, field) in
                    fields.iter_mut().filter(|(name, _)| !OPAQUE_FIELDS.contains(&name.as_str()))
                {
                    self.shorten_messages(field, is_message || MESSAGE_FIELDS.contains(&name.as_str()));
                }
            }
            _ => {}
        }
    }
}

/// Expands the key in a path of the form `…/{bucket}/{*key}`. Returns the bucket that the URI names, if any.
async fn expand_uri(
    route: &Endpoint,
    parts: &mut Parts,
    expand: &mut (impl FnMut(&str, &str) -> Option<String> + Send),
) -> Result<String, ApiError> {
    let query = parts.uri.query().unwrap_or_default();
    let Some((start, end)) = route.path().split_once("{bucket}").filter(|(start, _)| !start.contains('{'))
    else {
        return Ok(query_value(query, "bucket").unwrap_or_default());
    };

    let rest = parts.uri.path().strip_prefix(start).unwrap_or_default();
    let (encoded_bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
    let bucket = percent_decode_str(encoded_bucket).decode_utf8_lossy().into_owned();
    let key = percent_decode_str(key).decode_utf8().ok().filter(|_| end == "/{*key}");
    let Some(real) = key.and_then(|key| expand(&bucket, &key)) else {
        return Ok(bucket);
    };

    let path = format!("{start}{encoded_bucket}/{}", utf8_percent_encode(&real, IN_URL));
    parts.uri = uri(&path, query)?;
    match_again(route, parts).await;
    Ok(bucket)
}

/// Replaces the path parameters, which only a router can store in a request.
async fn match_again(route: &Endpoint, parts: &mut Parts) {
    async fn extensions_of(request: Request) -> Extension<http::Extensions> {
        Extension(request.into_parts().0.extensions)
    }

    let mut request = Request::new(Body::empty());
    *request.uri_mut() = parts.uri.clone();
    let mut router: axum::Router = axum::Router::new().route(route.path(), axum::routing::get(extensions_of));

    let Ok(mut response) = tower_service::Service::call(&mut router, request).await;
    parts.extensions.extend(response.extensions_mut().remove::<http::Extensions>().unwrap_or_default());
}

fn expand_query(
    route: &Endpoint,
    parts: &mut Parts,
    bucket: &str,
    expand: Replace<'_>,
) -> Result<(), ApiError> {
    let Some(query) = parts.uri.query().filter(|_| TAGS.contains(&route.tag())) else {
        return Ok(());
    };

    let mut pairs = Vec::new();
    for pair in query.split('&') {
        let (encoded_name, _) = pair.split_once('=').unwrap_or((pair, ""));
        let name = percent_decode_str(encoded_name).decode_utf8_lossy();
        let value = query_value(pair, &name).unwrap_or_default();

        pairs.push(match replace_in_field(&name, &value, bucket, expand) {
            Some(real) => format!("{encoded_name}={}", utf8_percent_encode(&real, IN_URL)),
            None => pair.to_owned(),
        });
    }

    parts.uri = uri(parts.uri.path(), &pairs.join("&"))?;
    Ok(())
}

fn uri(path: &str, query: &str) -> Result<http::Uri, ApiError> {
    let separator = if query.is_empty() { "" } else { "?" };
    format!("{path}{separator}{query}").parse().map_err(|_| ApiError::invalid("the URL is too long"))
}

/// Returns whether anything has changed. `name` is that of the field that holds the value.
fn replace_in_document(value: &mut Value, name: &str, bucket: &str, replace: Replace<'_>) -> bool {
    let mut is_changed = false;

    match value {
        Value::String(text) => {
            if let Some(new) = replace_in_field(name, text, bucket, replace) {
                *text = new;
                is_changed = true;
            }
        }
        Value::Array(items) => {
            for item in items {
                is_changed |= replace_in_document(item, name, bucket, replace);
            }
        }
        Value::Object(fields) if !OPAQUE_FIELDS.contains(&name) => {
            let buckets =
                Vec::from_iter(fields.keys().map(|name| bucket_of(fields, name, bucket).to_owned()));
            for ((name, field), bucket) in fields.iter_mut().zip(buckets) {
                is_changed |= replace_in_document(field, name, &bucket, replace);
            }
        }
        _ => {}
    }

    is_changed
}

/// The bucket to which the keys in a field belong.
fn bucket_of<'a>(fields: &'a Map<String, Value>, name: &str, outer: &'a str) -> &'a str {
    let own = match name {
        "source_key" => "source_bucket",
        "to" => "to_bucket",
        _ => "bucket",
    };

    [own, "bucket"].into_iter().find_map(|field| fields.get(field)?.as_str()).unwrap_or(outer)
}

fn replace_in_field(name: &str, text: &str, bucket: &str, replace: Replace<'_>) -> Option<String> {
    if PATH_FIELDS.contains(&name) {
        let (bucket, key) = text.trim_start_matches('/').split_once('/')?;
        return Some(format!("{bucket}/{}", replace(bucket, key)?));
    }

    // A cursor is a key, or encodes one.
    if CURSOR_FIELDS.contains(&name)
        && let Ok(Some(mut position)) = paging::parse_cursor::<Value>(Some(text))
    {
        return replace_in_document(&mut position, "key", bucket, replace).then(|| paging::cursor(&position));
    }

    if KEY_FIELDS.contains(&name) || CURSOR_FIELDS.contains(&name) { replace(bucket, text) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_keys_of_the_shared_bucket_change() {
        let path = ShortPath::new("home", "ben/Divorce/Photos/", "3f9a2c").unwrap();
        let document = |key: &str| {
            let unchanged = "ben/Divorce/Photos/a";
            json!({
                "items": [{ "key": key, "metadata": { "key": unchanged } }, { "bucket": "work", "key": unchanged }],
                "copy": { "source_bucket": "home", "source_key": key, "bucket": "work", "key": unchanged },
                "path": format!("home/{key}"),
                "text": unchanged,
                "next": paging::cursor(&key),
            })
        };

        let mut shown = document("ben/Divorce/Photos/a");
        let mut shorten = |bucket: &str, key: &str| path.shorten(key).filter(|_| bucket == "home");
        assert!(replace_in_document(&mut shown, "", "home", &mut shorten));
        assert_eq!(shown, document("ben/Photos-3f9a2c/a"));
    }
}
