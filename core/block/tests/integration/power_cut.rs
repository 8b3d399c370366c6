//! Power cuts that let some pages through: what was never synced is no damage, and what was is named.
#![allow(clippy::unwrap_used)] // a panic is how a test fails, in its helpers too

use crate::common::{Dirs, block, pack_files, put};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;
use stead_block::{Block, BlockError, BlockStore, CollectOptions, Damage, ScrubOptions, Store};
use stead_runtime::Rng;

const PAGE: u64 = 4096;
const RECORD_HEADER_BYTES: usize = 64;

fn blocks(seed: u64) -> Vec<Block> {
    (0..30).map(|n| block(seed * 100 + n, (n as usize * 997) % 9000)).collect()
}

/// Loses bytes of a file from `from` on, in the page that this is in.
fn lose(pack: &Path, from: u64) {
    let file = std::fs::OpenOptions::new().write(true).open(pack).unwrap();
    let end = (from / PAGE * PAGE + PAGE).min(file.metadata().unwrap().len());
    file.write_all_at(&vec![0; (end - from) as usize], from).unwrap();
}

fn damage(store: &BlockStore) -> Vec<Damage> {
    let report = store.scrub_blocking(ScrubOptions::default(), |_| {}).unwrap();
    assert!(report.complete);
    report.damaged
}

#[test]
fn what_was_never_synced_is_no_damage_whatever_of_it_got_through() {
    let rng = Rng::seeded(5);
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let (kept, lost, later) = (blocks(1), blocks(2), blocks(3));
    put(&store, &kept);
    store.sync().unwrap();
    let synced = std::fs::metadata(&dirs.pack_files()[0]).unwrap().len();
    put(&store, &lost);
    for round in 0..60 {
        let cut = dirs.copy();
        let pack = &pack_files(cut.path())[0];
        let len = std::fs::metadata(pack).unwrap().len();
        let first = synced / PAGE;
        for page in first..len.div_ceil(PAGE) {
            if rng.below(2) == 0 {
                lose(pack, synced.max(page * PAGE));
            }
        }
        let store = dirs.open_in(cut.path());
        assert_eq!(damage(&store), [], "round {round}");
        for block in &kept {
            assert_eq!(store.read(&block.cid).unwrap(), block.bytes);
        }
        for block in &lost {
            match store.read(&block.cid) {
                Ok(bytes) => assert_eq!(bytes, block.bytes),
                Err(BlockError::NotFound(_)) => {}
                Err(error) => panic!("round {round}: {error}"),
            }
        }
        // The result survives an index rebuild, and compaction reclaims the space.
        put(&store, &later);
        store.close().unwrap();
        drop(store);
        if round % 2 == 0 {
            std::fs::remove_dir_all(cut.path().join("state")).unwrap();
        }
        let store = dirs.open_in(cut.path());
        assert_eq!(damage(&store), [], "round {round}, started again");
        let roots = kept.iter().map(|block| Ok(block.cid));
        let all = CollectOptions { grace: Duration::ZERO, compact_percent: 0, ..CollectOptions::default() };
        assert_eq!(store.collect(|| roots, all).unwrap().packs_removed, 1);
        let live: u64 = kept.iter().map(|block| 64 + block.bytes.len() as u64).sum();
        assert_eq!(store.stat().disk_bytes, 192 + live, "round {round}");
    }
}

#[test]
fn a_stretch_that_was_synced_is_named_when_it_is_gone() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let first = blocks(1);
    put(&store, &first);
    store.sync().unwrap();
    // Data written after a sync proves that the sync happened.
    put(&store, &[block(900, 40_000), block(901, 40_000)]);
    let cut = dirs.copy();
    let pack = &pack_files(cut.path())[0];
    lose(pack, 192);
    let store = dirs.open_in(cut.path());
    assert!(store.read(&first[0].cid).is_err());
    assert!(!damage(&store).is_empty(), "an acknowledged block is gone, and nobody says so");
}

