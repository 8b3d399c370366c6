//! Closes an endpoint within a time limit.

use iroh::Endpoint;
use std::time::Duration;

/// iroh can wait a minute for its connections to close, and a node must stop even if its peers do not respond.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Closes all connections of `endpoint`, and waits until the peers know or the time limit is reached.
///
/// A background task that nobody waits for should call `Endpoint::close` instead, because iroh skips its clean-up if the
/// wait is cut short.
pub(super) async fn close_endpoint(endpoint: &Endpoint) {
    if tokio::time::timeout(TIMEOUT, endpoint.close()).await.is_err() {
        tracing::warn!("the connections to peers did not close in time");
    }
}
