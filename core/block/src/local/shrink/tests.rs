//! Incremental compaction, forced by a reserve larger than the disk. Real full disks are in `tests/cluster`.

use super::*;
use crate::pack::record::RECORD_HEADER_BYTES;
use crate::{Block, BlockStore, CollectOptions, CollectReport, LocalOptions, ScrubOptions};
use std::path::Path;
use std::time::Duration;
use stead_runtime::{Rng, Space};
use tempfile::TempDir;

const BLOCK_BYTES: usize = 20_000;
const RECORD: u64 = (BLOCK_BYTES + RECORD_HEADER_BYTES) as u64;

fn open(root: &Path) -> BlockStore {
    let options = LocalOptions { pack_bytes: 1 << 20, ..LocalOptions::default() };
    let space = Space::new(root, u64::MAX);
    BlockStore::open(&root.join("blocks"), &root.join("state"), options, space).unwrap()
}

fn rebuild(root: &Path) -> BlockStore {
    std::fs::remove_dir_all(root.join("state")).unwrap();
    open(root)
}

fn put(store: &BlockStore, blocks: &[Block]) {
    for block in blocks {
        drop(store.append_unsynced(&[(block.cid, block.bytes.clone())]).unwrap());
    }
    store.close().unwrap();
}

/// A store with 40 blocks in pack 1.
fn filled() -> (TempDir, BlockStore, Vec<Block>) {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path());
    let block = |seed| Block::raw(Rng::seeded(seed).bytes::<BLOCK_BYTES>().to_vec().into());
    let blocks: Vec<Block> = (0..40).map(block).collect();
    put(&store, &blocks);
    (root, store, blocks)
}

fn even(blocks: &[Block]) -> Vec<Block> {
    blocks.iter().step_by(2).cloned().collect()
}

fn collect(store: &BlockStore, keep: &[Block]) -> CollectReport {
    let options = CollectOptions { grace: Duration::ZERO, ..CollectOptions::default() };
    store.collect(|| keep.iter().map(|block| Ok(block.cid)), options).unwrap()
}

fn assert_intact(store: &BlockStore, blocks: &[Block]) {
    for block in blocks {
        assert_eq!(store.read(&block.cid).unwrap(), block.bytes);
    }
    assert_eq!(store.scrub_blocking(ScrubOptions::default(), drop).unwrap().damaged, []);
}

#[test]
fn a_little_garbage_is_reclaimed_and_counted_exactly() {
    let (root, store, blocks) = filled();
    let report = collect(&store, &blocks[3..]);
    assert_eq!((report.reachable, report.deleted, report.packs_removed), (37, 3, 1));
    assert_eq!(report.freed_bytes, 3 * RECORD + PACK_HEADER_BYTES);
    drop(store);
    assert_intact(&rebuild(root.path()), &blocks[3..]);
}

#[test]
fn a_crash_after_any_phase_loses_nothing_and_compaction_resumes() {
    for (completed, reopen) in (1..=5).flat_map(|phases| [open, rebuild].map(|reopen| (phases, reopen))) {
        let (root, store, blocks) = filled();
        let (inner, kept) = (&store.packs().unwrap().0, even(&blocks));
        for block in even(&blocks[1..]) {
            inner.delete(&Key::of(&block.cid).unwrap()).unwrap();
        }
        inner.close_pack(1);
        let (pack, cut) = (inner.pack(1).unwrap(), PACK_HEADER_BYTES + 31 * RECORD);
        let phases: [&dyn Fn() -> Result<(), BlockError>; 5] = [
            &|| inner.copy_live(&pack, cut).map(drop),
            &|| inner.flush(),
            &|| pack.prepare_shrink(cut),
            &|| inner.truncate_tail(&pack, cut),
            &|| inner.flush(),
        ];
        phases[..completed].iter().for_each(|phase| phase().unwrap());
        drop(store);

        let store = reopen(root.path());
        assert_intact(&store, &kept);
        collect(&store, &kept);
        assert!(store.stat().disk_bytes < 21 * RECORD, "after phase {completed}");
        put(&store, &blocks);
        drop(store);
        assert_intact(&rebuild(root.path()), &blocks);
    }
}

#[test]
fn a_block_stored_again_at_its_old_offset_survives_an_index_rebuild() {
    let (root, store, blocks) = filled();
    let late = store.evict(&[blocks[30].cid]).unwrap();
    assert_eq!(collect(&store, &blocks[..20]).freed_bytes, 20 * RECORD);
    late.settle().unwrap();
    drop(store);
    let store = open(root.path());
    put(&store, &blocks[20..]);
    assert_eq!(store.stat().packs, 1, "the truncated pack grew again");
    drop(store);
    assert_intact(&rebuild(root.path()), &blocks);
}

#[test]
fn a_damaged_live_record_is_never_truncated() {
    for byte in [8, 1000] {
        let (_root, store, blocks) = filled();
        let (pack, offset) = (store.packs().unwrap().0.pack(1).unwrap(), PACK_HEADER_BYTES + 4 * RECORD);
        pack.overwrite(offset + byte, b"damage").unwrap();
        assert!(collect(&store, &even(&blocks)).freed_bytes > 0);
        let damaged = store.scrub_blocking(ScrubOptions::default(), drop).unwrap().damaged;
        assert_eq!((damaged.len(), damaged[0].cid), (1, Some(blocks[4].cid)));
        assert!(pack.len().unwrap() >= offset + RECORD);
    }
}

#[test]
fn truncation_during_a_scrub_is_not_damage() {
    let (_root, store, blocks) = filled();
    let scrubbed = store.scrub_blocking(ScrubOptions::default(), |progress| {
        if progress.blocks == 1 {
            assert!(collect(&store, &blocks[..20]).freed_bytes > 0);
        }
    });
    assert_eq!(scrubbed.unwrap().damaged, []);
}

#[test]
fn a_write_guard_protects_blocks_stored_before_the_collection_starts() {
    let (_root, store, blocks) = filled();
    let guard = store.protect_writes();
    put(&store, &blocks[..5]);
    assert_eq!(collect(&store, &[]).deleted, 35);
    assert_eq!(collect(&store, &[]).deleted, 0);
    drop(guard);
    assert_eq!(collect(&store, &[]).deleted, 5);
}
