//! Converts between object attributes and headers, for all operations.

use crate::errors::{self, X_AMZ_VERSION_ID, insert};
use crate::{dates, rfc2047, tags};
use http::header::{HeaderName, HeaderValue};
use http::{HeaderMap, header};
use s3s::{S3Error, S3Result, s3_error};
use stead_event::TextMap;
use stead_event::body::Checksum;
use stead_event::{Cid, Position};
use stead_view::ObjectRecord;

/// The object's CID.
pub const X_STEAD_CID: HeaderName = HeaderName::from_static("x-stead-cid");
/// The log position of the event that a response describes.
pub const X_STEAD_POSITION: HeaderName = HeaderName::from_static("x-stead-position");
/// The number of an object's tags.
pub const TAGGING_COUNT: HeaderName = HeaderName::from_static("x-amz-tagging-count");

const REDIRECT: &str = "x-amz-website-redirect-location";
/// The longest place that an object redirects to, in bytes.
const REDIRECT_MAX: usize = 2048;
const META: &str = "x-amz-meta-";
/// An object's storage class, unless it is [`STANDARD`].
pub const CLASS: &str = "x-amz-storage-class";
/// The default storage class.
pub const STANDARD: &str = "STANDARD";
/// Storage classes with immediate access. Stead stores them like `STANDARD`, which meets their guarantees, and keeps
/// the name.
const IMMEDIATE_CLASSES: [&str; 5] =
    ["GLACIER_IR", "INTELLIGENT_TIERING", "ONEZONE_IA", "REDUCED_REDUNDANCY", "STANDARD_IA"];
/// The content headers that are stored with an object.
const CONTENT: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    REDIRECT,
];

/// S3's default content type.
const DEFAULT_TYPE: &str = "binary/octet-stream";

/// The attributes of a new object, from the headers of a PUT, a copy or a new upload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectAttributes {
    /// Content headers by lower-case name.
    pub headers: TextMap,
    /// User metadata by lower-case name.
    pub metadata: TextMap,
    /// Tags.
    pub tags: TextMap,
}

/// Parses a new object's attributes, and rejects those that cannot be stored.
pub fn described(headers: &HeaderMap) -> S3Result<ObjectAttributes> {
    refuse_unsupported(headers)?;
    let mut described = ObjectAttributes::default();
    for name in CONTENT {
        if let Some(value) = content(headers, name)? {
            if name == REDIRECT {
                check_redirect(&value)?;
            }
            described.headers.insert(name.to_owned(), value);
        }
    }
    if let Some(class) = requested_class(headers)? {
        described.headers.insert(CLASS.to_owned(), class.to_owned());
    }
    for name in headers.keys() {
        let Some(short) = name.as_str().strip_prefix(META).filter(|short| !short.is_empty()) else {
            continue;
        };
        described.metadata.insert(short.to_owned(), metadata(headers, name)?);
    }
    if let Some(value) = headers.get("x-amz-tagging") {
        described.tags = tags::from_header(text(value)?)?;
    }
    Ok(described)
}

fn content(headers: &HeaderMap, name: &str) -> S3Result<Option<String>> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(s3_error!(InvalidArgument, "The header {name} appears more than once."));
    }
    let value = text(value)?.trim();
    let value = if name == "content-encoding" { without_chunked(value) } else { value.to_owned() };
    Ok(Some(value).filter(|value| !value.is_empty()))
}

/// An object redirects to another key of its bucket, or to a URL.
fn check_redirect(place: &str) -> S3Result<()> {
    let leads = ["/", "http://", "https://"].iter().any(|start| place.starts_with(start));
    if leads && place.len() <= REDIRECT_MAX {
        return Ok(());
    }
    Err(errors::custom(
        "InvalidRedirectLocation",
        http::StatusCode::BAD_REQUEST,
        "The website redirect location must begin with 'http://', 'https://' or '/', and have at most 2 KB."
            .into(),
    ))
}

