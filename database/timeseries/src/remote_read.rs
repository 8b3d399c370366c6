//! Prometheus remote read, with responses of the type `SAMPLES`.

use crate::query::{MAX_REQUEST_BYTES, refusal};
use crate::remote_write::{Label, Sample, TimeSeries};
use crate::server::{Refusal, Server, bad_request, database_parameter, decompress};
use bytes::Bytes;
use http::header::{self, HeaderValue};
use http::request::Parts;
use http::{Response, StatusCode};
use http_body_util::Full;
use prost::Message;
use prost::encoding::{bytes as bytes_field, message as message_field};
use stead_database::Session;
use stead_models::series::prometheus::Export;
use stead_module::net::{Peer, listen};
use stead_promql::{MatchOp, MatcherSpec, Series};
use stead_runtime::blocking;

/// Requests that are served at once, which bounds their memory. Others wait.
pub const MAX_READS: usize = 2;
const MAX_QUERIES: usize = 100;
const MAX_RESPONSE_BYTES: usize = 64 << 20;
const SAMPLES_RESPONSE: i32 = 0;
/// The number of the only field of `ReadResponse`, and of `QueryResult`.
const LIST_FIELD: u32 = 1;

#[derive(Message)]
struct ReadRequest {
    #[prost(message, repeated, tag = "1")]
    queries: Vec<Query>,
    #[prost(int32, repeated, tag = "2")]
    accepted_response_types: Vec<i32>,
}

#[derive(Message)]
struct Query {
    #[prost(int64, tag = "1")]
    start_ms: i64,
    #[prost(int64, tag = "2")]
    end_ms: i64,
    #[prost(message, repeated, tag = "3")]
    matchers: Vec<LabelMatcher>,
}

#[derive(Message)]
struct LabelMatcher {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(string, tag = "2")]
    name: String,
    #[prost(string, tag = "3")]
    value: String,
}

/// Matchers and a range in milliseconds.
type Selection = (Vec<MatcherSpec>, (i64, i64));

fn decode(body: Bytes) -> Result<Vec<Selection>, Refusal> {
    let invalid =
        |cause: &dyn std::fmt::Display| bad_request(format!("invalid remote read request: {cause}"));
    if snap::raw::decompress_len(&body).is_ok_and(|length| length > MAX_REQUEST_BYTES) {
        return Err(invalid(&"it is too large"));
    }
    let request = ReadRequest::decode(decompress(body, "snappy")?).map_err(|error| invalid(&error))?;
    let accepted = &request.accepted_response_types;
    if !accepted.is_empty() && !accepted.contains(&SAMPLES_RESPONSE) {
        return Err(invalid(&"only the response type SAMPLES is supported"));
    }
    if request.queries.len() > MAX_QUERIES {
        return Err(invalid(&format_args!("it has more than {MAX_QUERIES} queries")));
    }
    let matcher = |matcher: LabelMatcher| {
        let op = match matcher.kind {
            0 => MatchOp::Equal,
            1 => MatchOp::NotEqual,
            2 => MatchOp::Regex,
            3 => MatchOp::NotRegex,
            _ => return Err(invalid(&"unknown matcher type")),
        };
        Ok((matcher.name, op, matcher.value))
    };
    let selection = |query: Query| {
        let matchers = query.matchers.into_iter().map(matcher).collect::<Result<_, _>>()?;
        Ok((matchers, (query.start_ms, query.end_ms)))
    };
    request.queries.into_iter().map(selection).collect()
}

/// Appends series to an encoded `QueryResult`.
fn encode(page: Vec<Series>, mut result: Vec<u8>) -> Vec<u8> {
    for (labels, samples) in page {
        let label = |(name, value): (&str, &str)| Label { name: name.into(), value: value.into() };
        let series = TimeSeries {
            labels: labels.iter().map(label).collect(),
            samples: samples
                .into_iter()
                .map(|(timestamp_ms, value)| Sample { value, timestamp_ms })
                .collect(),
        };
        message_field::encode(LIST_FIELD, &series, &mut result);
    }
    result
}

impl Server {
    pub async fn remote_read(
        &self,
        peer: Peer,
        parts: &Parts,
        body: listen::Body,
    ) -> Result<Response<Full<Bytes>>, Refusal> {
        let caller = self.authenticate(peer, parts).await?;
        let mut session = self.databases.connect(caller.clone(), &database_parameter(parts)?).await?;
        let body = self.read_body(&caller, body, MAX_REQUEST_BYTES).await?;
        let selections = blocking(move || decode(body)).await?;
        let _permit = self.reads.acquire().await;
        let mut message = Vec::new();
        for selection in selections {
            let budget = MAX_RESPONSE_BYTES.saturating_sub(message.len());
            let result = self.export(&mut session, selection, budget).await?;
            message = blocking(move || {
                bytes_field::encode(LIST_FIELD, &result, &mut message);
                message
            })
            .await;
        }
        let body = blocking(move || snap::raw::Encoder::new().compress_vec(&message)).await;
        let body = body.map_err(|error| Refusal(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
        let mut response = Response::new(Full::from(body));
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("snappy"));
        Ok(response)
    }

    /// Returns an encoded `QueryResult` of at most `budget` bytes.
    async fn export(
        &self,
        session: &mut Session,
        (matchers, range): Selection,
        budget: usize,
    ) -> Result<Vec<u8>, Refusal> {
        let (mut result, mut after) = (Vec::new(), None);
        loop {
            let procedure = Export::new(matchers.clone(), range, after);
            let outcome = self.models.read_series(session, procedure).await.map_err(refusal)?;
            // The protocol cannot mark a result as incomplete.
            if !outcome.warnings.is_empty() {
                let message = "retention has merged samples of this range into rollups, which remote read \
                               cannot return; select a later range, or query Stead with PromQL";
                return Err(Refusal(StatusCode::UNPROCESSABLE_ENTITY, message.into()));
            }

            let (page, has_more) = outcome.data;
            after = page.last().map(|(labels, _)| labels.clone());
            result = blocking(move || encode(page, result)).await;
            if result.len() > budget {
                let message = "the response exceeds 64 MiB: select fewer series or a shorter range";
                return Err(Refusal(StatusCode::UNPROCESSABLE_ENTITY, message.into()));
            }
            if !has_more {
                return Ok(result);
            }
        }
    }
}
