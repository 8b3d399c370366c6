//! Tunnels TLS connections through the HTTP proxy that the environment names.

use super::connect::{Connector, Endpoint, Stream, TcpEndpoint};
use super::error_chain;
use http::{HeaderValue, Uri};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use std::io::{Error, Result};
use std::net::IpAddr;
use std::sync::Arc;
use tower_service::Service;

/// The rules of `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`.
pub struct Proxies(pub(super) Matcher);

impl Proxies {
    /// Reads the variables, in upper or lower case.
    pub fn from_env() -> Self {
        Self(Matcher::from_env())
    }

    /// Routes the endpoint through its proxy, if it has one. Plain HTTP and loopback hosts stay direct.
    pub fn apply(&self, endpoint: &mut TcpEndpoint) -> Result<()> {
        let (host, _) = endpoint.host_and_port()?;
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if !endpoint.tls || is_loopback {
            return Ok(());
        }
        let target: Uri = endpoint.origin().parse().map_err(Error::other)?;
        let Some(found) = self.0.intercept(&target) else {
            return Ok(());
        };
        let server = TcpEndpoint::from_url(&found.uri().to_string())
            .map_err(|error| Error::other(format!("unsupported HTTPS_PROXY or ALL_PROXY: {error}")))?;
        endpoint.proxy = Some(Arc::new(Proxy { server, target, authorization: found.basic_auth().cloned() }));
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Proxy {
    pub server: TcpEndpoint,
    target: Uri,
    /// Marked as sensitive, so `Debug` hides it.
    authorization: Option<HeaderValue>,
}

impl Proxy {
    /// Opens a connection to the target with `CONNECT`.
    pub async fn tunnel(&self) -> Result<Box<dyn Stream>> {
        // The connector has a fixed endpoint, and ignores the proxy's URI.
        let connector = Connector(Arc::new(Endpoint::Tcp(self.server.clone())));
        let mut tunnel = Tunnel::new(Uri::default(), connector);
        if let Some(authorization) = &self.authorization {
            tunnel = tunnel.with_auth(authorization.clone());
        }
        match tunnel.call(self.target.clone()).await {
            Ok(stream) => Ok(stream.into_inner()),
            Err(error) => Err(Error::other(error_chain(&error))),
        }
    }
}
