//! Frees released trees without a grace period, and lets readers retain the trees that they still need.
//!
//! The grace period protects blocks whose reference may yet commit. The blocks of a released tree have had theirs, so
//! they need protection only from readers, and from writers that store the same content again.

use super::{BlockStore, CollectOptions, CollectReport, RequiredCopy, WriteGuard};
use crate::BlockError;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use stead_event::Cid;

type Roots = Mutex<Vec<Cid>>;

/// Keeps whole trees from garbage collection until its last clone is dropped. Unlike a pin, it also applies on peers.
#[derive(Clone, Debug, Default)]
#[must_use = "the trees are protected only while the guard lives"]
pub struct ReadGuard {
    roots: Option<Arc<Roots>>,
}

impl ReadGuard {
    /// Protects more trees. The default guard belongs to no store, and ignores them.
    pub fn add(&self, roots: impl IntoIterator<Item = Cid>) {
        if let Some(guarded) = &self.roots {
            guarded.lock().extend(roots);
        }
    }

    /// A handle that does not keep the trees.
    pub fn downgrade(&self) -> WeakReadGuard {
        WeakReadGuard(self.roots.as_ref().map(Arc::downgrade).unwrap_or_default())
    }
}

/// See [`ReadGuard::downgrade`].
#[derive(Debug)]
pub struct WeakReadGuard(Weak<Roots>);

impl WeakReadGuard {
    /// The guard, unless it was dropped.
    pub fn upgrade(&self) -> Option<ReadGuard> {
        Some(ReadGuard { roots: Some(self.0.upgrade()?) })
    }
}

/// The guards of one store.
#[derive(Default)]
pub(super) struct Readers(Mutex<Vec<Weak<Roots>>>);

/// The data that running operations need. GC keeps whatever it finds of it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct InUse {
    /// The roots of trees that are being read.
    pub trees: Vec<Cid>,
    /// The digest prefixes of pinned blocks.
    pub blocks: Vec<u64>,
}

impl InUse {
    /// Keeps blocks without the blocks that they link to.
    pub fn keep_blocks(&mut self, blocks: &[Cid]) {
        // A CID without a key cannot be stored.
        let keys = blocks.iter().filter_map(|cid| crate::key::Key::of(cid).ok());
        self.blocks.extend(keys.map(|key| key.prefix()));
    }
}

impl BlockStore {
    /// Protects trees for a long read. Call it right after reading their references.
    pub fn guard(&self, roots: impl IntoIterator<Item = Cid>) -> ReadGuard {
        let roots = Arc::new(Mutex::new(Vec::from_iter(roots)));
        let mut readers = self.0.readers.0.lock();
        // Sweeping only a full list keeps a guard cheap beside thousands of others.
        if readers.len() == readers.capacity() {
            readers.retain(|reader| reader.strong_count() > 0);
            let len = readers.len();
            readers.reserve(len);
        }
        readers.push(Arc::downgrade(&roots));
        ReadGuard { roots: Some(roots) }
    }

    /// This node's guards and pins.
    pub fn in_use(&self) -> InUse {
        let guards: Vec<_> = self.0.readers.0.lock().iter().filter_map(Weak::upgrade).collect();
        let mut trees = Vec::new();
        for guard in guards {
            trees.extend_from_slice(&guard.lock());
        }
        trees.sort_unstable();
        trees.dedup();

        InUse { trees, blocks: self.0.pins.prefixes() }
    }

