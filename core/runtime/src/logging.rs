//! Rate limits and request ids for all log statements. The program's subscriber applies them.

use parking_lot::Mutex;
use std::cell::Cell;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::callsite::Identifier;
use tracing::{Level, Metadata};

/// A statement may log this many lines at once, and then one per [`INTERVAL`].
const BURST: u32 = 100;
const INTERVAL: Duration = Duration::from_secs(1);

tokio::task_local! {
    // A span would format its fields for every request, although almost none logs anything.
    static REQUEST: Arc<str>;
}

thread_local! {
    static SUPPRESSED: Cell<u64> = const { Cell::new(0) };
}

/// Attributes the log lines of a future, and of its [`blocking`](crate::blocking) work, to a request.
pub fn in_request<F: Future>(id: &str, future: F) -> impl Future<Output = F::Output> + use<F> {
    REQUEST.scope(id.into(), future)
}

/// Carries the current request's id to another thread.
pub(crate) fn inherit_request<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let request = request_id();
    move || match request {
        Some(id) => REQUEST.sync_scope(id, work),
        None => work(),
    }
}

fn request_id() -> Option<Arc<str>> {
    REQUEST.try_with(Arc::clone).ok()
}

/// The additional fields of the line that this thread is logging. The values are valid JSON.
pub fn fields() -> Vec<(&'static str, String)> {
    // Stead generates the ids, so they need no escapes.
    let mut fields = Vec::from_iter(request_id().map(|id| ("request", format!("\"{id}\""))));
    if let count @ 1.. = SUPPRESSED.get() {
        fields.push(("suppressed", count.to_string()));
    }
    fields
}

/// A leaky bucket.
struct Bucket {
    empty_at: Instant,
    suppressed: u64,
}

impl Bucket {
    /// Admits a line, and returns the number that it has refused since the previous one.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        let empty_at = self.empty_at.max(now) + INTERVAL;
        if empty_at > now + INTERVAL * BURST {
            self.suppressed += 1;
            return None;
        }
        self.empty_at = empty_at;
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// Limits each statement separately, so that a repeated failure cannot hide other lines.
#[derive(Default)]
pub struct RateLimit(Mutex<HashMap<Identifier, Bucket>>);

impl RateLimit {
    /// Whether to log a line. Debug output has no limit.
    pub fn admit(&self, statement: &Metadata<'_>, now: Instant) -> bool {
        let mut suppressed = Some(0);
        if *statement.level() <= Level::INFO {
            let empty = Bucket { empty_at: now, suppressed: 0 };
            suppressed = self.0.lock().entry(statement.callsite()).or_insert(empty).admit(now);
        }
        SUPPRESSED.set(suppressed.unwrap_or(0));
        suppressed.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_limited_and_counted() {
        let start = crate::Clock::system().instant();
        let mut bucket = Bucket { empty_at: start, suppressed: 0 };
        let mut flood = |now| Vec::from_iter((0..1000).filter_map(|_| bucket.admit(now)));
        assert_eq!(flood(start), [0; 100]);
        assert_eq!(flood(start + 2 * INTERVAL), [900, 0]);
        assert_eq!(flood(start + 5000 * INTERVAL).len(), 100);
    }

    #[tokio::test]
    async fn blocking_work_has_the_id_of_its_own_request() {
        let inside = in_request("3f", crate::blocking(fields)).await;
        assert_eq!(inside, [("request", r#""3f""#.to_owned())]);
        assert!(crate::blocking(fields).await.is_empty());
    }
}
