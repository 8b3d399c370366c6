//! HTTP requests and responses, and the status of each error.

use crate::Result;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::header::{self, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use percent_encoding::percent_decode_str;
use std::convert::Infallible;
use stead_database::Error;
use stead_module::net::listen;

pub const JSON: &str = "application/json";
pub const EVENT_STREAM: &str = "text/event-stream";
/// How much of an oversized body is read and discarded. A client that is still sending does not read the error.
const MAX_DISCARDED_BYTES: usize = 32 << 20;

pub type Body = UnsyncBoxBody<Bytes, Infallible>;
pub type Response = http::Response<Body>;
pub type Parameters = Vec<(String, String)>;

pub struct Request {
    pub head: Parts,
    pub parameters: Parameters,
    pub body: Vec<u8>,
}

impl Request {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The comma-separated items of all headers with this name.
    pub fn header_items(&self, name: &str) -> impl Iterator<Item = &str> {
        let values = self.head.headers.get_all(name).into_iter().flat_map(HeaderValue::to_str);
        values.flat_map(|value| value.split(',')).map(str::trim).filter(|item| !item.is_empty())
    }

    pub fn accepts(&self, media_type: &str) -> bool {
        self.header_items("accept").any(|item| essence(item).eq_ignore_ascii_case(media_type))
    }

    pub fn take_parameter(&mut self, name: &str) -> Option<String> {
        let taken = self.parameters.extract_if(.., |(key, _)| key == name);
        taken.last().map(|(_, value)| value)
    }

    /// Reads the body of a POST or PATCH. It must be JSON, which a browser cannot send to another site without a
    /// preflight request.
    pub async fn read_body(&mut self, mut body: listen::Body, limit: usize) -> Result<()> {
        if !matches!(self.head.method, Method::POST | Method::PATCH) {
            return Ok(());
        }
        let mut size = 0;
        while size <= MAX_DISCARDED_BYTES
            && let Some(frame) = body.frame().await
        {
            let frame =
                frame.map_err(|error| Error::new("PGRST102", format!("Cannot read the body: {error}")))?;
            let data = frame.into_data().unwrap_or_default();
            size += data.len();
            if size <= limit {
                self.body.extend_from_slice(&data);
            }
        }
        if size > limit {
            return Err(Error::new("54000", format!("The body exceeds {} MiB", limit >> 20)));
        }

        let mark_bytes = self.body.len() - stead_text::strip_bom_bytes(&self.body).len();
        self.body.drain(..mark_bytes);

        match self.header("content-type").is_some_and(|value| essence(value).eq_ignore_ascii_case(JSON)) {
            true => Ok(()),
            false => Err(Error::new("PGRST415", "The Content-Type must be application/json")),
        }
    }

    /// The position that a reconnecting event stream resumes from.
    pub fn last_event_id(&self) -> Result<Option<i64>> {
        self.header("last-event-id").map(|id| non_negative(id, "Last-Event-ID")).transpose()
    }
}

fn essence(media_type: &str) -> &str {
    media_type.split(';').next().unwrap_or_default().trim()
}

pub fn non_negative(text: &str, name: &str) -> Result<i64> {
    let number = text.parse().ok().filter(|number| *number >= 0);
    number.ok_or_else(|| Error::invalid(format!("{name} must be a non-negative integer")))
}

pub fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok().filter(|text| !text.contains('\0'));
    Ok(decoded
        .ok_or_else(|| Error::new("PGRST100", "The URL must be UTF-8 without NUL characters"))?
        .into_owned())
}

pub fn parse_parameters(query: &str) -> Result<Parameters> {
    let query = query.replace('+', " ");
    let pairs = query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(key, value)| Ok((decode(key)?, decode(value)?))).collect()
}

pub fn method_not_allowed(method: &Method) -> Error {
    Error::new("PGRST117", format!("This resource does not support {method}"))
}

pub fn status(error: &Error) -> StatusCode {
    match error.sqlstate.as_str() {
        "28000" => StatusCode::UNAUTHORIZED,
        "PGRST125" | "PGRST205" => StatusCode::NOT_FOUND,
        "PGRST117" => StatusCode::METHOD_NOT_ALLOWED,
        "PGRST106" | "PGRST107" | "PGRST116" => StatusCode::NOT_ACCEPTABLE,
        "55000" => StatusCode::CONFLICT,
        "72000" => StatusCode::GONE,
        "54000" => StatusCode::PAYLOAD_TOO_LARGE,
        "PGRST415" => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "PGRST103" => StatusCode::RANGE_NOT_SATISFIABLE,
        "PGRST201" => StatusCode::MULTIPLE_CHOICES,
        _ => error.http_status(),
    }
}

pub fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

pub fn json(status: StatusCode, media_type: &str, json: String) -> Response {
    let mut response = empty(status).map(|_| Full::from(json).boxed_unsync());
    set_header(&mut response, header::CONTENT_TYPE, &format!("{media_type}; charset=utf-8"));
    response
}

pub fn event_stream(events: impl Stream<Item = String> + Send + 'static) -> Response {
    let frames = events.map(|event| Ok(Frame::data(Bytes::from(event))));
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    set_header(&mut response, header::CONTENT_TYPE, EVENT_STREAM);
    // By default, nginx holds events back until its buffer is full.
    set_header(&mut response, HeaderName::from_static("x-accel-buffering"), "no");
    response
}

pub fn set_header(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}