/// Removes `aws-chunked`, which describes the transfer and not the content. Other values are stored verbatim.
fn without_chunked(value: &str) -> String {
    let is_chunked = |coding: &str| coding.trim().eq_ignore_ascii_case("aws-chunked");
    if !value.split(',').any(is_chunked) {
        return value.to_owned();
    }
    let kept: Vec<_> =
        value.split(',').map(str::trim).filter(|coding| !is_chunked(coding) && !coding.is_empty()).collect();
    kept.join(",")
}

fn metadata(headers: &HeaderMap, name: &HeaderName) -> S3Result<String> {
    let mut values = Vec::new();
    for value in headers.get_all(name) {
        values.push(rfc2047::decode(text(value)?.trim()).into_owned());
    }
    Ok(values.join(","))
}

fn text(value: &HeaderValue) -> S3Result<&str> {
    std::str::from_utf8(value.as_bytes())
        .map_err(|_| s3_error!(InvalidArgument, "A header's value must be valid UTF-8."))
}

/// Rejects headers for unsupported features, so that clients do not rely on them.
fn refuse_unsupported(headers: &HeaderMap) -> S3Result<()> {
    let has = |name: &str| headers.contains_key(name);
    if has("x-amz-write-offset-bytes") {
        return Err(s3_error!(NotImplemented, "Appending to an object is not implemented."));
    }
    Ok(())
}

/// The requested storage class, unless it is the default. Archive classes are rejected.
fn requested_class(headers: &HeaderMap) -> S3Result<Option<&'static str>> {
    let Some(value) = headers.get(CLASS).map(HeaderValue::as_bytes) else {
        return Ok(None);
    };
    if value == STANDARD.as_bytes() {
        return Ok(None);
    }
    let known = IMMEDIATE_CLASSES.into_iter().find(|class| class.as_bytes() == value);
    known.map(Some).ok_or_else(|| s3_error!(InvalidStorageClass))
}

/// The storage class of an object with these headers.
pub fn class(kept: &TextMap) -> &str {
    kept.get(CLASS).map_or(STANDARD, String::as_str)
}

/// The headers of a copy that keeps its source's metadata. Per-object headers still come from the request. Returns
/// `None` if the result equals the source's.
pub fn of_copy(source: &TextMap, asked: &ObjectAttributes) -> Option<TextMap> {
    let own = [REDIRECT, CLASS];
    if own.iter().all(|name| source.get(*name) == asked.headers.get(*name)) {
        return None;
    }
    let mut kept = source.clone();
    for name in own {
        kept.remove(name);
        kept.extend(asked.headers.get_key_value(name).map(|(n, v)| (n.clone(), v.clone())));
    }
    Some(kept)
}

/// Whether a request changes an attribute that makes a copy onto itself valid without new metadata.
pub fn changes_itself(headers: &HeaderMap) -> bool {
    headers.contains_key(REDIRECT) || headers.contains_key(CLASS)
}

/// Adds the CID and the log position to a response.
pub fn stead(headers: &mut HeaderMap, cid: Option<&Cid>, position: Option<Position>) {
    if let Some(cid) = cid {
        insert(headers, X_STEAD_CID, &cid.to_string());
    }
    if let Some(position) = position.filter(|position| *position > 0) {
        headers.insert(X_STEAD_POSITION, HeaderValue::from(position));
    }
}

/// Adds the quoted ETag to a response.
pub fn etag(headers: &mut HeaderMap, etag: &str) {
    insert(headers, header::ETAG, &format!("\"{etag}\""));
}

/// Adds the version id to a response.
pub fn version(headers: &mut HeaderMap, version: Option<&str>) {
    if let Some(version) = version {
        insert(headers, X_AMZ_VERSION_ID, version);
    }
}

