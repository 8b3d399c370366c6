//! Endpoints, and the connector that opens connections to them.

use super::proxy::Proxy;
use super::{address, race, tls};
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use std::io::{Error, ErrorKind, Result};
use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio::time::timeout;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The server that a client connects to.
#[derive(Clone, Debug)]
pub enum Endpoint {
    /// A Unix socket.
    Unix(PathBuf),
    /// A TCP server.
    Tcp(TcpEndpoint),
}

/// A TCP server and the options for connecting to it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TcpEndpoint {
    /// `HOST[:PORT]`. The default port is 80, or 443 with TLS.
    pub authority: String,
    /// Whether to use TLS.
    pub tls: bool,
    /// A PEM file of certificate authorities that replace the system's.
    pub ca: Option<PathBuf>,
    /// If false, a host that resolves to any non-public address is refused.
    pub allow_private: bool,
    /// The timeout for name resolution and for each connection attempt.
    pub connect_timeout: Duration,
    pub(super) proxy: Option<Arc<Proxy>>,
}

impl TcpEndpoint {
    /// Plain HTTP to a public or private address, with a connect timeout of 10 seconds.
    pub fn new(authority: &str) -> Self {
        Self {
            authority: authority.to_owned(),
            tls: false,
            ca: None,
            allow_private: true,
            connect_timeout: CONNECT_TIMEOUT,
            proxy: None,
        }
    }

    /// The server of an `http://` or `https://` URL. The path and query are ignored, and credentials are refused.
    pub fn from_url(url: &str) -> Result<Self> {
        let invalid =
            || Error::new(ErrorKind::InvalidInput, "expected https://HOST[:PORT] or http://HOST[:PORT]");
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(invalid());
        };
        let endpoint = Self { tls: scheme == "https", ..Self::new(authority.as_str()) };
        if endpoint.authority.contains('@') || endpoint.host_and_port()?.0.is_empty() {
            return Err(invalid());
        }
        Ok(endpoint)
    }

    /// The scheme and authority, as a URL.
    pub fn origin(&self) -> String {
        format!("{}://{}", if self.tls { "https" } else { "http" }, self.authority)
    }

    /// The host, without brackets, and the port.
    pub(super) fn host_and_port(&self) -> Result<(&str, u16)> {
        let authority = self.authority.as_str();
        let only_ipv6 = authority.ends_with(']') || authority.parse::<Ipv6Addr>().is_ok();
        let (host, port) = authority.rsplit_once(':').filter(|_| !only_ipv6).unwrap_or((authority, ""));
        let port = match port {
            "" if self.tls => 443,
            "" => 80,
            port => port.parse().map_err(|_| Error::new(ErrorKind::InvalidInput, "invalid port"))?,
        };
        Ok((host.trim_matches(['[', ']']), port))
    }

    /// Resolves the host once and connects to the checked addresses, so DNS rebinding cannot bypass the check.
    async fn connect(&self, host: &str, port: u16) -> Result<Box<dyn Stream>> {
        let addresses = self.resolve(host, port).await?;
        self.check_public(host, &addresses)?;
        let connect = |address: SocketAddr| async move {
            let action = format!("connect to {address}");
            self.attempt(&action, TcpStream::connect(address)).await
        };
        let result = race::first_connection(addresses, connect).await;
        let stream = result.ok_or_else(|| Error::other(format!("{host} has no address")))??;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }

    /// The proxy resolves the host itself. Many networks with a proxy resolve no public names, so only an
    /// answer with a private address is an error here.
    async fn connect_through(&self, proxy: &Proxy, host: &str, port: u16) -> Result<Box<dyn Stream>> {
        if !self.allow_private {
            match self.resolve(host, port).await {
                Ok(addresses) => self.check_public(host, &addresses)?,
                Err(error) => tracing::debug!(%error, "leaving name resolution to the proxy"),
            }
        }
        let action = format!("connect to {host} through the proxy {}", proxy.server.authority);
        self.attempt(&action, proxy.tunnel()).await
    }

    async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
        let lookup = lookup_host((host, port));
        Ok(self.attempt(&format!("resolve {host}"), lookup).await?.collect())
    }

    fn check_public(&self, host: &str, addresses: &[SocketAddr]) -> Result<()> {
        let private = addresses.iter().map(|address| address.ip()).find(|ip| !address::is_public(*ip));
        if !self.allow_private
            && let Some(ip) = private
        {
            return Err(Error::other(format!(
                "{host} is {ip}, which is not a public address: set allow_private = true to allow it"
            )));
        }
        Ok(())
    }

    /// Runs one step under the connect timeout and names it in the error.
    async fn attempt<T>(&self, action: &str, step: impl Future<Output = Result<T>>) -> Result<T> {
        let result = timeout(self.connect_timeout, step).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        result.map_err(|error| Error::new(error.kind(), format!("cannot {action}: {error}")))
    }
}

impl Endpoint {
    /// A TCP endpoint with the defaults of [`TcpEndpoint::new`].
    pub fn tcp(authority: &str) -> Self {
        Self::Tcp(TcpEndpoint::new(authority))
    }

    pub(super) fn authority(&self) -> &str {
        match self {
            Self::Unix(_) => "stead",
            Self::Tcp(tcp) => &tcp.authority,
        }
    }

    pub(super) async fn connect(&self) -> Result<Box<dyn Stream>> {
        let tcp = match self {
            Self::Unix(path) => {
                let stream = timeout(CONNECT_TIMEOUT, UnixStream::connect(path)).await??;
                crate::unix::enlarge_send_buffer(&stream);
                return Ok(Box::new(stream));
            }
            Self::Tcp(tcp) => tcp,
        };
        let (host, port) = tcp.host_and_port()?;
        let stream = match &tcp.proxy {
            Some(proxy) => tcp.connect_through(proxy, host, port).await?,
            None => tcp.connect(host, port).await?,
        };
        if tcp.tls {
            let stream = tls::handshake(stream, host, tcp.ca.clone()).await;
            return Ok(Box::new(stream.map_err(|reason| Error::new(ErrorKind::InvalidData, reason))?));
        }
        Ok(stream)
    }
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

#[derive(Clone)]
pub(super) struct Connector(pub Arc<Endpoint>);

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let endpoint = self.0.clone();
        Box::pin(async move { endpoint.connect().await.map(TokioIo::new) })
    }
}
