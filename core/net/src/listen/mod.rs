//! Server loops: HTTP/1.1 over TCP, TLS and Unix sockets, HTTP/2 over TLS, and [other protocols](serve_tcp).
//!
//! Small responses are sent in one write, without Nagle's delay. Idle connections and stalled requests and responses
//! time out, and the number of connections is limited. Shutdown drains requests in flight, with a timeout. The loops
//! interpret only the forwarding headers, and the [`Service`] produces the response.

mod address;
mod allow;
mod bind;
mod body;
mod connection;
mod http2;
mod linger;
mod local_user;
mod loopback;
mod proxy;
mod serve;
mod source;
mod tcp;
mod upgrade;

pub use address::parse_address;
pub use allow::AllowList;
pub use bind::Listener;
pub use body::{Body, BodyError};
pub(crate) use linger::linger;
pub use local_user::local_user;
pub use loopback::loopback;
pub use proxy::{SECURE_TRANSPORT, TrustedProxies, is_secure, scheme};
pub use serve::serve;
pub use tcp::{Stream, serve_raw_tcp, serve_tcp, serve_unix};
pub use upgrade::{Duplex, Upgrade};

use bytes::Bytes;
use http::{Request, Response};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;
use stead_metrics::Metrics;
use stead_runtime::{Clock, Tasks};

/// The client: the other side of the connection, or the address that a trusted proxy reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The remote address. `None` on a Unix socket, whose only possible peer is the node's owner.
    pub remote: Option<SocketAddr>,
}

impl Peer {
    /// Whether it came through the socket in the data directory.
    pub fn is_local(&self) -> bool {
        self.remote.is_none()
    }
}

/// Handles the requests of one protocol. It is cloned for each request, so cloning must be cheap.
pub trait Service: Clone + Send + Sync + 'static {
    /// The response body. A small one should be ready at the first poll and have an exact size hint, so that it is sent
    /// in one write with the head.
    type Body: http_body::Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>
        + Send
        + Unpin
        + 'static;

    /// Handles one request.
    fn call(&self, peer: Peer, request: Request<Body>) -> impl Future<Output = Response<Self::Body>> + Send;
}

/// Limits of a listener.
#[derive(Clone, Debug)]
pub struct ListenOptions {
    /// The gateway's name, for tasks and metrics.
    pub name: &'static str,
    /// Connections above this get a 503 and are closed.
    pub max_connections: usize,
    /// A request's head must arrive within this.
    pub head_timeout: Duration,
    /// A request's head may have this many bytes; more gets a 431.
    pub head_bytes: usize,
    /// An idle connection is closed after this; after a tenth of it when more than half of
    /// `max_connections` are open.
    pub idle_timeout: Duration,
    /// The timeout for a request or response body that transfers nothing.
    pub body_stall: Duration,
    /// A body must arrive at this many bytes a second, averaged over the time spent waiting for it, once
    /// that is longer than `body_stall`.
    pub body_rate: u64,
    /// At shutdown, requests in flight get this long.
    pub drain: Duration,
}

impl ListenOptions {
    /// The defaults, for the gateway of that name.
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            max_connections: 12_000,
            head_timeout: Duration::from_secs(10),
            head_bytes: 64 << 10,
            idle_timeout: Duration::from_secs(300),
            body_stall: Duration::from_secs(30),
            body_rate: 256,
            drain: Duration::from_secs(20),
        }
    }
}

/// The dependencies of a server loop.
#[derive(Clone)]
pub struct Runtime {
    /// Time.
    pub clock: Clock,
    /// The task group of connections.
    pub tasks: Tasks,
    /// The metrics registry.
    pub metrics: Metrics,
}

/// Raises the limit of open files to the hard limit. Returns the resulting limit.
pub fn raise_open_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    // On failure the soft limit stays, and the caller must lower its connection limit.
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
