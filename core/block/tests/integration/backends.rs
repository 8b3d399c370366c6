//! The block store on different backends.
#![allow(clippy::unwrap_used)] // test helpers fail by panicking

use crate::common::{Dirs, block, put};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::{Arc, Barrier};
use std::time::Duration;
use stead_block::backend::{BlockInfo, Key, Properties, SyncMode};
use stead_block::{
    Backend, Batch, Block, BlockError, BlockStore, Fetched, MemoryBackend, PendingReplication, Redundancy,
    Replicator, ScrubOptions, Stat, backend_conformance,
};
use stead_event::Cid;
use stead_runtime::Clock;

/// An external backend with only the required methods.
struct Remote {
    blocks: MemoryBackend,
    redundant: bool,
    /// A deletion waits here twice: to signal its start, and to continue.
    delete_barrier: Barrier,
    sync_fails: bool,
}

fn remote(redundant: bool) -> Remote {
    Remote {
        blocks: MemoryBackend::new(16 << 20),
        redundant,
        delete_barrier: Barrier::new(1),
        sync_fails: false,
    }
}

impl Backend for Remote {
    fn properties(&self) -> Properties {
        let mut properties = Properties::new("remote");
        properties.redundant = self.redundant;
        properties
    }
    fn put(&self, blocks: &[(Key, &Bytes)], stored_at: u64) -> Result<(), BlockError> {
        self.blocks.put(blocks, stored_at)
    }
    fn get(&self, key: &Key) -> Result<Bytes, BlockError> {
        self.blocks.get(key)
    }
    fn head(&self, key: &Key) -> Result<Option<BlockInfo>, BlockError> {
        self.blocks.head(key)
    }
    fn stored_at(&self, key: &Key) -> Result<Option<u64>, BlockError> {
        self.blocks.stored_at(key)
    }
    fn list(&self, after: Option<Key>, max: usize) -> Result<Vec<Key>, BlockError> {
        self.blocks.list(after, max)
    }
    fn delete(&self, key: &Key) -> Result<bool, BlockError> {
        self.delete_barrier.wait();
        self.delete_barrier.wait();
        self.blocks.delete(key)
    }
    fn sync(&self, _mode: SyncMode) -> Result<(), BlockError> {
        self.check()
    }
    fn stat(&self) -> Stat {
        self.blocks.stat()
    }
    fn space(&self) -> (u64, u64) {
        self.blocks.space()
    }
    fn check(&self) -> Result<(), BlockError> {
        if self.sync_fails { Err(BlockError::Full) } else { Ok(()) }
    }
}

/// Records replication requests and serves one block.
#[derive(Default)]
struct Peers {
    batches: Mutex<Vec<Batch>>,
    replica: Option<Block>,
}

impl Replicator for Peers {
    fn fetch(&self, cid: &Cid) -> Option<Fetched> {
        let Block { bytes, .. } = self.replica.clone().filter(|block| block.cid == *cid)?;
        Some(Fetched { bytes, keep: true })
    }

    fn replicate(&self, _store: &BlockStore, batch: Batch) -> PendingReplication {
        self.batches.lock().push(batch);
        let (sender, receiver) = tokio::sync::oneshot::channel();
        sender.send(Ok(())).unwrap();
        receiver
    }
}

fn store_on(backend: impl Backend) -> BlockStore {
    BlockStore::new(Arc::new(backend), Clock::system())
}

#[tokio::test]
async fn packs_conform() {
    let dirs = Dirs::new(4 << 20);
    let packs = dirs.open().packs().unwrap().clone();
    backend_conformance(Arc::new(packs)).await;
}

#[tokio::test]
async fn memory_conforms() {
    backend_conformance(Arc::new(MemoryBackend::new(16 << 20))).await;
}

#[tokio::test]
async fn a_redundant_backend_conforms() {
    backend_conformance(Arc::new(remote(true))).await;
}

#[test]
fn only_backends_without_redundancy_get_replicas_and_shards() {
    // Stored blocks, replicated blocks and stripes. 2+1 adds two parity blocks, two descriptors and their list.
    for (redundant, policy, expected) in
        [(false, "3", (4, 4, 0)), (false, "2+1", (9, 3, 2)), (true, "3", (4, 0, 0)), (true, "2+1", (4, 0, 0))]
    {
        let (store, peers) = (store_on(remote(redundant)), Arc::new(Peers::default()));
        store.set_replicator(peers.clone());
        let mut writer = store.writer_for(policy.parse::<Redundancy>().unwrap().into());
        (0..4).for_each(|seed| writer.write_blocking(&block(seed, 1000)).unwrap());
        let written = writer.finish_blocking().unwrap();
        let sent = peers.batches.lock().pop().unwrap_or_default();
        assert_eq!((store.stat().blocks, sent.names.len(), sent.stripes.len()), expected);
        assert_eq!(written.stripes.is_some(), expected.2 > 0);
    }
}

#[test]
fn wrong_bytes_are_never_served_and_scrub_repairs_them() {
    let (store, good) = (store_on(remote(false)), block(1, 100));
    put(&store, &[Block { cid: good.cid, ..block(2, 100) }]);
    assert!(matches!(store.read(&good.cid), Err(BlockError::Damaged { .. })));
    assert!(store.is_damaged(&good.cid).unwrap());
    store.set_replicator(Arc::new(Peers { replica: Some(good.clone()), ..Peers::default() }));
    let report = store.scrub_blocking(ScrubOptions::default(), drop).unwrap();
    assert_eq!(report.damaged[0].cid, Some(good.cid));
    assert_eq!(store.read_local(&good.cid).unwrap(), good.bytes);
}

#[test]
fn a_slow_deletion_delays_only_writes_of_the_same_block() {
    let backend = Arc::new(Remote { delete_barrier: Barrier::new(2), ..remote(false) });
    let (store, blocks) = (BlockStore::new(backend.clone(), Clock::system()), [block(1, 100)]);
    put(&store, &blocks);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(store.evict(&[blocks[0].cid]).unwrap().settle().unwrap(), 1));
        backend.delete_barrier.wait();
        scope.spawn(|| put(&store, &blocks));
        put(&store, &[block(2, 100)]);
        std::thread::sleep(Duration::from_millis(100));
        backend.delete_barrier.wait();
    });
    assert_eq!(store.read(&blocks[0].cid).unwrap(), blocks[0].bytes);
}

#[test]
fn a_failed_sync_fails_the_upload() {
    let mut writer = store_on(Remote { sync_fails: true, ..remote(true) }).writer();
    writer.write_blocking(&block(1, 100)).unwrap();
    assert!(writer.finish_blocking().is_err());
}

#[test]
fn a_full_memory_backend_rejects_the_whole_batch() {
    let store = store_on(MemoryBackend::new(150));
    let blocks = [block(1, 100), block(2, 100)].map(|block| (block.cid, block.bytes));
    assert!(matches!(store.append_unsynced(&blocks), Err(BlockError::Full)));
    assert_eq!(store.space(), (150, 150));
}

#[test]
fn a_deleted_pack_is_readable_but_is_not_a_replica() {
    let dirs = Dirs::new(1 << 20);
    let (store, blocks) = (dirs.open(), [block(1, 100)]);
    put(&store, &blocks);
    std::fs::remove_file(&dirs.pack_files()[0]).unwrap();
    store.packs().unwrap().check_packs();
    assert!(store.contains(&blocks[0].cid));
    store.set_replicator(Arc::new(Peers::default()));
    assert!(!store.contains(&blocks[0].cid));
    assert_eq!(store.read(&blocks[0].cid).unwrap(), blocks[0].bytes);
}
