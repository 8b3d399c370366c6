//! Frees disk space before a write fails.

use crate::Host;
use futures::future::BoxFuture;
use std::sync::Arc;

/// Why data is discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Discard {
    /// The disk is nearly full. Drop about the older half, and warn; the node asks again if that was not enough.
    LowSpace,
    /// The operator ran `gc --free-now`. Drop everything.
    Requested,
}

/// A module with data that may yield to new writes provides this service, as an `Arc<dyn Discardable>`.
/// Snapshots, versions and bucket history never qualify.
#[crate::async_trait]
pub trait Discardable: Send + Sync {
    /// Returns whether anything was dropped.
    async fn discard(&self, reason: Discard) -> Result<bool, crate::Failure>;
}

/// The node's implementation of [`Host::make_space`].
#[doc(hidden)]
pub trait Reclaim: Send + Sync {
    fn reclaim(self: Arc<Self>, bytes: u64) -> BoxFuture<'static, ()>;
}

impl Host {
    /// Whether `bytes` fit above the disk's reserve. If they do not, the node first frees what it can.
    pub async fn make_space(&self, bytes: u64) -> bool {
        let store = &self.context().store;
        if store.has_space_for(bytes) {
            return true;
        }
        if let Some(node) = self.registry().service::<Arc<dyn Reclaim>>() {
            Arc::clone(&*node).reclaim(bytes).await;
        }
        store.has_space_for(bytes)
    }
}
