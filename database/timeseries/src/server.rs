//! Routes HTTP requests, authenticates them, and serves writes.

use crate::query::{self, Endpoint};
use crate::{NAME, remote_read, remote_write};
use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use serde_json::json;
use std::io::Read;
use std::sync::Arc;
use stead_database::{Databases, Error, MAX_VALUE_BYTES};
use stead_metrics::CompletedRequest;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_models::Models;
use stead_models::series::{Refusals, parse_lines};
use stead_module::api::query_value;
use stead_module::auth::{Caller, ObjectError};
use stead_module::net::{Peer, Service, listen};
use stead_module::{Failure, Host};
use stead_runtime::blocking;
use tokio::sync::Semaphore;

/// Batches that are decoded or being written, which bounds their memory. Others wait.
const MAX_BATCHES: usize = 16;

pub struct Refusal(pub StatusCode, pub String);

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match error.sqlstate.as_str() {
            // Clients repeat a batch only after a 5xx, and repeating one is harmless.
            "40001" | "55P03" | "57014" => StatusCode::SERVICE_UNAVAILABLE,
            // Telegraf splits a batch after a 413.
            "54000" if error.message.ends_with("in a batch") => StatusCode::PAYLOAD_TOO_LARGE,
            _ => error.http_status(),
        };
        Self(status, error.message)
    }
}

pub fn bad_request(message: impl ToString) -> Refusal {
    Refusal(StatusCode::BAD_REQUEST, message.to_string())
}

fn too_large() -> Refusal {
    Refusal(StatusCode::PAYLOAD_TOO_LARGE, "the uncompressed body exceeds 16 MiB".into())
}

#[derive(Clone, Copy, PartialEq)]
enum Format {
    Lines,
    RemoteWrite,
}

#[derive(Clone)]
pub struct Server {
    pub host: Host,
    pub databases: Arc<Databases>,
    pub models: Arc<Models>,
    pub reads: Arc<Semaphore>,
    batches: Arc<Semaphore>,
    points: Counter,
}

impl Service for Server {
    type Body = Full<Bytes>;

    async fn call(&self, peer: Peer, request: Request<listen::Body>) -> Response<Full<Bytes>> {
        let (context, (parts, body)) = (self.host.context(), request.into_parts());
        let started = context.clock.instant();
        let (operation, response) = self.route(peer, &parts, body).await;
        let (status, took) = (response.status().as_u16(), context.clock.instant() - started);
        context.metrics.record_request(CompletedRequest { gateway: NAME, operation, status, took });
        response
    }
}

fn respond(outcome: Result<(), Refusal>) -> Response<Full<Bytes>> {
    let mut response = Response::<Full<Bytes>>::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    if let Err(Refusal(status, message)) = outcome {
        // InfluxDB 1 clients read `error`, and InfluxDB 2 clients `code` and `message`.
        let code = match status {
            StatusCode::UNAUTHORIZED => "unauthorized",
            StatusCode::FORBIDDEN => "forbidden",
            StatusCode::NOT_FOUND => "not found",
            StatusCode::PAYLOAD_TOO_LARGE => "request too large",
            _ if status.is_server_error() => "unavailable",
            _ => "invalid",
        };
        *response.body_mut() =
            json!({ "code": code, "error": message, "message": message }).to_string().into();
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Token realm=\"Stead\""));
        }
    }
    response
}

