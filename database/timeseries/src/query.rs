//! Prometheus's query API, as Grafana's Prometheus data source calls it.

use crate::server::{Refusal, Server, bad_request, header_text};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, Response, StatusCode, header};
use http_body_util::Full;
use serde_json::json;
use std::time::Duration;
use stead_database::{Error, Session};
use stead_models::series::prometheus::{Discover, EXECUTION, Evaluate, Listing, Outcome};
use stead_module::net::{Peer, listen};
use stead_promql::{MAX_QUERY_BYTES, PROMETHEUS_VERSION, Steps, parse_duration, parse_time};
use stead_runtime::blocking;

/// Percent-encoding can triple the size of a query.
pub const MAX_REQUEST_BYTES: usize = 4 * MAX_QUERY_BYTES;
const MAX_TIMEOUT: Duration = Duration::from_secs(120);

/// An endpoint below `/prometheus/DATABASE/api/v1/`.
#[derive(Clone, Copy)]
pub enum Endpoint<'a> {
    Query,
    QueryRange,
    Series,
    Labels,
    LabelValues(&'a str),
    BuildInfo,
    /// Data that Stead does not store, with its empty JSON form.
    Empty(&'static str),
    Unknown,
}

impl<'a> Endpoint<'a> {
    pub fn parse(path: &'a str) -> Self {
        match path {
            "query" => Self::Query,
            "query_range" => Self::QueryRange,
            "series" => Self::Series,
            "labels" => Self::Labels,
            "status/buildinfo" => Self::BuildInfo,
            "metadata" => Self::Empty("{}"),
            "query_exemplars" => Self::Empty("[]"),
            "rules" => Self::Empty(r#"{"groups":[]}"#),
            "alerts" => Self::Empty(r#"{"alerts":[]}"#),
            _ => {
                let label = path.strip_prefix("label/").and_then(|rest| rest.strip_suffix("/values"));
                label.map_or(Self::Unknown, Self::LabelValues)
            }
        }
    }

    /// The `operation` label of the request metrics.
    pub fn operation(self) -> &'static str {
        match self {
            Self::Query => "Query",
            Self::QueryRange => "QueryRange",
            Self::Series | Self::Labels | Self::LabelValues(_) => "Discover",
            Self::BuildInfo | Self::Empty(_) | Self::Unknown => "Other",
        }
    }
}

/// The fields of a form, followed by those of the URL.
struct Parameters(Vec<(String, String)>);

impl Parameters {
    fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |pair| pair.0 == name).map(|pair| pair.1.as_str())
    }

    fn optional<T, E: std::fmt::Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Refusal> {
        let value = self.all(name).find(|value| !value.is_empty()).map(parse).transpose();
        value.map_err(|error| bad_request(format!("parameter {name}: {error}")))
    }

    fn required<T, E: std::fmt::Display>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<T, Refusal> {
        self.optional(name, parse)?.ok_or_else(|| bad_request(format!("the parameter {name} is missing")))
    }

    /// Clients of Prometheus send times with a year of nine digits for an open range.
    fn bound(&self, name: &str, open: i64, open_year: &str) -> Result<i64, Refusal> {
        let parse = |text: &str| {
            if text.starts_with(open_year) { Ok(open) } else { parse_time(text) }
        };
        Ok(self.optional(name, parse)?.unwrap_or(open))
    }
}

pub fn refusal(error: Error) -> Refusal {
    match error.sqlstate.as_str() {
        EXECUTION | "54000" => Refusal(StatusCode::UNPROCESSABLE_ENTITY, error.message),
        _ => error.into(),
    }
}

