//! The interface of a wire protocol.
//!
//! A gateway translates requests into service calls, and service errors into its protocol's errors. It runs on
//! [`serve`](crate::serve) for HTTP or [`serve_tcp`](crate::serve_tcp) otherwise.

use crate::Listener;
use async_trait::async_trait;
use std::sync::Arc;

/// One protocol over one context.
#[async_trait]
pub trait Gateway: Send + Sync + 'static {
    /// Its name in events (`via.protocol`), metrics and settings: `s3`, `api`, …
    fn name(&self) -> &'static str;

    /// A one-sentence description for users.
    fn describe(&self) -> &'static str;

    /// Serves `listener` until shutdown, and then finishes the requests in flight.
    async fn serve(self: Arc<Self>, listener: Listener);
}
