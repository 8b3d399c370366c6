//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub mod device;
pub mod durable;
pub mod logging;
pub mod mirror;
pub mod owner;
pub mod priority;

/// A boxed future is not `Sync`. A released `async fn` that was `Sync` must await it through this wrapper.
pub use sync_wrapper::SyncFuture;