fn success(data: &str, warnings: &[String]) -> String {
    match warnings {
        [] => format!(r#"{{"status":"success","data":{data}}}"#),
        _ => format!(r#"{{"status":"success","data":{data},"warnings":{}}}"#, json!(warnings)),
    }
}

pub fn respond(outcome: Result<String, Refusal>) -> Response<Full<Bytes>> {
    let (status, body) = match outcome {
        Ok(body) => (StatusCode::OK, body),
        Err(Refusal(status, message)) => {
            let kind = match status {
                StatusCode::UNAUTHORIZED => "unauthorized",
                StatusCode::FORBIDDEN => "forbidden",
                StatusCode::NOT_FOUND => "not_found",
                StatusCode::UNPROCESSABLE_ENTITY => "execution",
                StatusCode::SERVICE_UNAVAILABLE => "unavailable",
                _ if status.is_server_error() => "internal",
                _ => "bad_data",
            };
            (status, json!({ "status": "error", "errorType": kind, "error": message }).to_string())
        }
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    let mut set = |name, value| response.headers_mut().insert(name, header::HeaderValue::from_static(value));
    set(header::CONTENT_TYPE, "application/json");
    if status == StatusCode::UNAUTHORIZED {
        set(header::WWW_AUTHENTICATE, "Basic realm=\"Stead\"");
    }
    response
}

impl Server {
    /// Returns the body of a successful response.
    pub async fn query(
        &self,
        peer: Peer,
        (parts, body): (&Parts, listen::Body),
        database: &str,
        endpoint: Endpoint<'_>,
    ) -> Result<String, Refusal> {
        if !matches!(parts.method, Method::GET | Method::POST) {
            return Err(Refusal(StatusCode::METHOD_NOT_ALLOWED, "use GET or POST".into()));
        }
        let caller = self.authenticate(peer, parts).await?;
        let mut session = self.databases.connect(caller.clone(), database).await?;
        let form = self.read_body(&caller, body, MAX_REQUEST_BYTES).await?;
        let content_type = header_text(parts, header::CONTENT_TYPE).to_ascii_lowercase();
        if !form.is_empty() && !content_type.starts_with("application/x-www-form-urlencoded") {
            let message = "the body must be application/x-www-form-urlencoded";
            return Err(Refusal(StatusCode::UNSUPPORTED_MEDIA_TYPE, message.into()));
        }
        let fields =
            [&form[..], parts.uri.query().unwrap_or_default().as_bytes()].map(form_urlencoded::parse);
        let parameters = Parameters(fields.into_iter().flat_map(|pairs| pairs.into_owned()).collect());
        if let Some(millis) = parameters.optional("timeout", parse_duration)? {
            session.set_timeout(Duration::from_millis(millis.unsigned_abs()).min(MAX_TIMEOUT));
        }
        let session = &mut session;
        match endpoint {
            Endpoint::Query => {
                let now = self.host.context().now().as_micros().div_euclid(1000);
                let steps = Steps::instant(parameters.optional("time", parse_time)?.unwrap_or(now));
                self.evaluate(session, &parameters, steps.map_err(bad_request)?).await
            }
            Endpoint::QueryRange => {
                let time = |name| parameters.required(name, parse_time);
                let steps =
                    Steps::range(time("start")?, time("end")?, parameters.required("step", parse_duration)?);
                self.evaluate(session, &parameters, steps.map_err(bad_request)?).await
            }
            Endpoint::Series => self.discover(session, &parameters, Listing::Series).await,
            Endpoint::Labels => self.discover(session, &parameters, Listing::Names).await,
            Endpoint::LabelValues(name) => {
                self.discover(session, &parameters, Listing::Values(name.into())).await
            }
            Endpoint::BuildInfo => {
                // Grafana chooses its requests by this version. A `features` member would identify Mimir.
                let info = json!({ "application": "Stead", "version": PROMETHEUS_VERSION });
                Ok(success(&info.to_string(), &[]))
            }
            Endpoint::Empty(data) => Ok(success(data, &[])),
            Endpoint::Unknown => Err(Refusal(
                StatusCode::NOT_FOUND,
                "this Prometheus endpoint is not supported; see docs/reference/database-protocols.md".into(),
            )),
        }
    }

    async fn evaluate(
        &self,
        session: &mut Session,
        parameters: &Parameters,
        steps: Steps,
    ) -> Result<String, Refusal> {
        let query: String = parameters.required("query", str::parse)?;
        let procedure = Evaluate::new(&query, steps, parameters.optional("lookback_delta", parse_duration)?);
        let Outcome { data, warnings, .. } =
            self.models.read_series(session, procedure).await.map_err(refusal)?;
        Ok(blocking(move || success(&data.to_json(), &warnings)).await)
    }

    async fn discover(
        &self,
        session: &mut Session,
        parameters: &Parameters,
        listing: Listing,
    ) -> Result<String, Refusal> {
        let selectors: Vec<_> = parameters.all("match[]").map(String::from).collect();
        if selectors.is_empty() && matches!(listing, Listing::Series) {
            return Err(bad_request("the parameter match[] is missing"));
        }
        let range = (
            parameters.bound("start", i64::MIN, "-292273086-")?,
            parameters.bound("end", i64::MAX, "292277025-")?,
        );
        let limit = parameters.optional("limit", str::parse)?.filter(|limit: &usize| *limit > 0);
        let procedure = Discover::new(listing, selectors, range, limit);
        let Outcome { data, warnings, .. } =
            self.models.read_series(session, procedure).await.map_err(refusal)?;
        Ok(blocking(move || success(&json!(data).to_string(), &warnings)).await)
    }
}
