//! Size of the history, for status. Measuring takes a table scan, so slow measurements are cached.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use stead_event::Timestamp;
use stead_objects::ReadContext;
use stead_runtime::blocking;
use stead_view::ViewError;

/// Scans faster than this are not cached.
const CHEAP_SCAN: Duration = Duration::from_millis(20);
/// A result stays valid for this multiple of the remaining scan time, which bounds the cost of polling.
const CACHE_FACTOR: u32 = 50;

#[derive(Clone, Copy)]
struct Measurement {
    bytes: u64,
    expires: Instant,
    /// The cutoff of the last GC before the scan. A later GC invalidates the measurement.
    pruned_before: Option<Timestamp>,
}

/// The last measurement.
#[derive(Default)]
pub(super) struct HistorySize(Mutex<Option<Measurement>>);

impl HistorySize {
    /// Total size of the deleted and overwritten objects that history retains.
    pub async fn bytes(&self, read: &ReadContext) -> Result<u64, ViewError> {
        let cache = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let started = read.clock.instant();
        let pruned_before = read.views.names()?.pruned_before()?;
        let cached = cache().filter(|last| started < last.expires && last.pruned_before == pruned_before);
        if let Some(last) = cached {
            return Ok(last.bytes);
        }
        let views = read.views.clone();
        let bytes = blocking(move || views.names()?.history_bytes()).await?;
        let now = read.clock.instant();
        let lifetime = now.duration_since(started).saturating_sub(CHEAP_SCAN) * CACHE_FACTOR;
        *cache() = Some(Measurement { bytes, expires: now + lifetime, pruned_before });
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn gc_invalidates_the_cached_size() {
        let data = tempfile::tempdir().unwrap();
        let node = crate::Node::builder(data.path()).start().await.unwrap();
        let read = &node.state.read;
        let measurement = Measurement {
            bytes: 1000,
            expires: read.clock.instant() + Duration::from_secs(3600),
            pruned_before: read.views.names().unwrap().pruned_before().unwrap(),
        };
        let size = HistorySize(Mutex::new(Some(measurement)));
        assert_eq!(size.bytes(read).await.unwrap(), 1000);

        // GC skips an empty log, so append its event directly.
        let write = &node.core.context;
        let prune = stead_view::names::prune_body(read.now());
        crate::root::append(write, write.tenant.clone(), Vec::new(), prune).await.unwrap();
        assert_eq!(size.bytes(read).await.unwrap(), 0);
        node.stop().await.unwrap();
    }
}
