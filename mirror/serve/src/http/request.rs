//! Parses request heads.

use crate::trees::TreePath;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderName, Method, StatusCode, Version};

const MAX_HEAD_BYTES: usize = 16 << 10;
const MAX_HEADERS: usize = 64;
const MAX_BODY_BYTES: u64 = 4 << 20;
const WANT_REPR_DIGEST: HeaderName = HeaderName::from_static("want-repr-digest");

/// A request without its body.
pub(crate) struct Head {
    pub parts: Parts,
    pub path: TreePath,
    pub head_bytes: usize,
    pub body_bytes: usize,
}

impl Head {
    /// Returns `None` if more input is needed. After an error, the connection must be closed.
    pub fn parse(input: &[u8]) -> Result<Option<Self>, StatusCode> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Request::new(&mut headers);
        let head_bytes = match parsed.parse(&input[..input.len().min(MAX_HEAD_BYTES)]) {
            Ok(httparse::Status::Complete(length)) => length,
            Ok(httparse::Status::Partial) if input.len() < MAX_HEAD_BYTES => return Ok(None),
            Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
                return Err(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE);
            }
            Err(_) => return Err(StatusCode::BAD_REQUEST),
        };
        let parts = to_parts(&parsed).ok_or(StatusCode::BAD_REQUEST)?;
        Ok(Some(Self {
            path: TreePath::parse(parts.uri.path()).ok_or(StatusCode::BAD_REQUEST)?,
            body_bytes: body_bytes(&parts)?,
            parts,
            head_bytes,
        }))
    }

    pub fn header(&self, name: HeaderName) -> Option<&str> {
        self.parts.headers.get(name)?.to_str().ok()
    }

    pub fn is_read(&self) -> bool {
        matches!(self.parts.method, Method::GET | Method::HEAD)
    }

    /// Whether this is a `HEAD` request that accepts a SHA-256 digest (RFC 9530).
    pub fn wants_digest(&self) -> bool {
        let accepts = |item: &str| item.trim().strip_prefix("sha-256=").and_then(decimal) > Some(0);
        self.parts.method == Method::HEAD
            && self.header(WANT_REPR_DIGEST).is_some_and(|list| list.split(',').any(accepts))
    }

    pub fn keep_alive(&self) -> bool {
        let mut options = self.header(CONNECTION).unwrap_or_default().split(',').map(str::trim);
        match self.parts.version {
            Version::HTTP_10 => options.any(|option| option.eq_ignore_ascii_case("keep-alive")),
            _ => !options.any(|option| option.eq_ignore_ascii_case("close")),
        }
    }
}

fn to_parts(parsed: &httparse::Request) -> Option<Parts> {
    let (version, hosts) = match parsed.version? {
        0 => (Version::HTTP_10, 0..=1),
        _ => (Version::HTTP_11, 1..=1),
    };
    let mut request = http::Request::builder().method(parsed.method?).uri(parsed.path?).version(version);
    for header in parsed.headers.iter() {
        request = request.header(header.name, header.value);
    }
    let (parts, ()) = request.body(()).ok()?.into_parts();
    hosts.contains(&parts.headers.get_all(HOST).iter().count()).then_some(parts)
}

/// Accepts only one `Content-Length`, so a proxy cannot disagree about where the request ends.
fn body_bytes(parts: &Parts) -> Result<usize, StatusCode> {
    if parts.headers.contains_key(TRANSFER_ENCODING) {
        return Err(StatusCode::LENGTH_REQUIRED);
    }
    let mut values = parts.headers.get_all(CONTENT_LENGTH).iter();
    let length = values.next().map_or(Some(0), |value| decimal(value.to_str().ok()?));
    match length.filter(|_| values.next().is_none()) {
        Some(length @ ..=MAX_BODY_BYTES) => Ok(length as usize),
        Some(_) => Err(StatusCode::PAYLOAD_TOO_LARGE),
        None => Err(StatusCode::BAD_REQUEST),
    }
}

/// Parses digits without a sign, saturating on overflow.
fn decimal(text: &str) -> Option<u64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    digits.then(|| text.parse().unwrap_or(u64::MAX))
}
