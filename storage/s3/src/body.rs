//! Request bodies: error classification, and verification of documents.
//!
//! `s3s` boxes the errors of body streams, and its own error types are private. Only their text distinguishes them, and
//! only [`classify`] reads it.

use crate::{claims, elements, errors};
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt};
use http::HeaderMap;
use http::header::{CONTENT_LENGTH, EXPECT};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use s3s::crypto::{Checksum as _, Md5, Sha256};
use s3s::{Body, S3Error, S3Result, StdError, s3_error};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use stead_net::listen;
use stead_objects::{BodyError, ChecksumSpec};

/// Converts an error of a body stream.
pub fn classify(error: &StdError) -> BodyError {
    let text = error.to_string();
    if let Some(error) = error.downcast_ref::<listen::BodyError>() {
        return match error {
            listen::BodyError::Stalled(_) | listen::BodyError::TooSlow(_) => BodyError::TooSlow(text),
            listen::BodyError::Interrupted(_) => BodyError::Interrupted(text),
        };
    }
    if text.contains("SignatureMismatch") {
        return BodyError::Signature("The signature of a chunk or of the trailer does not match.".into());
    }
    if text.contains("Sha256Mismatch") {
        return BodyError::Sha256Mismatch;
    }
    if text.contains("timed out waiting for body data") || text.contains("bytes per second") {
        return BodyError::TooSlow(text);
    }
    if text.contains("Incomplete") || text.contains("body was truncated") || text.contains("LengthMismatch") {
        return BodyError::Interrupted("The body is shorter than its declared length.".into());
    }
    BodyError::Malformed("The body does not match its declared encoding.".into())
}

/// A body as the object layer takes it.
pub fn stream(body: Body) -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    body.map(|chunk| chunk.map_err(|error| classify(&error)))
}

/// Reads a whole document body.
pub async fn whole(mut body: Body) -> S3Result<Vec<u8>> {
    let mut document = Vec::new();
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| errors::body(&classify(&error)))?;
        document.extend_from_slice(&chunk);
    }
    Ok(document)
}

/// Receives the error of a [`Checked`] body, because `s3s` reports only that reading failed.
#[derive(Clone, Debug, Default)]
pub struct ErrorSlot(Arc<Mutex<Option<S3Error>>>);

impl ErrorSlot {
    /// Removes and returns the error.
    pub fn take(&self) -> Option<S3Error> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn leave(&self, error: S3Error) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
    }
}

/// The kind of verification that a body needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A document: bounded, and its headers' claims are about it.
    Document,
    /// A completion of an upload: as a document, but its checksum headers are about the object.
    Completion,
    /// Signed chunks without a trailer. They must end with an empty chunk, which `s3s` does not enforce.
    Chunks,
}

/// A body that is verified while it is read. An error is stored in [`ErrorSlot`] before the last bytes are passed on,
/// so the operation never runs.
pub struct Checked {
    inner: Body,
    kind: Kind,
    headers: HeaderMap,
    /// A whole document, or the tail of a chunked body.
    read: BytesMut,
    /// The remaining bytes, if the length is known.
    left: Option<u64>,
    ended: bool,
    findings: ErrorSlot,
}

/// The largest document, in bytes (4 MiB): a completion of 10,000 parts with checksums fits well.
const DOCUMENT_MAX: usize = 4 << 20;
/// The maximum size of the final chunk.
const CHUNK_END: usize = 100;

impl Checked {
    /// Watches `inner`.
    pub fn new(inner: Body, kind: Kind, headers: &HeaderMap, findings: ErrorSlot) -> Self {
        let left = headers
            .get(CONTENT_LENGTH)
            .and_then(|length| length.to_str().ok()?.parse::<u64>().ok())
            // An empty document has no last bytes to be checked with: it is at its end.
            .filter(|left| *left > 0 || kind == Kind::Chunks);
        let mut headers = headers.clone();
        crate::normalize::drop_empty_headers(&http::Method::PUT, &mut headers);
        Self { inner, kind, headers, read: BytesMut::new(), left, ended: false, findings }
    }

