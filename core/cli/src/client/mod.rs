//! The client that commands use. It wraps `stead-client`, and converts its errors to [`Failure`]s.
//!
//! It connects over a node's Unix socket, over TCP with signed requests, or to an in-process API if no node runs.

mod find;

pub use find::{ConnectLocal, Needs, TLS_FAILED, find, given_directory, unreachable};
pub use stead_client::{Body, ResponseBody, Url, bytes_body, empty, streamed};

use bytes::{Bytes, BytesMut};
use http::header::USER_AGENT;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use stead_client::{ACTOR_HEADER, BodyError, Error, wire};
use stead_module::Failure;

/// The `User-Agent` header.
const AGENT: &str = concat!("stead/", env!("CARGO_PKG_VERSION"));

/// A client for a node, or for a data directory that was opened offline.
pub struct Client {
    client: stead_client::Client,
    /// Identifies the node uniquely in state files.
    pub identity: String,
}

/// The failure for a response body that ended early.
pub fn interrupted(error: &BodyError) -> Failure {
    Error::Interrupted(error.to_string()).into()
}

impl Client {
    /// Adds the user agent and the local user name to every request.
    pub fn new(client: stead_client::Client, identity: String) -> Self {
        let mut headers = HeaderMap::new();
        headers.insert(USER_AGENT, HeaderValue::from_static(AGENT));
        let actor = utf8_percent_encode(&user_name(), NON_ALPHANUMERIC).to_string();
        if let Ok(actor) = HeaderValue::from_str(&actor) {
            headers.insert(HeaderName::from_static(ACTOR_HEADER), actor);
        }
        Self { client: client.with_headers(headers), identity }
    }

    /// Sends a request. An error response becomes a [`Failure`].
    pub async fn send(&self, request: Request<Body>) -> Result<Response<ResponseBody>, Failure> {
        Ok(self.client.send(request).await?)
    }

    /// Returns the headers of an object.
    pub async fn head(&self, url: impl Fn() -> Url) -> Result<HeaderMap, Failure> {
        Ok(self.client.head(&url()).await?)
    }

    /// Sends a GET request and decodes the JSON response.
    pub async fn get<T: DeserializeOwned>(&self, url: Url) -> Result<T, Failure> {
        Ok(self.client.get(&url).await?)
    }

    /// Fetches all pages of a list.
    pub async fn all<T: DeserializeOwned>(&self, url: Url) -> Result<wire::Page<T>, Failure> {
        Ok(self.client.all(&url).await?)
    }

    /// Sends a POST request and decodes the JSON response.
    pub async fn post<T: DeserializeOwned>(&self, url: Url, value: &impl Serialize) -> Result<T, Failure> {
        Ok(self.client.post(&url, value).await?)
    }

    /// Sends a PUT request and discards the response body.
    pub async fn put(&self, url: Url, value: &impl Serialize) -> Result<(), Failure> {
        Ok(self.client.put_json(&url, value).await?)
    }

    /// Sends a request without a body and discards the response body.
    pub async fn call(&self, method: Method, url: Url) -> Result<(), Failure> {
        Ok(self.client.call(method, &url).await?)
    }

    /// Sends a DELETE request and decodes the JSON response.
    pub async fn delete<T: DeserializeOwned>(&self, url: Url) -> Result<T, Failure> {
        read(self.send(request(Method::DELETE, url, empty())?).await?).await
    }

    /// Runs a long operation. Reports its progress, and returns its result.
    pub async fn steps<T: DeserializeOwned>(
        &self,
        request: Request<Body>,
        progress: impl FnMut(wire::Progress),
    ) -> Result<T, Failure> {
        Ok(self.client.steps(request, progress).await?)
    }
}

/// Builds a request.
pub fn request(method: Method, url: Url, body: Body) -> Result<Request<Body>, Failure> {
    Ok(stead_client::request(method, &url, body)?)
}

/// Builds a request with a JSON body.
pub fn json_request(method: Method, url: Url, value: &impl Serialize) -> Result<Request<Body>, Failure> {
    Ok(stead_client::json_request(method, &url, value)?)
}

/// Decodes a JSON response.
pub async fn read<T: DeserializeOwned>(response: Response<ResponseBody>) -> Result<T, Failure> {
    Ok(stead_client::read(response).await?)
}

/// Reads a whole response body.
pub async fn read_bytes(response: Response<ResponseBody>) -> Result<Bytes, Failure> {
    Ok(stead_client::read_bytes(response).await?)
}

/// Reads a response body line by line.
pub struct LineReader(stead_client::LineReader);

impl LineReader {
    /// Takes the body of a response.
    pub fn new(response: Response<ResponseBody>) -> Self {
        Self(stead_client::LineReader::new(response))
    }

    /// The next line, without its line feed; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<BytesMut>, Failure> {
        Ok(self.0.next().await?)
    }
}

/// The name of the user who runs the command, which the log records.
fn user_name() -> String {
    ["SUDO_USER", "USER", "LOGNAME"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
        .or_else(account)
        .unwrap_or_else(|| format!("uid-{}", rustix::process::geteuid().as_raw()))
}

/// Looks up the effective user in `/etc/passwd`.
fn account() -> Option<String> {
    let own = rustix::process::geteuid().as_raw().to_string();
    let accounts = std::fs::read_to_string("/etc/passwd").ok()?;
    accounts.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == own).then(|| name.to_owned())
    })
}
