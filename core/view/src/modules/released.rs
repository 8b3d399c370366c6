//! The roots that [rewritten tables](super::Table::rewritten) have stopped referencing.
//!
//! The queue is a hint, kept in memory. Scheduled GC frees whatever it misses.

use parking_lot::Mutex;
use std::collections::VecDeque;
use stead_event::Cid;
use tokio::sync::Notify;

const MAX_ROOTS: usize = 16 * 1024;

/// A bounded queue with one consumer. Other rows may still reference its roots.
#[derive(Default)]
pub struct ReleasedRoots {
    queue: Mutex<VecDeque<Cid>>,
    added: Notify,
}

impl ReleasedRoots {
    pub(super) fn push(&self, root: Cid) {
        let mut queue = self.queue.lock();
        if queue.len() == MAX_ROOTS {
            queue.pop_front();
        }
        queue.push_back(root);
        self.added.notify_one();
    }

    /// Empties the queue.
    pub fn take(&self) -> Vec<Cid> {
        std::mem::take(&mut *self.queue.lock()).into()
    }

    /// Copies the queue.
    pub fn peek(&self) -> Vec<Cid> {
        self.queue.lock().clone().into()
    }

    /// Waits for a new root.
    pub async fn added(&self) {
        self.added.notified().await;
    }
}
