//! Size of the history, for status. Measuring takes a table scan, so slow measurements are cached.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use stead_objects::ReadContext;
use stead_runtime::blocking;
use stead_view::ViewError;

/// Scans faster than this are not cached.
const CHEAP_SCAN: Duration = Duration::from_millis(20);
/// A result stays valid for this multiple of the remaining scan time, which bounds the cost of polling.
const CACHE_FACTOR: u32 = 50;

/// The last measurement and its expiry.
#[derive(Default)]
pub(super) struct HistorySize(Mutex<Option<(u64, Instant)>>);

impl HistorySize {
    /// Total size of the deleted and overwritten objects that history retains.
    pub async fn bytes(&self, read: &ReadContext) -> Result<u64, ViewError> {
        let cache = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let started = read.clock.instant();
        let cached = cache().filter(|(_, expires)| started < *expires);
        if let Some((bytes, _)) = cached {
            return Ok(bytes);
        }
        let views = read.views.clone();
        let bytes = blocking(move || views.names()?.history_bytes()).await?;
        let now = read.clock.instant();
        let lifetime = now.duration_since(started).saturating_sub(CHEAP_SCAN) * CACHE_FACTOR;
        *cache() = Some((bytes, now + lifetime));
        Ok(bytes)
    }
}
