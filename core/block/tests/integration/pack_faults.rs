//! Packs that another program truncates, overwrites, replaces or deletes while the store is open.
#![allow(clippy::unwrap_used)] // test helpers fail by panicking

use crate::common::{Dirs, block, put};
use std::fs;
use std::path::Path;
use stead_block::{Block, BlockStore, ScrubOptions};

/// The end of the second record in [`filled`].
const BOUNDARY: u64 = 192 + 2 * 1064;
const FAULTS: [fn(&Path); 6] = [
    |pack| truncate(pack, 100),
    |pack| truncate(pack, 500),
    |pack| fs::write(pack, [7; 50_000]).unwrap(),
    |pack| fs::remove_file(pack).unwrap(),
    |pack| fs::remove_dir_all(pack.parent().unwrap()).unwrap(),
    |pack| {
        fs::remove_file(pack).unwrap();
        fs::write(pack, []).unwrap();
    },
];

fn truncate(pack: &Path, len: u64) {
    fs::File::options().write(true).open(pack).unwrap().set_len(len).unwrap();
}

fn filled() -> (Dirs, BlockStore, Vec<Block>) {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let blocks: Vec<_> = (0..4).map(|seed| block(seed, 1000)).collect();
    put(&store, &blocks);
    (dirs, store, blocks)
}

fn restart(dirs: &Dirs, store: BlockStore) -> BlockStore {
    store.close().unwrap();
    drop(store);
    dirs.open()
}

fn assert_readable(store: &BlockStore, blocks: &[Block]) {
    for block in blocks {
        assert_eq!(store.read(&block.cid).unwrap(), block.bytes);
    }
}

fn damage(store: &BlockStore) -> usize {
    store.scrub_blocking(ScrubOptions::default(), |_| {}).unwrap().damaged.len()
}

#[test]
fn new_and_repeated_writes_after_a_fault_survive_a_restart() {
    for fault in FAULTS {
        let (dirs, store, blocks) = filled();
        fault(&dirs.pack_files()[0]);
        let new = [block(9, 1000)];
        put(&store, &new);
        put(&store, &blocks);
        assert_eq!(store.packs().unwrap().fault_count(), 1);
        let store = restart(&dirs, store);
        assert_readable(&store, &new);
        assert_readable(&store, &blocks);
    }
}

#[test]
fn an_upload_that_lost_blocks_is_not_acknowledged() {
    for fault in FAULTS {
        let dirs = Dirs::new(1 << 30);
        let mut writer = dirs.open().writer();
        writer.write_blocking(&block(1, 1000)).unwrap();
        fault(&dirs.pack_files()[0]);
        assert!(writer.finish_blocking().is_err());
    }
}

#[test]
fn truncated_blocks_stay_missing_across_appends_and_restarts() {
    let (dirs, mut store, blocks) = filled();
    truncate(&dirs.pack_files()[0], BOUNDARY);
    assert_eq!(store.packs().unwrap().check_packs(), dirs.pack_files());
    for seed in 10..13 {
        put(&store, &[block(seed, 9000)]);
        store.writer().write_blocking(&block(seed, 8000)).unwrap();
        let found: Vec<_> = blocks.iter().map(|block| store.contains(&block.cid)).collect();
        assert_eq!(found, [true, true, false, false]);
        store = restart(&dirs, store);
    }
}

#[test]
fn a_truncated_pack_is_rewritten_only_when_nothing_is_lost() {
    for len in [BOUNDARY, BOUNDARY + 500] {
        let (dirs, store, blocks) = filled();
        let packs = dirs.pack_files();
        truncate(&packs[0], len);
        put(&store, &[block(9, 1000)]);
        assert_eq!(damage(&store), 2);
        assert!(store.packs().unwrap().rewrite_damaged_packs(&[1], false).is_empty());
        assert_eq!(store.packs().unwrap().rewrite_damaged_packs(&[], true), packs);
        let store = restart(&dirs, store);
        assert_eq!(damage(&store), 0);
        assert_readable(&store, &blocks[..2]);
    }
}

#[test]
fn a_pack_restored_in_place_counts_again() {
    let (dirs, store, blocks) = filled();
    let pack = &dirs.pack_files()[0];
    let saved = fs::read(pack).unwrap();
    fs::write(pack, [7; 50_000]).unwrap();
    assert!(store.packs().unwrap().check_packs().len() == 1 && !store.contains(&blocks[3].cid));
    fs::write(pack, saved).unwrap();
    assert!(store.packs().unwrap().check_packs().is_empty() && store.contains(&blocks[3].cid));
}