    fn take(&mut self, chunk: &Bytes) -> S3Result<()> {
        self.read.extend_from_slice(chunk);
        match self.kind {
            Kind::Chunks if self.read.len() > 2 * CHUNK_END => {
                let _ = self.read.split_to(self.read.len() - CHUNK_END);
            }
            Kind::Document | Kind::Completion if self.read.len() > DOCUMENT_MAX => {
                return Err(s3_error!(MaxMessageLengthExceeded));
            }
            _ => {}
        }
        self.left = self.left.map(|left| left.saturating_sub(chunk.len() as u64));
        if self.left == Some(0) { self.end() } else { Ok(()) }
    }

    fn end(&self) -> S3Result<()> {
        match self.kind {
            Kind::Document => check(&self.headers, &self.read, true),
            Kind::Completion => check(&self.headers, &self.read, false),
            Kind::Chunks if ends_in_empty_chunk(&self.read) => Ok(()),
            Kind::Chunks => Err(s3_error!(IncompleteBody, "The last chunk is missing.")),
        }
    }

    fn fail(&mut self, error: S3Error) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        self.ended = true;
        let text = error.to_string();
        self.findings.leave(error);
        Poll::Ready(Some(Err(text.into())))
    }
}

impl http_body::Body for Checked {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let found = match ready!(Pin::new(&mut self.inner).poll_next(cx)) {
            Some(Ok(chunk)) => self.take(&chunk).map(|()| Some(chunk)),
            Some(Err(error)) => Err(errors::body(&classify(&error))),
            None if self.left == Some(0) => Ok(None), // checked with the last bytes
            None => self.end().map(|()| None),
        };
        match found {
            Ok(Some(chunk)) => Poll::Ready(Some(Ok(Frame::data(chunk)))),
            Ok(None) => {
                self.ended = true;
                Poll::Ready(None)
            }
            Err(error) => self.fail(error),
        }
    }

    fn size_hint(&self) -> SizeHint {
        http_body::Body::size_hint(&self.inner)
    }
}

/// `0;chunk-signature=`, 64 digits, and one or two line ends.
fn ends_in_empty_chunk(end: &[u8]) -> bool {
    let Some(rest) = end.strip_suffix(b"\r\n") else {
        return false;
    };
    let rest = rest.strip_suffix(b"\r\n").unwrap_or(rest);
    let Some((rest, signature)) = rest.len().checked_sub(64).map(|at| rest.split_at(at)) else {
        return false;
    };
    signature.iter().all(u8::is_ascii_hexdigit) && rest.ends_with(b"0;chunk-signature=")
}

/// Verifies a document's declared digests, and rejects unknown elements.
fn check(headers: &HeaderMap, document: &[u8], checksums: bool) -> S3Result<()> {
    if claims::sha256(headers).is_some_and(|signed| signed != Sha256::checksum(document)) {
        return Err(errors::sha256_mismatch());
    }
    if let Some(expected) = claims::md5(headers)?
        && expected != Md5::checksum(document)
    {
        return Err(s3_error!(BadDigest, "The Content-MD5 you specified did not match what we received."));
    }
    // Some clients name an algorithm without sending a checksum.
    if checksums
        && (!document.is_empty() || claims::has_digest(headers))
        && let ChecksumSpec::Expect(algorithm, expected) = claims::in_headers(headers)?
        && expected != algorithm.of(document)
    {
        return Err(s3_error!(
            BadDigest,
            "The {algorithm} you specified did not match the calculated checksum."
        ));
    }
    elements::check(document)
}

/// Receives the unread rest of a dropped body.
#[derive(Clone)]
pub struct UnreadBody {
    left: Arc<Mutex<Option<listen::Body>>>,
    announced: Option<u64>,
    waits: bool,
}

/// The largest body that is drained to keep its connection (256 KiB).
const DRAINED_MAX: u64 = 256 << 10;

impl UnreadBody {
    /// Creates it for a request with these headers.
    pub fn new(headers: &HeaderMap) -> Self {
        let announced = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        Self { left: Arc::default(), announced, waits: headers.contains_key(EXPECT) }
    }

    /// The announced length, in bytes.
    pub fn announced(&self) -> u64 {
        self.announced.unwrap_or(0)
    }

