//! Response headers that keep stored content from running in the console's origin.
//!
//! Pages load resources only from this origin and cannot be framed. An object that a browser opens directly
//! is a sandboxed download, whatever type its uploader gave it. Raster images, audio and video keep their
//! type for previews. With `?view=pdf` it is shown inline, with the PDF type forced, so only the browser's
//! PDF viewer gets the bytes.

use http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, HeaderValue,
    REFERRER_POLICY, SET_COOKIE, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use http::{HeaderMap, Uri};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The policy of the console's own pages.
pub const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
     img-src 'self' blob:; media-src 'self'; connect-src 'self'; manifest-src 'self'; \
     frame-ancestors 'none'; base-uri 'none'; form-action 'self'";
/// The policy of everything that comes from the API: a document made of it can do nothing.
pub const DATA_POLICY: &str =
    "default-src 'none'; sandbox; frame-ancestors 'none'; base-uri 'none'; form-action 'none'";

/// Media types that cannot carry scripts. SVG can.
const MEDIA: &[&str] = &[
    "audio/aac",
    "audio/flac",
    "audio/mp4",
    "audio/mpeg",
    "audio/ogg",
    "audio/wav",
    "audio/webm",
    "audio/x-m4a",
    "audio/x-wav",
    "video/mp4",
    "video/ogg",
    "video/quicktime",
    "video/webm",
    "image/png",
    "image/jpeg",
    "image/gif",
    "image/webp",
    "image/avif",
    "image/bmp",
];
/// What the API answers by itself; with `nosniff` and the policy above none of it is active.
const PLAIN: &[&str] = &[
    "application/json",
    "application/problem+json",
    "application/x-ndjson",
    "application/zip",
    "application/vnd.ipld.car",
    "application/vnd.ipld.raw",
    "text/event-stream",
    "text/plain",
];

const OPENER: HeaderName = HeaderName::from_static("cross-origin-opener-policy");
const RESOURCE: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
const PERMISSIONS: HeaderName = HeaderName::from_static("permissions-policy");

fn set(headers: &mut HeaderMap, name: HeaderName, value: &'static str) {
    headers.insert(name, HeaderValue::from_static(value));
}

/// On everything.
pub(crate) fn always(headers: &mut HeaderMap) {
    set(headers, X_CONTENT_TYPE_OPTIONS, "nosniff");
    set(headers, REFERRER_POLICY, "no-referrer");
    set(headers, X_FRAME_OPTIONS, "DENY");
    set(headers, OPENER, "same-origin");
    set(headers, RESOURCE, "same-origin");
    set(headers, PERMISSIONS, "camera=(), geolocation=(), microphone=(), payment=(), usb=()");
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(HeaderValue::from_static(PAGE_POLICY));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

/// On what the API answered.
pub(crate) fn data(headers: &mut HeaderMap, uri: &Uri) {
    set(headers, CONTENT_SECURITY_POLICY, DATA_POLICY);
    // A browser must revalidate a thumbnail, so each use is authorized.
    let caching = match uri.path().starts_with("/api/v1/thumbnails/") {
        true => "private, no-cache",
        false => "no-store",
    };
    set(headers, CACHE_CONTROL, caching);
    // An object's headers are whoever's who stored it.
    headers.remove(SET_COOKIE);
    for name in ["clear-site-data", "refresh", "link", "service-worker-allowed", "location"] {
        headers.remove(name);
    }
    let kind = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        // Of a list of types, browsers use the last.
        .filter(|value| !value.contains(','))
        .map(|value| value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase())
        .unwrap_or_default();
    let content = is_content(uri.path());
    if content && uri.query().is_some_and(asks_for_pdf) && kind != "application/problem+json" {
        set(headers, CONTENT_TYPE, "application/pdf");
        headers.insert(CONTENT_DISPOSITION, disposition("inline", uri.path()));
        return;
    }
    if MEDIA.contains(&kind.as_str()) || (!content && PLAIN.contains(&kind.as_str())) {
        // As it is.
    } else if kind == "text/plain" {
        set(headers, CONTENT_TYPE, "text/plain; charset=utf-8");
    } else {
        set(headers, CONTENT_TYPE, "application/octet-stream");
    }
    if content {
        headers.insert(CONTENT_DISPOSITION, disposition("attachment", uri.path()));
    }
}

fn asks_for_pdf(query: &str) -> bool {
    query.split('&').any(|pair| pair == "view=pdf")
}

/// Whether the answer's bytes may be an object's: only then are they anybody's.
fn is_content(path: &str) -> bool {
    path.strip_prefix("/api/v1/objects/").is_some_and(|rest| rest.contains('/'))
}

/// A `Content-Disposition` that names the file after the last segment of its key.
fn disposition(kind: &str, path: &str) -> HeaderValue {
    let key = percent_decode_str(path).decode_utf8_lossy();
    let name = key.rsplit('/').find(|part| !part.is_empty()).unwrap_or("object");
    let text = format!("{kind}; filename*=UTF-8''{}", utf8_percent_encode(name, NON_ALPHANUMERIC));
    HeaderValue::from_str(&text).unwrap_or(HeaderValue::from_static("attachment"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn through(path: &str, kind: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_str(kind).unwrap());
        headers.insert(CONTENT_DISPOSITION, HeaderValue::from_static("inline"));
        headers.insert(SET_COOKIE, HeaderValue::from_static("a=b"));
        data(&mut headers, &path.parse().unwrap());
        always(&mut headers);
        headers
    }

    #[test]
    fn stored_content_is_never_active() {
        for kind in [
            "text/html",
            "image/svg+xml",
            "text/xml",
            "application/javascript",
            "text/html;image/png",
            "image/png;a=b, text/html",
            "x",
        ] {
            let headers = through("/api/v1/objects/b/a%2Fevil.html", kind);
            assert_eq!(headers[CONTENT_TYPE], "application/octet-stream", "{kind}");
            assert_eq!(headers[CONTENT_DISPOSITION], "attachment; filename*=UTF-8''evil%2Ehtml");
            assert_eq!(headers[CONTENT_SECURITY_POLICY], DATA_POLICY);
            assert_eq!(headers[X_CONTENT_TYPE_OPTIONS], "nosniff");
            assert!(!headers.contains_key(SET_COOKIE));
        }
    }

    #[test]
    fn the_pdf_view_ignores_the_stored_type() {
        let headers = through("/api/v1/objects/b/k?at=3&view=pdf", "text/html");
        assert_eq!(headers[CONTENT_TYPE], "application/pdf");
        assert_eq!(headers[X_CONTENT_TYPE_OPTIONS], "nosniff");
        assert_eq!(headers[CONTENT_SECURITY_POLICY], DATA_POLICY);
    }

    #[test]
    fn pictures_and_the_apis_own_documents_keep_their_type() {
        assert_eq!(through("/api/v1/objects/b/k", "image/PNG")[CONTENT_TYPE], "image/PNG");
        let json = through("/api/v1/objects/b", "application/json");
        assert_eq!(json[CONTENT_TYPE], "application/json");
        assert_eq!(json[CONTENT_DISPOSITION], "inline", "a listing is no object");
        assert_eq!(through("/api/v1/events", "text/event-stream")[CONTENT_TYPE], "text/event-stream");
        assert_eq!(through("/api/v1/x", "text/html")[CONTENT_TYPE], "application/octet-stream");
    }
}
