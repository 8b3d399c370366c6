//! Compaction, scrub and index rebuilds on a pack with a bad sector.

use super::*;
use crate::pack::bad_sectors;
use crate::pack::record::{RECORD_HEADER_BYTES, filler};
use crate::{Block, BlockStore, LocalOptions, ScrubOptions};
use std::path::Path;
use stead_runtime::{Rng, Space};
use tempfile::TempDir;

const BLOCK_BYTES: usize = 20_000;
const RECORD: u64 = (BLOCK_BYTES + RECORD_HEADER_BYTES) as u64;

fn open(root: &Path) -> Result<BlockStore, BlockError> {
    let (options, space) = (LocalOptions::default(), Space::new(root, 0));
    BlockStore::open(&root.join("blocks"), &root.join("state"), options, space)
}

fn rebuild(root: &Path) -> Result<BlockStore, BlockError> {
    std::fs::remove_dir_all(root.join("state")).unwrap();
    open(root)
}

fn offset(record: u64) -> u64 {
    PACK_HEADER_BYTES + record * RECORD
}

/// A store with six blocks in pack 1.
fn filled() -> (TempDir, BlockStore, Vec<Block>) {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path()).unwrap();
    let block = |seed| Block::raw(Rng::seeded(seed).bytes::<BLOCK_BYTES>().to_vec().into());
    let blocks: Vec<Block> = (0..6).map(block).collect();
    for block in &blocks {
        let batch = [(block.cid, block.bytes.clone())];
        drop(store.append_unsynced(&batch).unwrap());
    }
    store.close().unwrap();
    (root, store, blocks)
}

/// Makes record 1 an incomplete one whose `length` covers later records, as earlier releases could leave it.
fn hide_records(store: &BlockStore, blocks: &mut Vec<Block>, length: u64) {
    let inner = &store.packs().unwrap().0;
    inner.delete(&Key::of(&blocks.remove(1).cid).unwrap()).unwrap();
    let pack = inner.pack(1).unwrap();
    let (header, _) = filler(&pack.header, offset(1), length).unwrap();
    pack.overwrite(offset(1), &header).unwrap();
    store.close().unwrap();
}

fn assert_readable(store: &BlockStore, blocks: &[Block]) {
    for block in blocks {
        assert_eq!(store.read(&block.cid).unwrap(), block.bytes);
    }
}

#[test]
fn compaction_loses_nothing_wherever_the_bad_sector_is() {
    for bad in (0..offset(6)).step_by(4096) {
        let (_root, store, mut blocks) = filled();
        hide_records(&store, &mut blocks, 3 * RECORD);
        let inner = &store.packs().unwrap().0;
        let moved = bad_sectors::with(1, bad, || inner.move_pack(1)).unwrap();
        let in_dead_record = offset(1) <= bad && bad + 4096 <= offset(2);
        assert_eq!(moved.is_some(), in_dead_record, "{bad}");
        assert_readable(&store, &blocks);
    }
}

#[test]
fn compaction_keeps_a_pack_if_a_bad_sector_hides_the_only_inner_header() {
    let (_root, store, mut blocks) = filled();
    hide_records(&store, &mut blocks, 2 * RECORD);
    let inner = &store.packs().unwrap().0;
    let moved = bad_sectors::with(1, offset(2), || inner.move_pack(1)).unwrap();
    assert!(moved.is_none());
    assert_readable(&store, &blocks);
}

#[test]
fn scrub_reports_only_the_block_on_a_bad_sector() {
    let (_root, store, blocks) = filled();
    let scrub = || store.scrub_blocking(ScrubOptions::default(), drop).unwrap();
    let report = bad_sectors::with(1, offset(2) + RECORD / 2, scrub);
    let damaged = Vec::from_iter(report.damaged.iter().map(|damage| (damage.cid, damage.why)));
    assert_eq!(damaged, [(Some(blocks[2].cid), "disk read error")]);
    assert_eq!(report.blocks, 6);
    assert_eq!(scrub().damaged, []);
    assert_readable(&store, &blocks);
}

#[test]
fn a_rebuild_fails_wherever_the_bad_sector_is() {
    let (root, store, mut blocks) = filled();
    hide_records(&store, &mut blocks, 2 * RECORD);
    drop(store);
    for bad in (4096..offset(6)).step_by(4096) {
        let error = bad_sectors::with(1, bad, || rebuild(root.path())).err().unwrap();
        assert!(format!("{error:?}").contains("000001.pack"), "{bad}: {error:?}");
    }
    assert_readable(&open(root.path()).unwrap(), &blocks);
}

#[test]
fn scrub_reports_a_block_whose_unreadable_header_is_inside_an_incomplete_record() {
    for length in [2 * RECORD, 2 * RECORD - 100] {
        let (_root, store, mut blocks) = filled();
        hide_records(&store, &mut blocks, length);
        let scrub = || store.scrub_blocking(ScrubOptions::default(), drop).unwrap();
        let report = bad_sectors::with(1, offset(2), scrub);
        let damaged = Vec::from_iter(report.damaged.iter().filter_map(|damage| damage.cid));
        assert_eq!((damaged, report.blocks), (vec![blocks[1].cid], 5));
    }
}