    /// Drains a small remainder, so that the connection can be reused. Returns false if it cannot be.
    pub async fn drained(&self) -> bool {
        let Some(mut body) = self.left.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return true;
        };
        // A client that waits for `100 Continue` will not send the body.
        if self.waits || self.announced.is_none_or(|length| length > DRAINED_MAX) {
            return false;
        }
        while let Some(frame) = body.frame().await {
            if frame.is_err() {
                return false;
            }
        }
        true
    }
}

/// A request body that moves to [`UnreadBody`] if it is dropped before its end.
pub struct Tracked {
    inner: Option<listen::Body>,
    rest: UnreadBody,
}

impl Tracked {
    /// Watches `inner`.
    pub fn new(inner: listen::Body, rest: UnreadBody) -> Self {
        Self { inner: Some(inner), rest }
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        if let Some(inner) = self.inner.take()
            && !inner.is_end_stream()
        {
            *self.rest.left.lock().unwrap_or_else(PoisonError::into_inner) = Some(inner);
        }
    }
}

impl http_body::Body for Tracked {
    type Data = Bytes;
    type Error = listen::BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, listen::BodyError>>> {
        let Some(inner) = &mut self.inner else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(inner).poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) {
            self.inner = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(http_body::Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or(SizeHint::with_exact(0), http_body::Body::size_hint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(document: &'static str, headers: &[(&'static str, &str)]) -> Result<(), String> {
        let headers = headers.iter().map(|(n, v)| (n.parse().unwrap(), v.parse().unwrap())).collect();
        let findings = ErrorSlot::default();
        let body = Body::from(Bytes::from_static(document.as_bytes()));
        let checked = Checked::new(body, Kind::Document, &headers, findings.clone());
        match http_body_util::BodyExt::collect(checked).await {
            Ok(whole) => {
                assert_eq!(whole.to_bytes(), document);
                Ok(())
            }
            Err(_) => Err(findings.take().unwrap().code().as_str().to_owned()),
        }
    }

    #[tokio::test]
    async fn documents_are_checked() {
        let md5 = ("content-md5", "kAFQmDzST7DWlj99KOF/cg=="); // of "abc"
        assert_eq!(read("abc", &[]).await, Ok(()));
        assert_eq!(read("abc", &[md5]).await, Ok(()));
        assert_eq!(read("abd", &[md5]).await, Err("BadDigest".into()));
        assert_eq!(read("abc", &[("content-md5", "x")]).await, Err("InvalidDigest".into()));
        let empty = ("content-length", "0");
        assert_eq!(read("", &[empty]).await, Ok(()));
        assert_eq!(read("", &[empty, md5]).await, Err("BadDigest".into()));
        assert_eq!(read("", &[empty, (claims::BY_SDK, "CRC32")]).await, Ok(()));
    }

    #[test]
    fn chunks_end_in_an_empty_one() {
        let last = format!("data\r\n0;chunk-signature={}\r\n", "0a".repeat(32));
        assert!(ends_in_empty_chunk(last.as_bytes()));
        assert!(ends_in_empty_chunk(format!("{last}\r\n").as_bytes()));
        for cut in 1..60 {
            assert!(!ends_in_empty_chunk(&last.as_bytes()[..last.len() - cut]), "{cut}");
        }
        assert!(!ends_in_empty_chunk(b""));
    }

    #[test]
    fn errors_of_streams_are_told_apart() {
        let of = |text: &str| classify(&StdError::from(text.to_owned()));
        assert!(matches!(of("AwsChunkedStreamError: SignatureMismatch"), BodyError::Signature(_)));
        assert!(matches!(of("UploadStreamError: Sha256Mismatch"), BodyError::Sha256Mismatch));
        assert!(matches!(of("AwsChunkedStreamError: Incomplete"), BodyError::Interrupted(_)));
        assert!(matches!(of("AwsChunkedStreamError: FormatError"), BodyError::Malformed(_)));
        let slow = listen::BodyError::TooSlow(256).to_string();
        assert!(matches!(of(&format!("UploadStreamError: Underlying: {slow}")), BodyError::TooSlow(_)));
    }
}
