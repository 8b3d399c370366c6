//! HTTP requests to edges, over the same path that clients use.

use bytes::Bytes;
use http::header::USER_AGENT;
use http::response::Parts;
use http::{Method, Request, Response, StatusCode};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_edge::PROBE_USER_AGENT;
use stead_net::client::{Endpoint, HttpClient, HttpError, TcpEndpoint, read_body};
use stead_runtime::Tasks;

/// The largest response that a probe reads.
pub const MAX_BODY_BYTES: usize = 8 << 20;

/// Keeps a connection pool for each base URL.
pub struct Prober {
    tasks: Tasks,
    ca: Option<PathBuf>,
    clients: Mutex<HashMap<String, Arc<HttpClient>>>,
}

impl Prober {
    pub fn new(tasks: Tasks, ca: Option<PathBuf>) -> Self {
        let clients = Mutex::default();
        Self { tasks, ca, clients }
    }

    /// Closes the idle connections, so that the next probes also test DNS, the listener and the certificate.
    pub fn reconnect(&self) {
        self.clients.lock().clear();
    }

    fn client(&self, base: &str) -> Result<Arc<HttpClient>, HttpError> {
        let mut endpoint =
            TcpEndpoint::from_url(base).map_err(|error| HttpError::Connect(error.to_string()))?;
        endpoint.ca.clone_from(&self.ca);
        let new = || Arc::new(HttpClient::new(Endpoint::Tcp(endpoint), self.tasks.clone()));
        Ok(self.clients.lock().entry(base.into()).or_insert_with(new).clone())
    }

    /// Requests an encoded path.
    pub async fn request(
        &self,
        method: Method,
        base: &str,
        path: &str,
        timeout: Duration,
    ) -> Result<(StatusCode, Bytes), HttpError> {
        let (parts, body) = self.exchange(method, base, path, false, timeout).await?;
        Ok((parts.status, body))
    }

    /// Like [`Self::request`], but returns the headers, and can ask for the file's digest.
    pub async fn exchange(
        &self,
        method: Method,
        base: &str,
        path: &str,
        want_digest: bool,
        timeout: Duration,
    ) -> Result<(Parts, Bytes), HttpError> {
        let mut request = Request::builder().method(method).uri(path).header(USER_AGENT, PROBE_USER_AGENT);
        if want_digest {
            request = request.header("want-repr-digest", "sha-256=10");
        }
        let request =
            request.body(Default::default()).map_err(|error| HttpError::Connect(error.to_string()))?;
        let client = self.client(base)?;
        let exchange = async {
            let (parts, body) = client.send(request).await?.into_parts();
            let response = Response::from_parts(parts.clone(), body);
            Ok((parts, read_body(response, MAX_BODY_BYTES).await?))
        };
        let timed_out = |_| HttpError::Transfer(format!("no response within {} s", timeout.as_secs()));
        tokio::time::timeout(timeout, exchange).await.map_err(timed_out)?
    }
}
