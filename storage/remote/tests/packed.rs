//! The packed backend on storage that loses, damages and refuses objects.

use async_trait::async_trait;
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use stead_block::{Block, BlockError, BlockStore, CollectOptions};
use stead_remote::{Codec, MemoryStorage, PackedBackend, Storage, StorageError, storage_conformance};
use stead_runtime::{Clock, Tasks};
use tokio::runtime::Runtime;

fn open(runtime: &Runtime, storage: Arc<dyn Storage>) -> BlockStore {
    let backend = runtime.block_on(PackedBackend::open(storage, Codec::new(Some(&[1; 32])), Tasks::new()));
    BlockStore::new(Arc::new(backend.expect("open")), Clock::system())
}

fn blocks(numbers: Range<u8>) -> Vec<Block> {
    numbers.map(|number| Block::raw(vec![number; 1000].into())).collect()
}

fn write(store: &BlockStore, blocks: &[Block]) -> Result<(), Box<BlockError>> {
    let mut writer = store.writer();
    for block in blocks {
        writer.write_blocking(block)?;
    }
    Ok(writer.finish_blocking().map(drop)?)
}

fn has_all(store: &BlockStore, blocks: &[Block]) -> bool {
    blocks.iter().all(|block| store.read(&block.cid).is_ok_and(|bytes| bytes == block.bytes))
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_storage_conforms() {
    storage_conformance(Arc::new(MemoryStorage::default())).await;
}

#[test]
fn a_lost_index_is_rebuilt_and_damaged_packs_are_replaced() {
    let (runtime, all) = (Runtime::new().unwrap(), blocks(0..10));
    for (directory, change) in [("index/", 0), ("index/", 1), ("packs/", 0), ("packs/", 1), ("packs/", 2)] {
        let storage = Arc::new(MemoryStorage::default());
        write(&open(&runtime, storage.clone()), &all).unwrap();
        storage.0.lock().retain(|name, bytes| {
            if name.starts_with(directory) {
                *bytes =
                    if change == 1 { vec![0; bytes.len()].into() } else { bytes.slice(..bytes.len() / 2) };
            }
            !name.starts_with(directory) || change > 0
        });
        let store = open(&runtime, storage.clone());
        let intact = all.iter().filter(|block| store.read(&block.cid).is_ok()).count();
        assert_eq!(intact == all.len(), directory == "index/");
        write(&store, &all).unwrap();
        assert!(has_all(&open(&runtime, storage), &all));
    }
}

/// Fails every change after a number of them.
struct Interrupted(Arc<MemoryStorage>, AtomicI64);

impl Interrupted {
    fn admit(&self) -> Result<(), StorageError> {
        let left = self.1.fetch_sub(1, Ordering::Relaxed);
        (left > 0).then_some(()).ok_or(StorageError::failed("power cut"))
    }
}

#[async_trait]
impl Storage for Interrupted {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        self.admit()?;
        self.0.put(name, bytes).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        self.0.get(name, range).await
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        self.admit()?;
        self.0.delete(name).await
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        self.0.list(directory).await
    }
}

#[test]
fn gc_can_be_interrupted_at_every_step() {
    let (runtime, all) = (Runtime::new().unwrap(), blocks(0..20));
    let collect = |store: BlockStore| {
        let options = CollectOptions { grace: Duration::ZERO, ..CollectOptions::default() };
        store.collect(|| all[..3].iter().map(|block| Ok(block.cid)), options).is_ok()
    };
    for steps in 0.. {
        let storage = Arc::new(MemoryStorage::default());
        for batch in all.chunks(10) {
            write(&open(&runtime, storage.clone()), batch).unwrap();
        }
        let finished = collect(open(&runtime, Arc::new(Interrupted(storage.clone(), steps.into()))));
        assert!(has_all(&open(&runtime, storage.clone()), &all[..3]), "after {steps} steps");
        assert!(collect(open(&runtime, storage.clone())));
        assert!(has_all(&open(&runtime, storage.clone()), &all[..3]));
        assert!(storage.0.lock().values().map(Bytes::len).sum::<usize>() < 7000);
        if finished {
            assert!(steps > 4);
            break;
        }
    }
}