pub fn header_text(parts: &Parts, name: header::HeaderName) -> &str {
    parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

pub fn database_parameter(parts: &Parts) -> Result<String, Refusal> {
    let parameter = |name| query_value(parts.uri.query().unwrap_or_default(), name);
    let database = parameter("db").or_else(|| parameter("bucket"));
    database.ok_or_else(|| bad_request("name the database with ?db=NAME or ?bucket=NAME"))
}

pub fn decompress(body: Bytes, encoding: &str) -> Result<Bytes, Refusal> {
    let invalid =
        |error: &dyn std::error::Error| bad_request(format!("the body is not valid {encoding}: {error}"));
    let mut plain = Vec::new();
    match encoding {
        "" | "identity" => return Ok(body),
        "gzip" => {
            let mut decoder = flate2::read::MultiGzDecoder::new(&body[..]).take(MAX_VALUE_BYTES as u64 + 1);
            decoder.read_to_end(&mut plain).map_err(|error| invalid(&error))?;
        }
        "snappy" if snap::raw::decompress_len(&body).is_ok_and(|length| length > MAX_VALUE_BYTES) => {
            return Err(too_large());
        }
        "snappy" => {
            plain = snap::raw::Decoder::new().decompress_vec(&body).map_err(|error| invalid(&error))?
        }
        _ => {
            return Err(Refusal(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "the content encoding must be gzip or snappy".into(),
            ));
        }
    }
    match plain.len() <= MAX_VALUE_BYTES {
        true => Ok(plain.into()),
        false => Err(too_large()),
    }
}

impl Server {
    pub fn new(host: &Host) -> Result<Self, Failure> {
        let points = Counter::default();
        host.context().metrics.register(NAME, |registry| {
            registry.register("points", "Points that clients wrote", points.clone())
        });
        Ok(Self {
            host: host.clone(),
            databases: host.require()?,
            models: host.require()?,
            reads: Arc::new(Semaphore::new(remote_read::MAX_READS)),
            batches: Arc::new(Semaphore::new(MAX_BATCHES)),
            points,
        })
    }

    /// Returns the name of the operation, and its response.
    async fn route(
        &self,
        peer: Peer,
        parts: &Parts,
        body: listen::Body,
    ) -> (&'static str, Response<Full<Bytes>>) {
        let path = parts.uri.path();
        if let Some((database, endpoint)) =
            path.strip_prefix("/prometheus/").and_then(|rest| rest.split_once("/api/v1/"))
        {
            // A data source URL may end in a slash.
            let (database, endpoint) = (database.trim_end_matches('/'), Endpoint::parse(endpoint));
            let outcome = self.query(peer, (parts, body), database, endpoint).await;
            return (endpoint.operation(), query::respond(outcome));
        }
        let (operation, outcome) = match (&parts.method, path) {
            (&Method::GET | &Method::HEAD, "/ping") => ("Ping", Ok(())),
            (&Method::POST, "/write" | "/api/v2/write") => {
                ("Write", self.write(peer, parts, body, Format::Lines).await)
            }
            (&Method::POST, "/api/v1/prom/write") => {
                ("RemoteWrite", self.write(peer, parts, body, Format::RemoteWrite).await)
            }
            (&Method::POST, "/api/v1/prom/read") => match self.remote_read(peer, parts, body).await {
                Ok(response) => return ("RemoteRead", response),
                Err(refusal) => ("RemoteRead", Err(refusal)),
            },
            _ => {
                let message = "use POST /write, /api/v2/write, /api/v1/prom/write or /api/v1/prom/read, \
                               or the Prometheus URL /prometheus/DATABASE; \
                               InfluxQL and Flux are not supported";
                ("Other", Err(Refusal(StatusCode::NOT_FOUND, message.into())))
            }
        };
        (operation, respond(outcome))
    }

    /// Fails if the caller's key is revoked before the body is complete.
    pub async fn read_body(
        &self,
        caller: &Caller,
        body: listen::Body,
        limit: usize,
    ) -> Result<Bytes, Refusal> {
        let body = self
            .host
            .context()
            .until_revoked(&caller.identity, Limited::new(body, limit).collect())
            .await
            .map_err(|error| Refusal(StatusCode::UNAUTHORIZED, error.to_string()))?
            .map_err(|error| match error.is::<LengthLimitError>() {
                true => Refusal(StatusCode::PAYLOAD_TOO_LARGE, format!("the body exceeds {limit} bytes")),
                false => bad_request(error),
            })?;
        Ok(body.to_bytes())
    }

    async fn write(
        &self,
        peer: Peer,
        parts: &Parts,
        body: listen::Body,
        format: Format,
    ) -> Result<(), Refusal> {
        let caller = self.authenticate(peer, parts).await?;
        let parameter = |name| query_value(parts.uri.query().unwrap_or_default(), name);
        let database = database_parameter(parts)?;
        if header_text(parts, header::CONTENT_TYPE).contains("io.prometheus.write.v2") {
            return Err(Refusal(StatusCode::UNSUPPORTED_MEDIA_TYPE, "use remote write 1.0".into()));
        }
        let mut session = self.databases.connect(caller.clone(), &database).await?;
        session.authorize(true)?;
        let body = self.read_body(&caller, body, MAX_VALUE_BYTES).await?;
        let _permit = self.batches.acquire().await;
        let (precision, now) = (parameter("precision"), self.host.context().now());
        let encoding = header_text(parts, header::CONTENT_ENCODING).to_ascii_lowercase();
        let decode = move || match format {
            Format::Lines => {
                let batch = parse_lines(&decompress(body, &encoding)?, precision.as_deref(), now)?;
                Ok((batch, Refusals::default()))
            }
            Format::RemoteWrite => Ok::<_, Refusal>(remote_write::decode(&decompress(body, "snappy")?)?),
        };
        let (batch, mut refusals) = blocking(decode).await?;

        let mut stored = batch.points();
        if stored > 0 {
            let refused_points = self.models.write_points(&mut session, batch).await?;
            stored = stored.saturating_sub(refused_points.count());
            refusals.merge(refused_points);
        }
        self.points.inc_by(stored as u64);

        // After a 400, Prometheus logs the message and moves on. InfluxDB's clients do so after "partial write".
        refusals
            .into_result()
            .map_err(|error| bad_request(format!("partial write: {error}; {stored} stored")))
    }

    pub async fn authenticate(&self, peer: Peer, parts: &Parts) -> Result<Caller, Refusal> {
        let caller = self.host.authenticate(peer, parts, &["token", "bearer"]).await;
        let hint =
            "send an access key and its secret as Basic credentials, or as `Authorization: Token KEY:SECRET`";
        caller
            .map_err(|error| match error {
                ObjectError::Plaintext => Refusal(StatusCode::FORBIDDEN, error.to_string()),
                error => Refusal(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
            })?
            .ok_or_else(|| Refusal(StatusCode::UNAUTHORIZED, hint.into()))
    }
}
