//! The behaviour that a [`BlockStore`] needs from every backend.

use super::{block, store_conformance};
use crate::backend::{Backend, Key};
use crate::unixfs::DagBuilder;
use crate::{Block, BlockError, BlockStore, CollectOptions, CollectReport, ScrubOptions};
use std::sync::Arc;
use std::time::Duration;
use stead_event::Cid;
use stead_runtime::{Clock, ManualTime, blocking};

const HOUR: Duration = Duration::from_secs(3600);

/// Panics if `backend` violates the [`Backend`] contract. It must be empty and have 16 MiB free.
///
/// Crash durability depends on the storage system and needs separate tests.
pub async fn backend_conformance(backend: Arc<dyn Backend>) {
    let clock = Clock::from_source(ManualTime::new(1_800_000_000_000_000));
    let store = BlockStore::new(backend, clock);
    store_conformance(&store).await;
    blocking(move || {
        for case in [unsynced_writes, timestamps, reachability, concurrent_writes, eviction, many_blocks] {
            collect(&store, &[], Duration::ZERO);
            assert_eq!((store.stat().blocks, store.stat().bytes), (0, 0));
            case(&store);
        }
        store.check_writable().expect("check");
        assert!(store.has_space_for(1 << 20));
    })
    .await;
}

fn write(store: &BlockStore, blocks: &[Block], age: Duration) {
    let mut writer = store.writer();
    writer.set_age(age);
    for block in blocks {
        writer.write_blocking(block).expect("write");
    }
    writer.finish_blocking().expect("commit");
}

fn collect(store: &BlockStore, roots: &[Cid], grace: Duration) -> CollectReport {
    let options = CollectOptions { grace, ..CollectOptions::default() };
    store.collect(|| roots.iter().copied().map(Ok), options).expect("collect")
}

/// Replication and erasure coding read blocks back before they are durable.
fn unsynced_writes(store: &BlockStore) {
    let (small, large) = (block(1, 10), block(2, 100_000));
    let _pin = store.append_unsynced(&[(small.cid, small.bytes.clone())]).expect("put");
    let mut writer = store.writer();
    writer.write_blocking(&large).expect("write");
    for block in [small, large] {
        assert_eq!(store.read(&block.cid).expect("read"), block.bytes);
        assert_eq!(store.size_of(&block.cid), Some(block.bytes.len() as u64));
    }
    let report = collect(store, &[], Duration::ZERO);
    assert_eq!((report.protected, report.deleted), (2, 0));
}

fn timestamps(store: &BlockStore) {
    let blocks = [block(1, 10)];
    let cid = blocks[0].cid;
    for (written, expected) in [(5, 5), (2, 2), (9, 2)] {
        write(store, &blocks, HOUR * written);
        assert_eq!(store.ages(&[cid]).expect("ages"), [(cid, HOUR * expected)]);
    }
    assert_eq!(collect(store, &[], HOUR * 3).protected, 1);
    assert_eq!(collect(store, &[], HOUR).deleted, 1);
    assert!(store.has_collected(&cid, HOUR * 2));
}

fn reachability(store: &BlockStore) {
    let leaves = [block(1, 10), block(2, 10), block(3, 77)];
    let mut builder = DagBuilder::new();
    for leaf in &leaves[..2] {
        builder.push(leaf.cid, 10);
    }
    let file = builder.finish();
    write(store, &leaves, HOUR);
    let report = collect(store, &[file.root], Duration::ZERO);
    assert_eq!((report.unreadable, report.deleted), (1, 0));

    write(store, &file.blocks, HOUR);
    let dry_run = CollectOptions { dry_run: true, ..CollectOptions::default() };
    assert_eq!(store.collect(Vec::new, dry_run).expect("dry run").deleted, 4);
    assert!(store.collect(|| [Err(BlockError::Full)], CollectOptions::default()).is_err());
    let report = collect(store, &[file.root], Duration::ZERO);
    assert_eq!((report.reachable, report.deleted, report.deleted_bytes), (3, 1, 77));
    let _pin = store.pin(&[file.root]);
    assert_eq!(collect(store, &[], Duration::ZERO).deleted, 0);
    assert!(store.has_file(file.root, 20, None).expect("has_file"));
}

/// A write that finishes during GC survives, even if the block was already garbage.
fn concurrent_writes(store: &BlockStore) {
    let blocks = [block(1, 10), block(2, 10), block(3, 10)];
    write(store, &blocks[..2], HOUR);
    let roots = || {
        write(store, &blocks[1..], HOUR);
        []
    };
    store.collect(roots, CollectOptions::default()).expect("collect");
    assert_eq!(blocks.map(|block| store.contains(&block.cid)), [false, true, true]);
}

fn eviction(store: &BlockStore) {
    let blocks = [block(1, 10), block(2, 10), block(3, 10)];
    write(store, &blocks[..2], HOUR);
    let cids = blocks.map(|block| block.cid);
    let (_pin, redundant) = (store.pin(&cids[..1]), store.properties().redundant);
    let evicted = store.evict(&cids).expect("evict");
    assert_eq!(cids.map(|cid| store.contains(&cid)), [true, redundant, false]);
    assert_eq!(evicted.settle().expect("settle"), u64::from(!redundant));
}

/// Listing, scrub and GC over several pages of keys.
fn many_blocks(store: &BlockStore) {
    let blocks: Vec<_> = (0..2500u32).map(|n| Block::raw(n.to_le_bytes().to_vec().into())).collect();
    write(store, &blocks, HOUR);
    let listed = store.names(None, 3000).expect("list");
    assert!(listed.is_sorted_by_key(|cid| Key::of(cid).ok()));
    let report = store.scrub_blocking(ScrubOptions::default(), drop).expect("scrub");
    assert!(report.complete && report.damaged.is_empty());
    assert_eq!((report.blocks, report.bytes), (2500, 10_000));
    assert_eq!(collect(store, &listed[..100], Duration::ZERO).deleted, 2400);
}