#[test]
fn zeros_that_were_written_are_not_taken_for_a_page_that_was_not() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    // The zeros begin where a page does, and another block ends that page.
    let mut bytes = block(1, PAGE as usize - 192 - 64).bytes.to_vec();
    bytes.extend([0; 500]);
    put(&store, &[Block::raw(bytes.into()), block(2, 1000)]);
    store.sync().unwrap();
    let cut = dirs.copy();
    crate::common::flip(&pack_files(cut.path())[0], (192 + 64 + 10) * 8);
    assert_eq!(damage(&dirs.open_in(cut.path())).len(), 1);
}

#[test]
fn a_damaged_copy_does_not_come_back_when_the_one_that_was_stored_anew_is_deleted() {
    let dirs = Dirs::new(1 << 30);
    let stored = [block(1, 5000)];
    let cid = stored[0].cid;
    put(&dirs.open(), &stored);
    crate::common::flip(&dirs.pack_files()[0], (192 + 64 + 10) * 8);
    let store = dirs.open();
    assert!(store.read(&cid).is_err());
    put(&store, &stored);
    store.sync().unwrap();
    drop(store);
    let store = dirs.open();
    assert_eq!(store.read(&cid).unwrap(), stored[0].bytes);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    assert!(runtime.block_on(store.delete(&cid)).unwrap());
    drop(store);
    dirs.remove_index();
    assert_eq!(damage(&dirs.open()), []);
}

#[test]
fn a_flipped_bit_in_what_was_written_last_is_damage_and_not_taken_for_a_torn_write() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    put(&store, &blocks(1));
    store.sync().unwrap();
    for bit in [20, 60 * 8 + 3, 70 * 8] {
        let cut = dirs.copy();
        crate::common::flip(&pack_files(cut.path())[0], (192 + 64) * 8 + bit);
        assert_eq!(damage(&dirs.open_in(cut.path())).len(), 1, "bit {bit}");
    }
}

fn assert_readable(store: &BlockStore, blocks: &[Block]) {
    for block in blocks {
        assert_eq!(store.read(&block.cid).unwrap(), block.bytes);
    }
}

#[test]
fn an_incomplete_record_hides_nothing_when_the_index_is_lost_twice() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    put(&store, &[block(1, 100), block(2, 50_000)]);
    store.close().unwrap();
    drop(store);
    let pack = std::fs::OpenOptions::new().write(true).open(&dirs.pack_files()[0]);
    pack.unwrap().set_len(PAGE).unwrap();

    dirs.remove_index();
    let store = dirs.open();
    put(&store, &blocks(3));
    store.close().unwrap();
    drop(store);

    dirs.remove_index();
    let store = dirs.open();
    assert_readable(&store, &[block(1, 100)]);
    assert_readable(&store, &blocks(3));
    assert_eq!(damage(&store), []);
}

/// Earlier releases wrote such packs. The incomplete record ends anywhere, even exactly where a later one does.
#[test]
fn records_behind_an_incomplete_one_are_found() {
    let record_bytes = |block: &Block| RECORD_HEADER_BYTES + block.bytes.len();
    let ends_with = |count: usize| 2000 + blocks(3)[..count].iter().map(record_bytes).sum::<usize>();
    for claimed in [50_000, 500_000, ends_with(5), ends_with(blocks(3).len())] {
        let dirs = Dirs::new(1 << 30);
        let store = dirs.open();
        put(&store, &[block(1, 100)]);
        store.sync().unwrap();
        let start = std::fs::metadata(&dirs.pack_files()[0]).unwrap().len();
        let other = dirs.copy();
        put(&dirs.open_in(other.path()), &[block(2, claimed)]);
        let incomplete = std::fs::read(&pack_files(other.path())[0]).unwrap();

        // This block holds the place of the incomplete record.
        put(&store, &[block(4, 2000)]);
        put(&store, &blocks(3));
        store.close().unwrap();
        drop(store);
        let pack = std::fs::OpenOptions::new().write(true).open(&dirs.pack_files()[0]);
        let head = &incomplete[start as usize..][..1000];
        pack.unwrap().write_all_at(head, start).unwrap();

        dirs.remove_index();
        let store = dirs.open();
        assert_readable(&store, &blocks(3));
        let report = store.scrub_blocking(ScrubOptions::default(), |_| {}).unwrap();
        assert_eq!(report.blocks, 1 + blocks(3).len() as u64, "{claimed}");
    }
}
