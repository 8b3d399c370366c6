//! Measures the memory of garbage collection, for `cargo xtask bench scale`.
//!
//! `gc fill BLOCKS DIRECTORY` creates a store. `gc collect BLOCKS DIRECTORY` prints the extra peak memory in KiB.

use bytes::Bytes;
use std::error::Error;
use std::path::Path;
use std::time::Duration;
use stead_block::{Block, BlockStore, CollectOptions, LocalOptions};
use stead_runtime::Space;

fn block(number: u64) -> Block {
    Block::raw(Bytes::copy_from_slice(&number.to_le_bytes()))
}

fn status_kib(field: &str) -> Result<u64, Box<dyn Error>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix(field));
    Ok(value.unwrap_or_default().trim_end_matches("kB").trim().parse()?)
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [action, count, directory] = &arguments[..] else {
        return Err("usage: gc fill|collect BLOCKS DIRECTORY".into());
    };
    let (count, directory): (u64, _) = (count.parse()?, Path::new(directory));
    let (packs, state) = (directory.join("blocks"), directory.join("state"));
    let store = BlockStore::open(&packs, &state, LocalOptions::default(), Space::new(directory, 0))?;
    if action == "fill" {
        // Inserting in key order keeps the index writes sequential.
        let mut numbers: Vec<u64> = (0..count).collect();
        numbers.sort_by_cached_key(|number| stead_event::cids::digest(&block(*number).cid));
        for batch in numbers.chunks(4096) {
            let blocks = batch.iter().map(|number| block(*number));
            let blocks: Vec<_> = blocks.map(|block| (block.cid, block.bytes)).collect();
            drop(store.append_unsynced(&blocks)?);
        }
        return Ok(store.close()?);
    }
    let before = status_kib("VmRSS:")?;
    let options = CollectOptions { grace: Duration::ZERO, ..CollectOptions::default() };
    let report = store.collect(|| (count / 100..count).map(|number| Ok(block(number).cid)), options)?;
    assert_eq!((report.deleted, report.reachable), (count / 100, count - count / 100));
    println!("{}", status_kib("VmHWM:")? - before);
    Ok(())
}
