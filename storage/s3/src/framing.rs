//! Bodies that `s3s` would refuse, buffer or hash a second time: chunked bodies without a length, large unsigned
//! AWS chunks, and objects with a signed hash.

use crate::claims;
use futures::{TryStreamExt, stream};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderMap, Method, Request};
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, S3Request, StdError};
use std::sync::{Arc, Mutex, PoisonError};
use stead_auth::sigv4::Rechunker;

/// A body that bypasses `s3s` while it verifies the signature. The reader of the body checks the signed hash.
#[derive(Clone)]
struct Detached(Arc<Mutex<Body>>);

fn payload(headers: &HeaderMap) -> &[u8] {
    headers.get("x-amz-content-sha256").map_or(&[], |value| value.as_bytes())
}

/// Whether the body is a plain HTTP chunked stream.
pub fn has_unknown_length(headers: &HeaderMap) -> bool {
    headers.contains_key(TRANSFER_ENCODING)
        && !headers.contains_key(CONTENT_LENGTH)
        && !headers.contains_key("x-amz-decoded-content-length")
        && !payload(headers).starts_with(b"STREAMING-")
}

/// Whether the body of an object or a part bypasses `s3s`, so that its reader must verify the hash.
pub fn is_data_detached(headers: &HeaderMap) -> bool {
    let signature = headers.get(AUTHORIZATION);
    let has_signed_hash = claims::is_digest(payload(headers))
        && signature.is_some_and(|value| value.as_bytes().starts_with(b"AWS4-"))
        && headers.contains_key(CONTENT_LENGTH)
        && !headers.contains_key("x-amz-decoded-content-length");
    has_signed_hash || has_unknown_length(headers)
}

/// Builds the request for `s3s`.
pub fn prepare(mut head: Parts, mut body: Body, is_document: bool) -> Request<Body> {
    // Without a signature header `s3s` does not decode chunks.
    let is_decoded = head.headers.contains_key(AUTHORIZATION);
    let is_detached = match head.method == Method::PUT && !is_document {
        true => is_data_detached(&head.headers),
        false => has_unknown_length(&head.headers),
    };
    if is_detached {
        head.extensions.insert(Detached(Arc::new(Mutex::new(std::mem::take(&mut body)))));
    } else if is_decoded && payload(&head.headers) == b"STREAMING-UNSIGNED-PAYLOAD-TRAILER" {
        let mut rechunker = Rechunker::default();
        let frames = body.map_ok(move |frame| {
            stream::iter(rechunker.push(frame).into_iter().map(Frame::data).map(Ok::<_, StdError>))
        });
        body = Body::http_body_unsync(StreamBody::new(frames.try_flatten()));
    }
    Request::from_parts(head, body)
}

/// Puts back a body that [`prepare`] detached.
pub fn reattach(request: &mut S3Request<Body>) {
    if let Some(Detached(body)) = request.extensions.remove() {
        request.input = std::mem::take(&mut *body.lock().unwrap_or_else(PoisonError::into_inner));
    }
}
