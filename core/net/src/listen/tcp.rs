//! The server loop for protocols other than HTTP.

use super::bind::Accepted;
use super::serve::back_off;
use super::{ListenOptions, Listener, Peer, Runtime};
use crate::tls::{Acceptor, TlsStream};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use std::io;
use std::time::Duration;
use stead_runtime::TaskKind;
use tokio::net::TcpStream;
use tokio_util::either::Either;
use tokio_util::task::AbortOnDropHandle;

/// A plain or TLS connection. Flush it after each response, because TLS buffers writes.
pub type Stream = Either<TcpStream, Box<TlsStream>>;

/// Performs the TLS handshake if there is an acceptor.
pub(super) fn handshake(
    stream: TcpStream,
    acceptor: Option<&Acceptor>,
    timeout: Duration,
) -> BoxFuture<'_, io::Result<Stream>> {
    Box::pin(async move {
        let Some(acceptor) = acceptor else {
            return Ok(Either::Left(stream));
        };
        // Boxed to keep the tasks of idle connections small.
        let stream = tokio::time::timeout(timeout, Box::pin(acceptor.accept(stream))).await?;
        let stream = stream.inspect_err(|error| tracing::debug!(%error, "TLS handshake failed"))?;
        Ok(Either::Right(Box::new(stream)))
    })
}

/// Runs `handler` in its own task for each connection of a TCP listener, until shutdown. If the listener
/// requires TLS, the handshake must first complete within `options.head_timeout`.
///
/// Connections beyond `options.max_connections` are closed at once. At shutdown the listener closes, and handlers
/// have `options.drain` to return before they are cancelled. Only the handler knows when its connection is idle, so
/// it applies its own timeouts and should watch `runtime.tasks.shutdown_signal()` between requests.
pub async fn serve_tcp<H, F>(listener: Listener, options: ListenOptions, runtime: Runtime, handler: H)
where
    H: FnOnce(Stream, Peer) -> F + Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (acceptor, timeout) = (listener.tls().map(|tls| tls.acceptor(&[])), options.head_timeout);
    let accept = move |stream, peer| {
        let (acceptor, handler) = (acceptor.clone(), handler.clone());
        async move {
            if let Ok(stream) = handshake(stream, acceptor.as_ref(), timeout).await {
                handler(stream, peer).await;
            }
        }
    };
    serve_raw_tcp(listener, options, runtime, accept).await;
}

/// Like [`serve_tcp`], but the handler gets the socket and must apply [`Listener::tls`] itself.
pub async fn serve_raw_tcp<H, F>(listener: Listener, options: ListenOptions, runtime: Runtime, mut handler: H)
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
                Ok(Accepted::Tcp(_, remote)) if !listener.allow_list().allows(Peer { remote: Some(remote) }) => {
                    runtime.metrics.refused(options.name);
                }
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

/// Runs `handler` in its own task for each connection of a Unix listener. Shutdown cancels all of them.
pub async fn serve_unix<F>(
    listener: Listener,
    runtime: Runtime,
    mut handler: impl FnMut(tokio::net::UnixStream) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let (mut shutdown, mut open) = (runtime.tasks.shutdown_signal(), FuturesUnordered::new());
    loop {
        tokio::select! {
            () = shutdown.wait() => return,
            Some(_) = open.next() => {}
            accepted = listener.accept() => match accepted {
                Ok(Accepted::Unix(stream)) => {
                    open.push(AbortOnDropHandle::new(runtime.tasks.spawn(TaskKind::Connection, "unix", handler(stream))));
                }
                Ok(Accepted::Tcp(..)) => tracing::error!("serve_unix requires a Unix listener"),
                Err(error) => back_off(&error).await,
            },
        }
    }
}