/// Adds a checksum and its type to a response.
pub fn checksum(headers: &mut HeaderMap, checksum: &Checksum) {
    let name = format!("x-amz-checksum-{}", checksum.algorithm.to_ascii_lowercase());
    let Ok(name) = HeaderName::try_from(name) else {
        return;
    };
    insert(headers, name, &checksum.value);
    headers.insert("x-amz-checksum-type", HeaderValue::from_static(checksum_type(checksum)));
}

/// `COMPOSITE` or `FULL_OBJECT`.
pub fn checksum_type(checksum: &Checksum) -> &'static str {
    if checksum.composite { "COMPOSITE" } else { "FULL_OBJECT" }
}

/// Adds the headers that identify a version, which a 304 also has.
pub fn identity(headers: &mut HeaderMap, record: &ObjectRecord) {
    etag(headers, &record.etag);
    insert(headers, header::LAST_MODIFIED, &dates::http(record.at));
    version(headers, record.version.as_deref());
    stead(headers, record.cid.as_ref(), Some(record.seq));
}

/// The response headers of an object, for a GET or HEAD with the headers `request`.
pub fn object(record: &ObjectRecord, request: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(16);
    identity(&mut headers, record);
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(DEFAULT_TYPE));
    for (name, value) in &record.headers {
        stored(&mut headers, name, value);
    }
    for (name, value) in &record.metadata {
        stored(&mut headers, &format!("{META}{name}"), &rfc2047::encode(value));
    }
    crate::lock::answer(&mut headers, record);
    let holder = record.encryption.as_ref().map(|encryption| encryption.holder);
    crate::sse::answer(&mut headers, holder, request);
    if !record.tags.is_empty() {
        headers.insert(TAGGING_COUNT, HeaderValue::from(record.tags.len()));
    }
    headers
}

fn stored(headers: &mut HeaderMap, name: &str, value: &str) {
    if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes())) {
        headers.insert(name, value);
    }
}

/// The response headers that the query of a signed GET may override.
const OVERRIDES: [(&str, HeaderName); 6] = [
    ("response-cache-control", header::CACHE_CONTROL),
    ("response-content-disposition", header::CONTENT_DISPOSITION),
    ("response-content-encoding", header::CONTENT_ENCODING),
    ("response-content-language", header::CONTENT_LANGUAGE),
    ("response-content-type", header::CONTENT_TYPE),
    ("response-expires", header::EXPIRES),
];

/// Rejects `response-*` parameters in anonymous requests.
pub fn reject_overrides(query: Option<&str>) -> S3Result<()> {
    let mut pairs = crate::target::query_pairs(query.unwrap_or_default());
    if pairs.any(|(name, _)| OVERRIDES.iter().any(|(known, _)| *known == name)) {
        return Err(s3_error!(
            InvalidRequest,
            "Request specific response headers cannot be used for anonymous GET requests."
        ));
    }
    Ok(())
}

/// Applies the `response-*` values of a query.
pub fn apply_overrides(headers: &mut HeaderMap, query: Option<&str>) -> S3Result<()> {
    let Some(query) = query.filter(|query| query.contains("response-")) else {
        return Ok(());
    };
    for (name, value) in crate::target::query_pairs(query) {
        let Some((_, header)) = OVERRIDES.iter().find(|(known, _)| *known == name) else {
            continue;
        };
        let value = HeaderValue::from_bytes(value.as_bytes())
            .map_err(|_| s3_error!(InvalidArgument, "{name} is not a header value."))?;
        headers.insert(header.clone(), value);
    }
    Ok(())
}

/// The 304 response, with the headers that identify the version.
pub fn not_modified(record: &ObjectRecord) -> S3Error {
    let mut headers = HeaderMap::new();
    identity(&mut headers, record);
    for name in ["cache-control", "expires"] {
        if let Some(value) = record.headers.get(name) {
            stored(&mut headers, name, value);
        }
    }
    let mut error = s3_error!(NotModified);
    error.set_headers(headers);
    error
}

