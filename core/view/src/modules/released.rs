//! The roots that [rewritten tables](super::Table::rewritten) have stopped referencing, and those of discarded or erased history.
//!
//! The queue is a hint, kept in memory. Scheduled GC frees whatever it misses.

use parking_lot::Mutex;
use std::collections::VecDeque;
use stead_block::{ReadGuard, WeakReadGuard};
use stead_event::{Cid, cids};
use tokio::sync::Notify;

const MAX_ROOTS: usize = 16 * 1024;
/// Members report their guarded roots in one message.
const MAX_GUARDED_ROOTS: usize = 100_000;

/// A bounded queue with one consumer. Other rows may still reference its roots.
#[derive(Default)]
pub struct ReleasedRoots {
    queue: Mutex<Queue>,
    added: Notify,
    /// The guards of running backups, each with the number of roots that were erased since it began.
    backups: Mutex<Vec<(WeakReadGuard, usize)>>,
}

#[derive(Default)]
struct Queue {
    roots: VecDeque<Cid>,
    /// The length of the prefix whose release readers can see.
    committed: usize,
    /// The length of the prefix that ends with the last erased root.
    erased: usize,
    took_erased: bool,
}

impl ReleasedRoots {
    pub(crate) const CAPACITY: usize = MAX_ROOTS;

    /// A root without a block, which stands for the erased roots that a backup's guard has no room for. No collection
    /// deletes anything while any member guards it.
    pub fn overflow_marker() -> Cid {
        cids::raw(b"stead: too many erased roots")
    }

    pub(crate) fn push(&self, root: Cid) {
        let mut queue = self.queue.lock();
        if queue.roots.len() == MAX_ROOTS {
            queue.roots.pop_front();
            queue.committed = queue.committed.saturating_sub(1);
        }
        queue.roots.push_back(root);
    }

    /// Releases the root of erased content. The backups that are running keep it until they end.
    pub(crate) fn push_erased(&self, root: Cid) {
        self.backups.lock().retain_mut(|(backup, count)| {
            let Some(guard) = backup.upgrade() else {
                return false;
            };
            match *count {
                ..MAX_GUARDED_ROOTS => guard.add([root]),
                MAX_GUARDED_ROOTS => guard.add([Self::overflow_marker()]),
                _ => {}
            }
            *count += 1;
            true
        });

        self.push(root);
        let mut queue = self.queue.lock();
        queue.erased = queue.roots.len();
    }

    /// Adds the roots that are erased from now on to a backup's guard.
    pub fn guard_erased(&self, guard: &ReadGuard) {
        let mut backups = self.backups.lock();
        backups.retain(|(backup, _)| backup.upgrade().is_some());
        backups.push((guard.downgrade(), 0));
    }

    /// Whether a guard from [`Self::guard_erased`] is still alive.
    pub fn is_guarding(&self) -> bool {
        self.backups.lock().iter().any(|(backup, _)| backup.upgrade().is_some())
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
        queue.took_erased |= queue.erased > 0;
        queue.erased = queue.erased.saturating_sub(committed);
        queue.roots.drain(..committed).collect()
    }

    /// Whether [`Self::take`] may have returned an erased root since the last call.
    pub fn took_erased(&self) -> bool {
        std::mem::take(&mut self.queue.lock().took_erased)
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

    #[test]
    fn a_full_guard_holds_the_overflow_marker_until_its_backup_ends() {
        let backend = std::sync::Arc::new(stead_block::MemoryBackend::new(1 << 20));
        let store = stead_block::BlockStore::new(backend, stead_runtime::Clock::system());
        let is_marked = || store.in_use().trees.contains(&ReleasedRoots::overflow_marker());
        let roots = ReleasedRoots::default();
        let root = cids::raw(b"root");
        let guard = store.guard([]);
        roots.guard_erased(&guard);

        (0..MAX_GUARDED_ROOTS).for_each(|_| roots.push_erased(root));
        assert!(!is_marked());

        (0..2).for_each(|_| roots.push_erased(root));
        assert!(is_marked() && roots.is_guarding());

        drop(guard);
        assert!(!is_marked() && !roots.is_guarding());
    }
}
