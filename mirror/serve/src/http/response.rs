//! Builds responses.

use super::conditions::{Selection, Validators, http_date};
use super::media_type;
use super::request::Head;
use crate::trees::TreePath;
use bytes::Bytes;
use http::StatusCode;
use http::header::{CONNECTION, CONTENT_LENGTH, DATE, TRANSFER_ENCODING};
use std::fmt::{Display, Write};
use std::fs::{File, Metadata};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use stead_runtime::Rng;

/// A piece of a response body.
pub(super) enum Segment {
    Memory(Bytes),
    File(Arc<File>, Range<u64>),
}

pub(super) struct Response {
    pub status: StatusCode,
    head: String,
    body: Vec<Segment>,
}

impl Response {
    pub fn new(status: StatusCode) -> Self {
        let mut head = String::with_capacity(384);
        let reason = status.canonical_reason().unwrap_or_default();
        head.extend(["HTTP/1.1 ", status.as_str(), " ", reason, "\r\n"]);
        Self { status, head, body: Vec::new() }
    }

    /// A response whose body is the status line.
    pub fn error(status: StatusCode) -> Self {
        Self::new(status).text(format!("{status}\n"))
    }

    pub fn text(self, text: String) -> Self {
        self.header("Content-Type", "text/plain; charset=utf-8").bytes(text)
    }

    pub fn page(html: impl Into<Bytes>) -> Self {
        Self::new(StatusCode::OK)
            .header("Content-Type", "text/html; charset=utf-8")
            .header("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
            .header("Cache-Control", "no-cache")
            .bytes(html)
    }

    /// Applies the request's conditions and ranges to a regular file.
    pub fn file(head: &Head, path: &TreePath, file: Arc<File>, metadata: &Metadata) -> Self {
        let validators = Validators::new(metadata.mtime(), metadata.len());
        let size = validators.size;
        let media_type = media_type::of(path.relative());
        let mut response = match validators.select(head) {
            Selection::PreconditionFailed => Self::error(StatusCode::PRECONDITION_FAILED),
            Selection::NotModified => Self::new(StatusCode::NOT_MODIFIED),
            Selection::Ranges(ranges) => Self::partial(&file, &ranges, size, media_type),
            Selection::Whole => {
                Self::new(StatusCode::OK).header("Content-Type", media_type).range(&file, 0..size)
            }
        };
        if media_type.ends_with("html") || media_type.ends_with("xml") {
            // Upstream scripts must not run on a host name that may also serve the console.
            response = response.header("Content-Security-Policy", "sandbox allow-downloads");
        }
        response
            .header("ETag", validators.etag)
            .header("Last-Modified", validators.modified)
            .header("Accept-Ranges", "bytes")
            .header("X-Content-Type-Options", "nosniff")
    }

    fn partial(file: &Arc<File>, ranges: &[Range<u64>], size: u64, media_type: &str) -> Self {
        let describe = |range: &Range<u64>| format!("bytes {}-{}/{size}", range.start, range.end - 1);
        let mut response = Self::new(StatusCode::PARTIAL_CONTENT);
        match ranges {
            [] => Self::error(StatusCode::RANGE_NOT_SATISFIABLE)
                .header("Content-Range", format_args!("bytes */{size}")),
            [range] => response
                .header("Content-Type", media_type)
                .header("Content-Range", describe(range))
                .range(file, range.clone()),
            _ => {
                let boundary = u128::from_le_bytes(Rng::system().bytes());
                for range in ranges {
                    let headers = format!("Content-Type: {media_type}\r\nContent-Range: {}", describe(range));
                    response = response
                        .bytes(format!("\r\n--{boundary}\r\n{headers}\r\n\r\n"))
                        .range(file, range.clone());
                }
                response
                    .header("Content-Type", format_args!("multipart/byteranges; boundary={boundary}"))
                    .bytes(format!("\r\n--{boundary}--\r\n"))
            }
        }
    }

    /// Adds a header. The value must not contain control characters.
    pub fn header(mut self, name: &str, value: impl Display) -> Self {
        self.head.extend([name, ": "]);
        // Writing to a string cannot fail.
        let _ = write!(self.head, "{value}\r\n");
        self
    }

    fn bytes(mut self, bytes: impl Into<Bytes>) -> Self {
        self.body.push(Segment::Memory(bytes.into()));
        self
    }

    fn range(mut self, file: &Arc<File>, range: Range<u64>) -> Self {
        if !range.is_empty() {
            self.body.push(Segment::File(file.clone(), range));
        }
        self
    }

    pub fn body_bytes(&self) -> u64 {
        let lengths = self.body.iter().map(|segment| match segment {
            Segment::Memory(bytes) => bytes.len() as u64,
            Segment::File(_, range) => range.end - range.start,
        });
        lengths.sum()
    }

    /// Adds the framing headers, and returns the head and the body.
    pub fn finish(mut self, unix_time: i64, keep_alive: bool) -> (Vec<u8>, Vec<Segment>) {
        if matches!(self.status, StatusCode::NOT_MODIFIED | StatusCode::NO_CONTENT) {
            self.body.clear();
        } else {
            let length = self.body_bytes();
            self = self.header("Content-Length", length);
        }
        self = self
            .header("Date", http_date(unix_time))
            .header("Connection", if keep_alive { "keep-alive" } else { "close" });
        ((self.head + "\r\n").into_bytes(), self.body)
    }
}

impl From<http::Response<Bytes>> for Response {
    fn from(response: http::Response<Bytes>) -> Self {
        let (parts, body) = response.into_parts();
        let framing = [CONNECTION, CONTENT_LENGTH, DATE, TRANSFER_ENCODING];
        let headers = parts.headers.iter().filter(|(name, _)| !framing.contains(name));
        headers.fold(Self::new(parts.status).bytes(body), |response, (name, value)| {
            response.header(name.as_str(), String::from_utf8_lossy(value.as_bytes()))
        })
    }
}
