//! Drills: isolate a node from its peers for a limited time.
//!
//! The isolated node ends the drill on its own timer. It also accepts a request to end it early.

use super::{Mesh, Request};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use stead_runtime::TaskKind;

/// Which drill is on, by its number; none is 0.
#[derive(Default)]
pub(super) struct Isolation {
    on: AtomicU64,
    last: AtomicU64,
}

impl Isolation {
    /// Whether this node is cut off.
    pub fn is_on(&self) -> bool {
        self.on.load(Ordering::Acquire) != 0
    }

    /// Whether an incoming request must be dropped. Ending a drill requires a handshake, so that is answered.
    pub fn blocks(&self, request: &Request) -> bool {
        self.is_on() && !matches!(request, Request::Drill(_) | Request::Handshake(_))
    }
}

impl Mesh {
    /// Blocks all requests in both directions for `time`. Replaces the deadline of a running drill.
    pub fn cut_off(self: &Arc<Self>, time: Duration) {
        let number = self.drill.last.fetch_add(1, Ordering::AcqRel) + 1;
        self.drill.on.store(number, Ordering::Release);
        tracing::warn!(?time, "drill started: this node is isolated from its peers");
        let mesh = self.clone();
        let mut stop = self.tasks.parent().shutdown_signal();
        self.tasks.spawn(TaskKind::Background, "drill", async move {
            tokio::select! {
                () = tokio::time::sleep(time) => {}
                () = stop.wait() => {}
            }
            let ended = mesh.drill.on.compare_exchange(number, 0, Ordering::AcqRel, Ordering::Acquire);
            if ended.is_ok() {
                tracing::info!("drill finished");
            }
        });
    }

    /// Ends it before its time.
    pub fn end_isolation(&self) {
        if self.drill.on.swap(0, Ordering::AcqRel) != 0 {
            tracing::info!("drill cancelled");
        }
    }
}
