//! The roots that [rewritten tables](super::Table::rewritten) have stopped referencing, and those of discarded history.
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
    queue: Mutex<Queue>,
    added: Notify,
}

#[derive(Default)]
struct Queue {
    roots: VecDeque<Cid>,
    /// The length of the prefix whose release readers can see.
    committed: usize,
}

impl ReleasedRoots {
    pub(crate) const CAPACITY: usize = MAX_ROOTS;

    pub(crate) fn push(&self, root: Cid) {
        let mut queue = self.queue.lock();
        if queue.roots.len() == MAX_ROOTS {
            queue.roots.pop_front();
            queue.committed = queue.committed.saturating_sub(1);
        }
        queue.roots.push_back(root);
    }

    /// Records that the transaction which released the latest roots has committed.
    pub(crate) fn commit(&self) {
        let mut queue = self.queue.lock();
        if queue.committed < queue.roots.len() {
            queue.committed = queue.roots.len();
            self.added.notify_one();
        }
    }

    /// Removes the roots whose release has committed.
    pub fn take(&self) -> Vec<Cid> {
        let mut queue = self.queue.lock();
        let committed = std::mem::take(&mut queue.committed);
        queue.roots.drain(..committed).collect()
    }

    /// Copies the queue, including the roots of a running transaction.
    pub fn peek(&self) -> Vec<Cid> {
        self.queue.lock().roots.clone().into()
    }

    /// Waits for a new root.
    pub async fn added(&self) {
        self.added.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_is_taken_only_after_its_release_has_committed() {
        let (roots, root) = (ReleasedRoots::default(), stead_event::cids::raw(b"root"));
        roots.push(root);
        assert_eq!((roots.take(), roots.peek()), (vec![], vec![root]));
        roots.commit();
        assert_eq!((roots.take(), roots.peek()), (vec![root], vec![]));
    }
}
