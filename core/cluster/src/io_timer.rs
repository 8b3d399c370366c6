//! Times blocking disk operations, so that another thread can notice one that does not return.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The start times of the running operations. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct IoTimer(Arc<Mutex<Vec<Instant>>>);

/// An operation counts as running until this is dropped.
pub(crate) struct Operation {
    timer: IoTimer,
    started: Instant,
}

impl IoTimer {
    pub fn start(&self) -> Operation {
        let started = Instant::now();
        self.0.lock().push(started);
        Operation { timer: self.clone(), started }
    }

    /// The age of the oldest running operation, or zero.
    pub fn longest(&self) -> Duration {
        self.0.lock().iter().map(Instant::elapsed).max().unwrap_or_default()
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        let mut running = self.timer.0.lock();
        if let Some(index) = running.iter().position(|started| *started == self.started) {
            running.swap_remove(index);
        }
    }
}
