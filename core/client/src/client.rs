//! The API client.

use crate::connect::{Address, Connections};
use crate::request::{Body, Url, empty, json_request, request};
use crate::wire::{self, Problem};
use crate::{Error, Key, LineReader};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Method, Request, Response};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use std::sync::Arc;
use stead_net::client::TcpEndpoint;

/// A failure to read a body, from any transport.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;
/// The body of a response.
pub type ResponseBody = UnsyncBoxBody<Bytes, BodyError>;

/// Delivers requests to a node, over a connection or within the process.
pub trait Transport: Send + Sync {
    /// Sends a request. An HTTP error status is not an error here.
    fn send(&self, request: Request<Body>) -> BoxFuture<'_, Result<Response<ResponseBody>, Error>>;
}

/// A client for one node. Clones share a connection pool.
#[derive(Clone)]
pub struct Client {
    transport: Arc<dyn Transport>,
    headers: HeaderMap,
}

impl Client {
    /// Creates a client that uses this transport.
    pub fn new(transport: Arc<dyn Transport>) -> Self {
        Self { transport, headers: HeaderMap::new() }
    }

    /// Connects to a node's Unix socket, `<data>/stead.sock`.
    pub async fn at_socket(path: &Path) -> std::io::Result<Self> {
        Self::at(Address::Socket(path.to_owned())).await
    }

    /// Connects to `https://HOST[:PORT]` or `http://HOST[:PORT]`. `ca` is a PEM file that replaces the system's CAs.
    ///
    /// # Errors
    /// The kind is `InvalidInput` for a bad URL, and `InvalidData` for a TLS failure.
    pub async fn at_url(url: &str, key: Key, ca: Option<&Path>) -> std::io::Result<Self> {
        let mut server = TcpEndpoint::from_url(url)?;
        if !server.origin().eq_ignore_ascii_case(url.trim_end_matches('/')) {
            return Err(std::io::Error::new(
                std::io::ErrorKind::InvalidInput,
                "the URL must not have a path or query",
            ));
        }
        server.ca = ca.map(Path::to_owned);
        Self::at(Address::Tcp(server, key.signer())).await
    }

    async fn at(address: Address) -> std::io::Result<Self> {
        let connections = Connections::new(address);
        connections.probe().await?;
        Ok(Self::new(Arc::new(connections)))
    }

    /// Sets default headers for every request, such as `user-agent`.
    pub fn with_headers(mut self, headers: HeaderMap) -> Self {
        self.headers = headers;
        self
    }

    /// Sends a request. An error response becomes [`Error::Refused`].
    pub async fn send(&self, request: Request<Body>) -> Result<Response<ResponseBody>, Error> {
        self.exchange(request).await
    }

    fn exchange(&self, mut request: Request<Body>) -> BoxFuture<'_, Result<Response<ResponseBody>, Error>> {
        Box::pin(async move {
            for (name, value) in &self.headers {
                request.headers_mut().entry(name).or_insert_with(|| value.clone());
            }
            let response = self.transport.send(request).await?;
            if response.status().is_success() {
                return Ok(response);
            }
            Err(refusal(response).await)
        })
    }

    /// Returns the headers of an object.
    pub async fn head(&self, url: &Url) -> Result<HeaderMap, Error> {
        match self.send(request(Method::HEAD, url, empty())?).await {
            Ok(response) => Ok(response.into_parts().0.headers),
            // A response to HEAD has no body, so only a GET returns the cause.
            Err(_) => {
                let response = self.send(request(Method::GET, url, empty())?).await?;
                Ok(response.into_parts().0.headers)
            }
        }
    }

    /// Sends a GET request and decodes the JSON response.
    pub async fn get<T: DeserializeOwned>(&self, url: &Url) -> Result<T, Error> {
        read(self.send(request(Method::GET, url, empty())?).await?).await
    }

    /// Fetches all pages of a list.
    pub async fn all<T: DeserializeOwned>(&self, url: &Url) -> Result<wire::Page<T>, Error> {
        let url = url.clone().with("limit", "1000");
        let mut all: wire::Page<T> = self.get(&url).await?;
        while let Some(next) = all.next.take() {
            let page: wire::Page<T> = self.get(&url.clone().with("cursor", &next)).await?;
            all.items.extend(page.items);
            all.next = page.next;
        }
        Ok(all)
    }

    /// Sends a POST request and decodes the JSON response.
    pub async fn post<T: DeserializeOwned>(&self, url: &Url, value: &impl Serialize) -> Result<T, Error> {
        read(self.send(json_request(Method::POST, url, value)?).await?).await
    }

    /// Sends a PUT request and discards the response body.
    pub async fn put_json(&self, url: &Url, value: &impl Serialize) -> Result<(), Error> {
        let response = self.send(json_request(Method::PUT, url, value)?).await?;
        drop(response.into_body().collect().await);
        Ok(())
    }

    /// Sends a request without a body and discards the response body.
    pub async fn call(&self, method: Method, url: &Url) -> Result<(), Error> {
        let response = self.send(request(method, url, empty())?).await?;
        // Read to the end, so that the connection can be used again.
        drop(response.into_body().collect().await);
        Ok(())
    }

    /// Runs a long operation. Reports its progress, and returns its result.
    pub async fn steps<T: DeserializeOwned>(
        &self,
        request: Request<Body>,
        mut progress: impl FnMut(wire::Progress),
    ) -> Result<T, Error> {
        let mut lines = LineReader::new(self.send(request).await?);
        while let Some(line) = lines.next().await? {
            match serde_json::from_slice(&line).map_err(invalid_response)? {
                wire::Step::Progress(step) => progress(step),
                wire::Step::Result(result) => return Ok(result),
                wire::Step::Error(problem) => return Err(Error::Refused(Box::new(problem))),
            }
        }
        Err(Error::Interrupted("the stream ended without a result".into()))
    }
}

fn invalid_response(error: serde_json::Error) -> Error {
    Error::InvalidResponse(format!("invalid response from the node: {error}"))
}

/// Decodes a JSON response.
pub async fn read<T: DeserializeOwned>(response: Response<ResponseBody>) -> Result<T, Error> {
    serde_json::from_slice(&read_bytes(response).await?).map_err(invalid_response)
}

/// Reads a whole response body.
pub async fn read_bytes(response: Response<ResponseBody>) -> Result<Bytes, Error> {
    let body = response.into_body().collect().await;
    Ok(body.map_err(|e| Error::Interrupted(e.to_string()))?.to_bytes())
}

async fn refusal(response: Response<ResponseBody>) -> Error {
    let status = response.status();
    if response.headers().contains_key(stead_net::tls::REQUIRED_HEADER) {
        return Error::Invalid("the node requires TLS: use an https:// URL".into());
    }
    match read_bytes(response).await.map(|bytes| serde_json::from_slice::<Problem>(&bytes)) {
        Ok(Ok(problem)) => Error::Refused(Box::new(problem)),
        _ => Error::InvalidResponse(match status.as_u16() {
            413 => format!("a proxy refused the request with {status}: raise its limit on request bodies"),
            403 => format!("the node or a proxy returned {status}: check the allow list in api.allow"),
            502..=504 => format!("a proxy returned {status}: check that the node behind it is running"),
            _ => format!("the node returned {status} without details"),
        }),
    }
}
