//! The requests of the script on a link's page: listings, thumbnails, dates and uploads.
//!
//! Paths in responses are relative to the link, because the names of its parent folders are private.

use crate::page::{self, encode};
use crate::target::{MAX_KEY_BYTES, is_folder, may_share};
use crate::visit::Visit;
use http::{HeaderValue, Method, header};
use serde_json::json;
use stead_accounts::Result;
use stead_module::api::{ApiError, Body, IntoResponse, Json, Response, StatusCode};
use stead_module::auth::access::files::parent;
use stead_module::file_time;
use stead_view::ObjectRecord;

const PAGE_ENTRIES: usize = 1000;
const MAX_NAME_BYTES: usize = 255;
const MTIME_HEADER: &str = "x-stead-meta-mtime";
/// The headers of the API's response that the script reads.
const RESULT_HEADERS: [&str; 3] = ["content-type", "x-stead-thumbnail", "x-stead-missing-package"];

/// A failure that the script shows. The API's own message would name the owner's paths.
fn refusal(status: StatusCode, detail: &str) -> Response {
    (status, Json(json!({ "detail": detail }))).into_response()
}

/// Every protocol must be able to show the file, and none may find it outside the folder.
fn is_valid_path(below: &str) -> bool {
    below.split('/').all(|name| {
        !["", ".", ".."].contains(&name)
            && name.len() <= MAX_NAME_BYTES
            && !name.contains(|character: char| character.is_control() || character == '\\')
    })
}

impl Visit<'_> {
    /// Whether the link accepts uploads, and its owner may still write there.
    pub fn accepts_uploads(&self) -> bool {
        self.link.uploads && may_share(&self.owner, &self.link.bucket, &self.link.key, true)
    }

    /// Responds if the request is one of the script's reads.
    pub async fn for_script(&self, below: &str) -> Result<Option<Response>> {
        let (bucket, key) = (&self.link.bucket, format!("{}{below}", self.link.key));
        let has = |name| self.parameter(name).is_some();
        let uri = match is_folder(&key) {
            true if has("list") => return self.listing(&key).await.map(Some),
            true if has("dates") => {
                let after = self.parameter("after").map(|name| format!("&after={}", encode(&name)));
                format!("/api/v1/dates-taken/{bucket}?prefix={}{}", encode(&key), after.unwrap_or_default())
            }
            false if has("thumbnail") => {
                let options = format!("quick={}&large={}", has("quick"), has("large"));
                format!("/api/v1/thumbnails/{bucket}/{}?{options}", encode(&key))
            }
            _ => return Ok(None),
        };
        let (result, body) =
            self.call_api(Method::GET, uri, Default::default(), Body::empty()).await?.into_parts();
        if !result.status.is_success() {
            return Err(ApiError::invalid("the request failed").status(result.status));
        }
        let mut response = Response::new(body);
        for name in RESULT_HEADERS {
            if let Some(value) = result.headers.get(name) {
                response.headers_mut().insert(name, value.clone());
            }
        }
        Ok(Some(response))
    }

    /// A page of a folder, in the form of the API's listing. `name` selects the entries that start with it.
    async fn listing(&self, folder: &str) -> Result<Response> {
        let prefix = format!("{folder}{}", self.parameter("name").unwrap_or_default());
        let after = self.parameter("cursor").map(|key| format!("{}{key}", self.link.key));
        let page = self.list(prefix, after, PAGE_ENTRIES).await?;
        let relative = |key: &String| key.strip_prefix(&self.link.key).unwrap_or_default().to_owned();
        let item = |(key, record): &(String, ObjectRecord)| {
            let at = file_time::modified(record);
            json!({ "key": relative(key), "size": record.size, "etag": record.etag, "at": at })
        };
        // The folder's own marker is no entry.
        let files = page.objects.iter().filter(|(key, _)| key != folder);
        let listing = json!({
            "items": Vec::from_iter(files.map(item)),
            "prefixes": Vec::from_iter(page.prefixes.iter().map(relative)),
            "next": page.next.as_ref().map(relative),
        });
        Ok(Json(listing).into_response())
    }

    /// Whether a new key needs a file to be a folder, or has a folder's name. File protocols then show only the folder.
    async fn has_name_conflict(&self, key: &str) -> Result<bool> {
        let slashes = key.match_indices('/').filter(|(at, _)| *at >= self.link.key.len());
        for parent in slashes.map(|(at, _)| &key[..at]) {
            let first = self.list(parent.to_owned(), None, 1).await?;
            if first.objects.iter().any(|(other, _)| other == parent) {
                return Ok(true);
            }
        }
        let inside = self.list(format!("{key}/"), None, 1).await?;
        Ok(!inside.objects.is_empty() || !inside.prefixes.is_empty())
    }

    /// Adds a file as the link's owner. It never replaces one.
    pub async fn upload(&self, below: &str, body: Body) -> Result<Response> {
        if !self.accepts_uploads() {
            return Ok(refusal(StatusCode::FORBIDDEN, "this link does not accept uploads"));
        }
        let key = format!("{}{below}", self.link.key);
        if !is_valid_path(below) {
            let detail = "a name must have 1 to 255 bytes, and no backslash or control character";
            return Ok(refusal(StatusCode::BAD_REQUEST, detail));
        }
        if key.len() > MAX_KEY_BYTES {
            return Ok(refusal(StatusCode::BAD_REQUEST, "the path is too long"));
        }
        self.require_folder(&self.link.key).await?;
        // A visitor must not add files to a closed folder, or learn which names it has.
        self.list(parent(&key).to_owned(), None, 0).await?;
        if self.has_name_conflict(&key).await? {
            let detail = "a file and a folder cannot have the same name";
            return Ok(refusal(StatusCode::CONFLICT, detail));
        }
        // The visitor chooses no other header, so cannot make a website bucket serve the file as a page.
        let mut headers = http::HeaderMap::new();
        for name in [header::CONTENT_LENGTH.as_str(), MTIME_HEADER] {
            if let Some(value) = self.request.headers.get(name) {
                headers.insert(name, value.clone());
            }
        }
        let kind = page::media_type(below).unwrap_or("application/octet-stream");
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        headers.insert(header::IF_NONE_MATCH, HeaderValue::from_static("*"));
        let uri = format!("/api/v1/objects/{}/{}", self.link.bucket, encode(&key));
        let body = self.while_open(body);
        let status = self.call_api(Method::PUT, uri, headers, body).await?.status();
        Ok(match status.as_u16() {
            200..300 => (StatusCode::CREATED, Json(json!({}))).into_response(),
            412 => refusal(status, "a file with this name exists"),
            403 | 507 => refusal(status, "the folder is full, or no longer accepts files"),
            400..500 => refusal(status, "the file is too large, or did not arrive completely"),
            _ => refusal(status, "the server is temporarily unavailable"),
        })
    }
}