/// The error of a conditional request that failed.
pub fn precondition_failed() -> S3Error {
    s3_error!(PreconditionFailed, "{}", errors::message("PreconditionFailed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(n, v)| (n.parse().unwrap(), HeaderValue::from_bytes(v.as_bytes()).unwrap()))
            .collect()
    }

    fn code(pairs: &[(&'static str, &str)]) -> String {
        described(&from(pairs)).unwrap_err().code().as_str().to_owned()
    }

    #[test]
    fn codings_stay_as_they_were_sent() {
        assert_eq!(without_chunked("deflate, gzip"), "deflate, gzip");
        assert_eq!(without_chunked("deflate, AWS-chunked, gzip"), "deflate,gzip");
        assert_eq!(without_chunked("aws-chunked"), "");
    }

    #[test]
    fn headers_metadata_and_tags_are_kept() {
        let found = described(&from(&[
            ("content-type", "text/plain"),
            ("content-encoding", "gzip, aws-chunked"),
            ("x-amz-meta-colour", "=?UTF-8?B?w6k=?="),
            ("x-amz-meta-raw", "é"),
            ("x-amz-tagging", "a=b&c"),
            ("user-agent", "not kept"),
        ]))
        .unwrap();
        let map = |pairs: &[(&str, &str)]| -> TextMap {
            pairs.iter().map(|(n, v)| (n.to_string(), v.to_string())).collect()
        };
        assert_eq!(found.headers, map(&[("content-type", "text/plain"), ("content-encoding", "gzip")]));
        assert_eq!(found.metadata, map(&[("colour", "é"), ("raw", "é")]));
        assert_eq!(found.tags, map(&[("a", "b"), ("c", "")]));
        assert!(described(&from(&[("content-encoding", "aws-chunked")])).unwrap().headers.is_empty());
    }

    #[test]
    fn what_could_not_be_kept_is_refused() {
        assert_eq!(code(&[("x-amz-storage-class", "GLACIER")]), "InvalidStorageClass");
        for place in ["elsewhere", "ftp://a", &format!("/{}", "x".repeat(2048))] {
            assert_eq!(code(&[(REDIRECT, place)]), "InvalidRedirectLocation", "{place}");
        }
        assert!(described(&from(&[("x-amz-acl", "private"), ("x-amz-storage-class", "STANDARD")])).is_ok());
    }

    #[test]
    fn classes_that_are_read_at_once_are_kept_by_name() {
        let with = |class| described(&from(&[(CLASS, class)])).unwrap();
        assert_eq!(class(&with("STANDARD").headers), STANDARD);
        assert_eq!(class(&with("STANDARD_IA").headers), "STANDARD_IA");
        assert_eq!(code(&[(CLASS, "DEEP_ARCHIVE")]), "InvalidStorageClass");
    }

    #[test]
    fn what_is_one_objects_own_is_not_copied() {
        let source = described(&from(&[("content-type", "a/b"), (REDIRECT, "/x")])).unwrap();
        let plain = ObjectAttributes::default();
        let copied = of_copy(&source.headers, &plain).unwrap();
        assert!(copied.contains_key("content-type") && !copied.contains_key(REDIRECT));
        assert_eq!(of_copy(&copied, &plain), None);
        let named = described(&from(&[(REDIRECT, "/y")])).unwrap();
        assert_eq!(of_copy(&source.headers, &named).unwrap()[REDIRECT], "/y");
    }

    #[test]
    fn a_query_overrides_headers() {
        let mut headers = from(&[("content-type", "a/b")]);
        apply_overrides(&mut headers, Some("response-content-type=text%2Fplain&x=y")).unwrap();
        assert_eq!(headers[header::CONTENT_TYPE], "text/plain");
        assert!(apply_overrides(&mut headers, Some("response-expires=a%0Ab")).is_err());
    }
}
