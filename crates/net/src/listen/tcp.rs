//! The server loop for protocols other than HTTP.

use super::bind::Accepted;
use super::serve::back_off;
use super::{ListenOptions, Listener, Peer, Runtime};
use futures::stream::{FuturesUnordered, StreamExt};
use stead_runtime::TaskKind;
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;

/// Runs `handler` in its own task for each connection of a TCP listener, until shutdown.
///
/// Connections beyond `options.max_connections` are closed at once. At shutdown the listener closes, and handlers
/// have `options.drain` to return before they are cancelled. Only the handler knows when its connection is idle, so
/// it applies its own timeouts and should watch `runtime.tasks.shutdown_signal()` between requests.
pub async fn serve_tcp<H, F>(listener: Listener, options: ListenOptions, runtime: Runtime, mut handler: H)
where
    H: FnMut(TcpStream, Peer) -> F,
    F: Future<Output = ()> + Send + 'static,
{
    let gauge = runtime.metrics.connections(options.name);
    let mut shutdown = runtime.tasks.shutdown_signal();
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            () = shutdown.wait() => break,
            Some(_) = open.next() => { gauge.dec(); }
            accepted = listener.accept() => match accepted {
                Ok(Accepted::Tcp(stream, remote)) if open.len() < options.max_connections => {
                    gauge.inc();
                    let connection = handler(stream, Peer { remote: Some(remote) });
                    let task = runtime.tasks.spawn(TaskKind::Connection, options.name, connection);
                    open.push(AbortOnDropHandle::new(task));
                }
                Ok(Accepted::Tcp(..)) => runtime.metrics.refused(options.name),
                Ok(Accepted::Unix(_)) => tracing::error!(options.name, "serve_tcp requires a TCP listener"),
                Err(error) => back_off(&error).await,
            },
        }
    }
    drop(listener);
    let remaining = open.len() as i64;
    // The timeout drops the handles, which cancels the handlers that are still running.
    let _ = tokio::time::timeout(options.drain, open.count()).await;
    gauge.dec_by(remaining);
}
