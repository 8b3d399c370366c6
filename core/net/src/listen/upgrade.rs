//! Hands an HTTP/1.1 connection to another protocol, such as WebSocket.

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection of any transport.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

type Handler = Box<dyn FnOnce(Box<dyn Duplex>, Bytes) -> BoxFuture<'static, ()> + Send>;

/// An extension for a response with status 101. Once the response is sent, the handler gets the connection and the
/// bytes that were already read from it. The connection has no idle timeout, so the handler must watch for shutdown.
#[derive(Clone)]
pub struct Upgrade(Arc<Mutex<Option<Handler>>>);

impl Upgrade {
    /// Wraps a handler.
    pub fn new(
        handler: impl FnOnce(Box<dyn Duplex>, Bytes) -> BoxFuture<'static, ()> + Send + 'static,
    ) -> Self {
        Self(Arc::new(Mutex::new(Some(Box::new(handler)))))
    }

    pub(super) async fn run(self, connection: Box<dyn Duplex>, read: Bytes) {
        let handler = self.0.lock().take();
        if let Some(handler) = handler {
            handler(connection, read).await;
        }
    }
}
