//! Data that yields its disk space before a write fails, and derived data that an erasure must remove.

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
/// Snapshots, versions and bucket history never qualify, but the pins of folders do.
#[crate::async_trait]
pub trait Discardable: Send + Sync {
    /// An estimate of the space that discarding everything would free.
    fn discardable_bytes(&self) -> Result<u64, crate::Failure>;

    /// Returns whether anything was dropped.
    async fn discard(&self, reason: Discard) -> Result<bool, crate::Failure>;
}

/// The states that one request erases from a bucket.
pub struct ErasedStates<'a> {
    /// The bucket.
    pub bucket: &'a str,
    /// Each state after its key.
    pub states: &'a [(String, &'a stead_view::ObjectRecord)],
    /// Whether the caller may erase a key of the bucket.
    pub may_erase: &'a dyn Fn(&str) -> bool,
}

/// Finds the IPFS pins that would keep erased content. Blocking. The module that creates pins declares it.
pub struct FindPins(
    pub  fn(
        &stead_objects::ReadContext,
        &ErasedStates<'_>,
    ) -> Result<Vec<stead_view::Pinned>, stead_objects::ObjectError>,
);

/// A module that keeps data derived from stored content provides this service, as an `Arc<dyn Erasable>`.
#[crate::async_trait]
pub trait Erasable: Send + Sync {
    /// Removes what was derived from content that is no longer stored.
    ///
    /// Every node calls it in its first garbage collection after an erasure or a purge, before it reads the roots.
    /// After an error, the next collection calls it again.
    async fn erase(&self) -> Result<(), crate::Failure>;
}
