//! Rewrites harmless client habits into the canonical form of a request.
//!
//! Runs after authentication, because the signature covers the request as sent, and before authorization, so that
//! policies and operations see the same request.

use crate::service::S3Gateway;
use crate::target::{query_pairs, query_value};
use crate::{errors, framing};
use http::{HeaderMap, HeaderName, Method, Uri};
use s3s::dto::CopySource;
use s3s::{Body, S3Request, S3Result, s3_error};

const COPY_SOURCE: &str = "x-amz-copy-source";

/// Whether an empty value of this header means "absent". It does not if that would drop a check or change the operation.
fn is_optional_header(method: &Method, name: &str) -> bool {
    match name {
        COPY_SOURCE | "x-amz-content-sha256" | "x-amz-decoded-content-length" => false,
        "cache-control"
        | "content-disposition"
        | "content-encoding"
        | "content-language"
        | "content-type"
        | "expires"
        | "range" => true,
        _ if name.starts_with("if-") || name.starts_with("x-amz-if-") => method.is_safe(),
        _ => name.starts_with("x-amz-") && !name.starts_with("x-amz-meta-"),
    }
}

fn is_empty_option(method: &Method, name: &str, value: &str) -> bool {
    value.is_empty()
        && method.is_safe()
        && (name.starts_with("max-")
            || name.starts_with("response-")
            || name.ends_with("-marker")
            || matches!(name, "encoding-type" | "fetch-owner" | "list-type" | "partNumber"))
}

fn has_empty_option(method: &Method, uri: &Uri) -> bool {
    query_pairs(uri.query().unwrap_or_default()).any(|(name, value)| is_empty_option(method, &name, &value))
}

fn empty_headers(method: &Method, headers: &HeaderMap) -> Vec<HeaderName> {
    headers
        .iter()
        .filter(|(name, value)| value.is_empty() && is_optional_header(method, name.as_str()))
        .filter(|(name, _)| headers.get_all(*name).iter().all(|value| value.is_empty()))
        .map(|(name, _)| name.clone())
        .collect()
}

/// Removes optional headers that have no value.
pub fn drop_empty_headers(method: &Method, headers: &mut HeaderMap) {
    for name in empty_headers(method, headers) {
        headers.remove(name);
    }
}

/// The copy source, if it contains a `+`.
fn ambiguous_source(headers: &HeaderMap) -> Option<&str> {
    headers.get(COPY_SOURCE)?.to_str().ok().filter(|source| source.contains('+'))
}

/// Whether the request is a `CompleteMultipartUpload`.
pub fn is_completion(method: &Method, uri: &Uri) -> bool {
    method == Method::POST && query_value(uri.query(), "uploadId").is_some()
}

/// Whether `s3s` might misread the request as it was sent.
pub fn is_needed(method: &Method, uri: &Uri, headers: &HeaderMap) -> bool {
    framing::has_unknown_length(headers)
        || is_completion(method, uri)
        || ambiguous_source(headers).is_some()
        || has_empty_option(method, uri)
        || !empty_headers(method, headers).is_empty()
}

/// Normalizes the headers and the query.
pub fn head(gateway: &S3Gateway, request: &mut S3Request<Body>) -> S3Result<()> {
    let S3Request { method, uri, headers, .. } = request;
    drop_empty_headers(method, headers);
    if has_empty_option(method, uri) {
        *uri = without_parameters(uri, |name, value| is_empty_option(method, name, value))?;
    }
    if let Some(source) = ambiguous_source(headers) {
        // s5cmd encodes a space as `+`; other clients leave a literal `+` unencoded.
        let [space, plus] = ["%20", "%2B"].map(|code| source.replace('+', code));
        let is_literal = !exists(gateway, &space)? && exists(gateway, &plus)?;
        let source = if is_literal { plus } else { space };
        errors::insert(headers, HeaderName::from_static(COPY_SOURCE), &source);
    }
    Ok(())
}

/// Ignores permissions: a denied source must fail the copy, not select another object.
fn exists(gateway: &S3Gateway, source: &str) -> S3Result<bool> {
    let Ok(CopySource::Bucket { bucket, key, version_id }) = CopySource::parse(source) else {
        return Ok(false);
    };
    let names = gateway.names()?;
    let found = match version_id {
        Some(version) => names.version(&bucket, &key, &version),
        None => names.object(&bucket, &key),
    };
    let found = found.map_err(|error| errors::from_object(error.into()))?;
    Ok(found.is_some_and(|record| !record.marker))
}

/// Removes the query parameters whose decoded name and value match. The others keep their encoding.
pub fn without_parameters(uri: &Uri, matches: impl Fn(&str, &str) -> bool) -> S3Result<Uri> {
    let pairs = uri.query().unwrap_or_default().split('&');
    let kept: Vec<_> =
        pairs.filter(|pair| query_pairs(pair).any(|(name, value)| !matches(&name, &value))).collect();
    let separator = if kept.is_empty() { "" } else { "?" };
    format!("{}{separator}{}", uri.path(), kept.join("&")).parse().map_err(|_| s3_error!(InvalidURI))
}

/// Renames the root element that early versions of the AWS SDK for JavaScript v3 send in a completion.
pub fn completion(document: Vec<u8>) -> Vec<u8> {
    match String::from_utf8(document) {
        Ok(text) => text
            .replacen("<CompletedMultipartUpload", "<CompleteMultipartUpload", 1)
            .replacen("</CompletedMultipartUpload", "</CompleteMultipartUpload", 1)
            .into_bytes(),
        Err(error) => error.into_bytes(),
    }
}
