//! Data that yields its disk space before a write fails.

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
    /// An estimate of the space that discarding everything would free.
    fn discardable_bytes(&self) -> Result<u64, crate::Failure>;

    /// Returns whether anything was dropped.
    async fn discard(&self, reason: Discard) -> Result<bool, crate::Failure>;
}
