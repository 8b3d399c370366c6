//! The HTTP/1.1 client: pooled connections to one endpoint over TCP, TLS or a Unix socket.
//!
//! Paths are sent as given, because object keys may contain `..`. The client follows no redirect, uses no
//! proxy by default and never repeats a request that it has started to write. It limits the time to connect;
//! callers limit the response time.

mod address;
mod connect;
mod proxy;
mod race;
#[cfg(test)]
mod tests;
mod tls;

pub use connect::{Endpoint, TcpEndpoint};
pub use proxy::Proxies;
pub use tls::connect as start_tls;

use crate::boxed::{BoxedBody, box_body};
use bytes::Bytes;
use connect::Connector;
use futures::future::BoxFuture;
use http::header::HOST;
use http::uri::{Authority, Scheme};
use http::{HeaderValue, Request, Response, Uri};
use http_body::Body;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use std::error::Error;
use std::marker::PhantomData;
use std::sync::Arc;
use stead_runtime::{TaskKind, Tasks};

/// The reason that a request failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HttpError {
    /// No connection was established, so the server did not receive the request.
    #[error("{0}")]
    Connect(String),
    /// The request or the response failed. The server may have processed the request.
    #[error("{0}")]
    Transfer(String),
    /// The response body is larger than the limit.
    #[error("the response exceeds the limit of {0} bytes")]
    TooLarge(usize),
}

/// A client for one endpoint, with request bodies of type `B`. Dropping it closes its idle connections.
pub struct HttpClient<B = Full<Bytes>> {
    pool: Pool,
    body: PhantomData<fn(B)>,
}

struct Pool {
    endpoint: Arc<Endpoint>,
    client: Client<Connector, BoxedBody>,
}

impl<B> HttpClient<B>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    /// Creates a client without connecting. Its connections run in `tasks`.
    pub fn new(endpoint: Endpoint, tasks: Tasks) -> Self {
        Self { pool: Pool::new(endpoint, tasks), body: PhantomData }
    }

    /// Checks that the endpoint accepts a connection. A TLS failure has the kind `InvalidData`.
    pub async fn probe(&self) -> std::io::Result<()> {
        self.pool.probe().await
    }

    /// Sends a request, whose URI is a path and query, and adds `Host` if missing. Both bodies are streamed.
    pub async fn send(&self, request: Request<B>) -> Result<Response<Incoming>, HttpError> {
        self.pool.send(request.map(box_body)).await
    }
}

impl Pool {
    fn new(endpoint: Endpoint, tasks: Tasks) -> Self {
        let endpoint = Arc::new(endpoint);
        let client = Client::builder(Executor(tasks)).build(Connector(endpoint.clone()));
        Self { endpoint, client }
    }

    fn probe(&self) -> BoxFuture<'_, std::io::Result<()>> {
        Box::pin(async move { self.endpoint.connect().await.map(drop) })
    }

    fn send(&self, mut request: Request<BoxedBody>) -> BoxFuture<'_, Result<Response<Incoming>, HttpError>> {
        Box::pin(async move {
            self.set_target(&mut request).map_err(|error| HttpError::Connect(error.to_string()))?;
            self.client.request(request).await.map_err(|error| {
                let message = error_chain(error.source().unwrap_or(&error));
                if error.is_connect() { HttpError::Connect(message) } else { HttpError::Transfer(message) }
            })
        })
    }

    fn set_target(&self, request: &mut Request<BoxedBody>) -> http::Result<()> {
        request.headers_mut().entry(HOST).or_insert(HeaderValue::from_str(self.endpoint.authority())?);
        // The scheme and authority are only the pool's key. They are not resolved or sent.
        let mut uri = request.uri().clone().into_parts();
        uri.scheme = Some(Scheme::HTTP);
        uri.authority = Some(Authority::from_static("endpoint"));
        *request.uri_mut() = Uri::from_parts(uri)?;
        Ok(())
    }
}

/// Reads a response body of at most `limit` bytes.
pub async fn read_body(response: Response<Incoming>, limit: usize) -> Result<Bytes, HttpError> {
    match Limited::new(response.into_body(), limit).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(HttpError::TooLarge(limit)),
        Err(error) => Err(HttpError::Transfer(error_chain(&*error))),
    }
}

fn error_chain(error: &dyn Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", error_chain(source)),
        None => error.to_string(),
    }
}

#[derive(Clone)]
struct Executor(Tasks);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, future: F) {
        self.0.spawn(TaskKind::Background, "http client", future);
    }
}