    /// Like [`Self::collect`], but also deletes data blocks that all their roots keep in external stores. The grace
    /// period does not apply to the blocks of the `released` trees.
    ///
    /// `roots` also returns the data that is in use on all nodes, this one included.
    ///
    /// `guard` is one that the caller took earlier from this store. It ends before the next run starts, which would
    /// otherwise keep everything that was written during this one.
    pub fn reclaim<I>(
        &self,
        guard: Option<WriteGuard>,
        released: &[Cid],
        roots: impl FnOnce() -> (I, InUse),
        holds: super::StoreContains<'_>,
        options: CollectOptions,
    ) -> Result<CollectReport, BlockError>
    where
        I: IntoIterator<Item = Result<(Cid, RequiredCopy), BlockError>>,
    {
        let _exclusive = self.0.collecting.lock();
        let _writes = guard.unwrap_or_else(|| self.protect_writes());
        let started = self.now_seconds();

        let (roots, in_use) = roots();
        let marked = self.mark_with(roots, &in_use, holds, &options)?;
        let released = (!released.is_empty()).then(|| self.mark_local(released)).transpose()?;

        self.sweep(marked, released, started, options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryBackend;
    use bytes::Bytes;
    use stead_event::cids;
    use stead_runtime::Clock;

    fn tree(store: &BlockStore, leaves: &[&'static str]) -> Cid {
        let mut blocks: Vec<_> =
            leaves.iter().map(|leaf| (cids::raw(leaf.as_bytes()), Bytes::from(*leaf))).collect();
        let node = serde_ipld_dagcbor::to_vec(&Vec::from_iter(blocks.iter().map(|(cid, _)| *cid))).unwrap();
        let root = cids::dag_cbor(&node);
        blocks.push((root, node.into()));
        drop(store.append_unsynced(&blocks).unwrap());
        root
    }

    #[test]
    fn only_released_blocks_that_nobody_uses_lose_the_grace_period() {
        let [store, peer] =
            [(); 2].map(|()| BlockStore::new(Arc::new(MemoryBackend::new(1 << 20)), Clock::system()));
        let (old, read) = (tree(&store, &["shared", "old", "rewritten"]), tree(&store, &["read"]));
        let (current, missing) = (tree(&store, &["shared"]), cids::dag_cbor(b"missing"));
        tree(&store, &["uncommitted"]);
        let remaining = || {
            let roots = || ([Ok((current, RequiredCopy::Local))], peer.in_use());
            store
                .reclaim(None, &[missing, old, read], roots, &|_, _| Ok(false), CollectOptions::default())
                .unwrap();
            let all = ["shared", "old", "rewritten", "read", "uncommitted"].into_iter();
            Vec::from_iter(all.filter(|leaf| store.contains(&cids::raw(leaf.as_bytes()))))
        };

        let (guard, _pin) = (peer.guard([read, missing]), peer.pin(&[cids::raw(b"rewritten")]));
        assert_eq!(remaining(), ["shared", "rewritten", "read", "uncommitted"]);
        drop(guard);
        assert_eq!(remaining(), ["shared", "rewritten", "uncommitted"]);
    }

    fn without_grace() -> CollectOptions {
        CollectOptions { grace: std::time::Duration::ZERO, ..CollectOptions::default() }
    }

    #[test]
    fn a_waiting_run_frees_what_the_guard_of_the_previous_run_protected() {
        let store = BlockStore::new(Arc::new(MemoryBackend::new(1 << 20)), Clock::system());
        let guard = store.protect_writes();
        tree(&store, &["before"]);
        std::thread::scope(|scope| {
            let mut next = None;
            let roots = || {
                tree(&store, &["during"]);
                next = Some(scope.spawn(|| store.collect(|| [], without_grace())));
                ([], InUse::default())
            };
            let first = store.reclaim(Some(guard), &[], roots, &|_, _| Ok(false), without_grace());
            let [first, next] = [first, next.unwrap().join().unwrap()].map(Result::unwrap);
            assert_eq!((first.protected, first.deleted), (4, 0));
            assert_eq!((next.protected, next.deleted), (0, 4));
        });
    }

    #[test]
    fn overlapping_guards_protect_only_the_writes_of_their_own_lifetimes() {
        let leaves = ["first", "second", "third"];
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let store = BlockStore::new(Arc::new(MemoryBackend::new(1 << 20)), Clock::system());
            let mut guards = leaves.map(|leaf| {
                let guard = store.protect_writes();
                tree(&store, &[leaf]);
                Some(guard)
            });
            for ended in order {
                guards[ended] = None;
                store.collect(|| [], without_grace()).unwrap();
                let kept = leaves.map(|leaf| store.contains(&cids::raw(leaf.as_bytes())));
                let needed = [0, 1, 2].map(|write| guards[..=write].iter().any(Option::is_some));
                assert_eq!(kept, needed, "after guard {ended} of {order:?}");
            }
        }
    }
}
