//! Reads and writes with a replicator.
#![allow(clippy::unwrap_used)] // a panic is how a test fails, in its helpers too

use crate::common::{Dirs, block};
use std::sync::Arc;
use std::time::Duration;
use stead_block::{Batch, Block, BlockStore, Fetched, PendingReplication, Replicator};
use stead_event::Cid;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Peers whose responses need a thread of the shared blocking pool.
struct Peers(Handle, Block);

impl Replicator for Peers {
    fn fetch(&self, _cid: &Cid) -> Option<Fetched> {
        let bytes = self.1.bytes.clone();
        Some(Fetched { bytes: self.0.block_on(stead_runtime::blocking(|| bytes)), keep: false })
    }

    fn replicate(&self, _store: &BlockStore, _batch: Batch) -> PendingReplication {
        let (sender, pending) = oneshot::channel();
        sender.send(Ok(())).unwrap();
        pending
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_that_wait_for_peers_do_not_starve_other_work() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let there = block(1, 5000);
    store.set_replicator(Arc::new(Peers(Handle::current(), there.clone())));
    let read = async || store.or_fetch(&there.cid, store.read_local(&there.cid)).await;
    let reads = futures::future::join_all((0..200).map(|_| read()));
    let done = tokio::time::timeout(Duration::from_secs(60), reads).await;
    let done = done.expect("they wait for each other");
    assert!(done.into_iter().all(|read| read.unwrap() == there.bytes));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_is_reported_until_its_pin_is_dropped() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let mut alone = store.writer();
    alone.write(block(1, 5000)).await.unwrap();
    assert_eq!(store.uploading(), None, "nobody else is sent anything");
    store.set_replicator(Arc::new(Peers(Handle::current(), block(1, 5000))));
    let mut writer = store.writer();
    writer.write(block(2, 5000)).await.unwrap();
    let written = writer.finish().await.unwrap();
    // A peer's GC may start a minute after its request, for example if another run is in progress.
    let covered = store.uploading().expect("the event comes now");
    assert!(covered > Duration::from_secs(60), "{covered:?}");
    drop(written);
    assert_eq!(store.uploading(), None);
}
