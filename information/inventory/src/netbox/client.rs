//! A client of NetBox's REST API.

use crate::NETBOX;
use clap::Args;
use http::{HeaderValue, Method, Request, StatusCode};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;
use stead_module::Failure;
use stead_module::net::client::{Endpoint, HttpClient, TcpEndpoint, read_body};

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 16 << 20;
const MAX_OBJECTS: usize = 50_000;

#[derive(Args)]
pub struct Connection {
    /// NetBox's address
    #[arg(long, env = "NETBOX_URL")]
    url: String,
    /// A file with the API token [default: $NETBOX_TOKEN]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// CA certificates to trust for NetBox, instead of the system's
    #[arg(long, value_name = "FILE")]
    netbox_ca: Option<PathBuf>,
}

pub struct NetBox {
    http: HttpClient,
    base: String,
    authorization: HeaderValue,
}

pub enum Error {
    /// NetBox refused this request. Others may succeed.
    Refused(String),
    /// The token is invalid, or lacks a permission.
    Forbidden(Failure),
    Unavailable(Failure),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(message) => Self::new(NETBOX, message),
            Error::Forbidden(failure) | Error::Unavailable(failure) => failure,
        }
    }
}

impl NetBox {
    pub fn new(Connection { url, token_file, netbox_ca }: Connection) -> Result<Self, Failure> {
        let token = token_file.map_or_else(
            || Ok(std::env::var("NETBOX_TOKEN").unwrap_or_default()),
            |file| stead_cli::read_text(&file, 4096),
        )?;
        let token = token.trim();
        let header = HeaderValue::from_str(&format!(
            "{} {token}",
            if token.starts_with("nbt_") { "Bearer" } else { "Token" }
        ));
        let authorization = header.ok().filter(|_| !token.is_empty()).ok_or_else(|| {
            Failure::usage("an API token is required").next("set NETBOX_TOKEN, or give --token-file")
        })?;
        let (Ok(mut endpoint), Ok(uri)) = (TcpEndpoint::from_url(&url), url.parse::<http::Uri>()) else {
            return Err(Failure::usage(
                "--url must be https://HOST[:PORT][/PATH] or http://HOST[:PORT][/PATH]",
            ));
        };
        endpoint.ca = netbox_ca;
        let http = HttpClient::new(Endpoint::Tcp(endpoint), stead_runtime::Tasks::new());
        Ok(Self {
            http,
            base: uri.path().trim_end_matches('/').trim_end_matches("/api").to_owned(),
            authorization,
        })
    }

    /// `path` follows `/api/`.
    pub async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value, Error> {
        let failure = |cause: &dyn std::fmt::Display| {
            Failure::new(NETBOX, format!("NetBox: {method} /api/{path}: {cause}"))
        };
        let unavailable = |cause: &dyn std::fmt::Display| Error::Unavailable(failure(cause));
        let request = Request::builder()
            .method(&method)
            .uri(format!("{}/api/{path}", self.base))
            .header("authorization", &self.authorization);
        let request = request.header("accept", "application/json").header("content-type", "application/json");
        let request = request
            .body(body.map(Value::to_string).unwrap_or_default().into())
            .map_err(|error| unavailable(&error))?;
        let exchange = async {
            let response = self.http.send(request).await?;
            let status = response.status();
            read_body(response, MAX_RESPONSE_BYTES)
                .await
                .map(|bytes| (status, serde_json::from_slice::<Value>(&bytes)))
        };
        let result = tokio::time::timeout(TIMEOUT, exchange)
            .await
            .map_err(|_| unavailable(&"timed out after 60 s"))?;
        match result.map_err(|error| unavailable(&error))? {
            (status, Ok(json)) if status.is_success() => Ok(json),
            (StatusCode::BAD_REQUEST | StatusCode::CONFLICT, Ok(json)) => {
                Err(Error::Refused(format!("{:.500}", json.to_string())))
            }
            (status, Ok(json)) => {
                let detail = json.get("detail").unwrap_or(&json).to_string();
                let failure = failure(&format_args!("{status}: {detail:.500}"));
                Err(match status {
                    StatusCode::FORBIDDEN => Error::Forbidden(failure),
                    _ => Error::Unavailable(failure),
                })
            }
            (status, Err(_)) => Err(unavailable(&format_args!("{status}, and the response is not JSON"))),
        }
    }

    /// All pages of a list. It pages by offset, because the `next` links are wrong behind some proxies.
    pub async fn list(&self, endpoint: &str, filter: &[(&str, String)]) -> Result<Vec<Value>, Error> {
        let (query, mut all) =
            (url::form_urlencoded::Serializer::new(String::new()).extend_pairs(filter).finish(), Vec::new());
        loop {
            let mut page = self
                .send(Method::GET, &format!("{endpoint}/?limit=250&offset={}&{query}", all.len()), None)
                .await?;
            let Value::Array(results) = page.get_mut("results").map(Value::take).unwrap_or_default() else {
                return Err(Error::Unavailable(
                    Failure::new(NETBOX, format!("/api/{endpoint}/ is not a NetBox list"))
                        .next("check --url"),
                ));
            };
            let is_last = results.is_empty() || page["next"].is_null();
            all.extend(results);
            if is_last {
                return Ok(all);
            }
            if all.len() > MAX_OBJECTS {
                return Err(Error::Refused(format!(
                    "limit exceeded: /api/{endpoint}/ has more than {MAX_OBJECTS} objects"
                )));
            }
        }
    }
}
