//! The transport to a node: its Unix socket, or HTTP or HTTPS with signed requests.

use crate::{Body, BodyError, Error, ResponseBody, Transport};
use futures::future::BoxFuture;
use http::header::{CONTENT_LENGTH, HOST};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::Body as _;
use http_body_util::BodyExt;
use std::path::PathBuf;
use stead_event::{Timestamp, cids};
use stead_net::client::{Endpoint, HttpClient, HttpError, TcpEndpoint};
use stead_runtime::{Clock, Tasks};
use stead_sigv4::{Signer, UNSIGNED_PAYLOAD};

/// The address of a node.
pub(crate) enum Address {
    /// A Unix socket.
    Socket(PathBuf),
    /// The server and the request signer.
    Tcp(TcpEndpoint, Signer),
}

/// Pooled connections to one node.
pub(crate) struct Connections {
    address: Address,
    clock: Clock,
    client: HttpClient<Body>,
}

impl Connections {
    pub(crate) fn new(address: Address) -> Self {
        let endpoint = match &address {
            Address::Socket(path) => Endpoint::Unix(path.clone()),
            Address::Tcp(server, _) => Endpoint::Tcp(server.clone()),
        };
        Self { address, clock: Clock::system(), client: HttpClient::new(endpoint, Tasks::new()) }
    }

    /// Checks that the node accepts a connection.
    pub(crate) async fn probe(&self) -> std::io::Result<()> {
        self.client.probe().await
    }

    async fn exchange(&self, mut request: Request<Body>) -> Result<Response<ResponseBody>, Error> {
        self.prepare(&mut request).await?;
        let response = self.client.send(request).await.map_err(|error| {
            Error::Unreachable(match error {
                HttpError::Connect(_) => format!("{} is unreachable: {error}", self.name()),
                _ => format!("the request to {} failed: {error}", self.name()),
            })
        })?;
        Ok(response.map(|body| body.map_err(BodyError::from).boxed_unsync()))
    }

    fn name(&self) -> String {
        match &self.address {
            Address::Socket(path) => path.display().to_string(),
            Address::Tcp(server, _) => server.origin(),
        }
    }

    /// Adds the content length and, over TCP, the signature.
    async fn prepare(&self, request: &mut Request<Body>) -> Result<(), Error> {
        let size = request.body().size_hint().exact();
        if let Some(size) = size {
            request.headers_mut().insert(CONTENT_LENGTH, size.into());
        }
        let Address::Tcp(TcpEndpoint { authority: host, .. }, signer) = &self.address else {
            return Ok(());
        };
        let host =
            HeaderValue::from_str(host).map_err(|_| Error::Invalid(format!("{host:?} is not a host")))?;
        let hash = match size {
            Some(size) if size <= 64 << 10 => hash_body(request).await?,
            _ => UNSIGNED_PAYLOAD.to_owned(),
        };
        // Only the required headers are signed, because a reverse proxy may change the others.
        let mut signed = HeaderMap::from_iter([(HOST, host)]);
        let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
        let now = Timestamp::from_micros(self.clock.now_micros());
        signer
            .sign(request.method(), path, query, &mut signed, &hash, now)
            .map_err(|e| Error::Invalid(format!("the request cannot be signed: {e}")))?;
        request.headers_mut().extend(signed);
        Ok(())
    }
}

impl Transport for Connections {
    fn send(&self, request: Request<Body>) -> BoxFuture<'_, Result<Response<ResponseBody>, Error>> {
        Box::pin(self.exchange(request))
    }
}

/// Reads a small body to hash it, and puts it back.
async fn hash_body(request: &mut Request<Body>) -> Result<String, Error> {
    let body = std::mem::replace(request.body_mut(), crate::empty());
    let bytes = body.collect().await.map_err(|e| Error::Source(e.to_string()))?.to_bytes();
    let hash = cids::digest(&cids::raw(&bytes)).unwrap_or_default();
    *request.body_mut() = crate::bytes_body(bytes);
    Ok(hex::encode(hash))
}
