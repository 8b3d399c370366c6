//! An HTTP/1.1 server for static files. It does not use hyper, which cannot call `sendfile`.

mod conditions;
mod connection;
mod index;
mod media_type;
mod request;
mod response;
mod routes;
mod transport;

use crate::Server;
use crate::limits::ClientLimit;
use bytes::Bytes;
use conditions::{Selection, Validators};
use futures::future::BoxFuture;
use std::sync::Arc;
use stead_net::listen::{TrustedProxies, raise_open_files, serve_raw_tcp};
use stead_net::tls::Acceptor;
use stead_net::{ListenOptions, Listener, Peer};
use tokio::sync::Semaphore;

/// Responds with the node's name.
pub const HEALTH_PATH: &str = "/_stead/health";
/// Requests with this `User-Agent` do not count as demand.
pub const PROBE_USER_AGENT: &str = "stead-probe";

const MAX_CONNECTIONS: u64 = 4096;
/// The memory for large request bodies, and separately for large index pages.
const BUDGET_BYTES: usize = 32 << 20;
/// Bodies and pages up to this size work even when the budget is exhausted.
const UNBUDGETED_BYTES: usize = 64 << 10;

/// Handles every request except `GET` and `HEAD` inside an assigned project. `None` selects the default response.
pub type Hook = Arc<
    dyn Fn(Peer, http::Request<Bytes>) -> BoxFuture<'static, Option<http::Response<Bytes>>> + Send + Sync,
>;

/// The state that the connections of one listener share.
struct Endpoint {
    server: Arc<Server>,
    options: ListenOptions,
    hook: Option<Hook>,
    tls: Option<Acceptor>,
    proxies: TrustedProxies,
    clients: ClientLimit,
    body_budget: Semaphore,
    page_budget: Arc<Semaphore>,
}

impl Server {
    /// Serves HTTP until shutdown, with the listener's TLS and trusted proxies.
    pub async fn serve_http(
        self: Arc<Self>,
        listener: Listener,
        mut options: ListenOptions,
        hook: Option<Hook>,
    ) {
        // A download needs two descriptors, and a node has two such listeners.
        let limit = MAX_CONNECTIONS.min(raise_open_files() / 5);
        options.max_connections = options.max_connections.min(limit as usize);
        let runtime = self.runtime.clone();
        let endpoint = Arc::new(Endpoint {
            server: self,
            options: options.clone(),
            hook,
            tls: listener.tls().map(|tls| tls.acceptor(&["http/1.1", "http/1.0"])),
            proxies: listener.proxies().clone(),
            clients: ClientLimit::new(options.max_connections),
            body_budget: Semaphore::new(BUDGET_BYTES),
            page_budget: Arc::new(Semaphore::new(BUDGET_BYTES)),
        });
        serve_raw_tcp(listener, options, runtime, |stream, peer| {
            let endpoint = endpoint.clone();
            async move {
                if let Err(error) = connection::serve(&endpoint, stream, peer).await {
                    tracing::trace!(%error, "HTTP connection ended");
                }
            }
        })
        .await;
    }
}

/// For fuzzing: panics if `input` parses to a path outside the root, or to a range outside a file of `size` bytes.
#[doc(hidden)]
pub fn check_request_parser(input: &[u8], size: u64) {
    let Ok(Some(head)) = request::Head::parse(input) else {
        return;
    };
    assert!(head.head_bytes <= input.len());
    assert!(head.path.relative().is_relative());
    assert!(head.path.as_bytes().split(|byte| *byte == b'/').all(|name| name != b".." && !name.contains(&0)));
    if let Selection::Ranges(ranges) = Validators::new(0, size).select(&head) {
        assert!(ranges.iter().all(|range| range.start < range.end && range.end <= size));
        assert!(ranges.iter().map(|range| range.end - range.start).sum::<u64>() <= size);
    }
}
