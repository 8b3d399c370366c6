//! Blocks that other nodes have.
#![allow(clippy::unwrap_used)] // a panic is how a test fails, in its helpers too

use crate::common::{Dirs, block};
use std::sync::Arc;
use std::time::Duration;
use stead_block::{Block, Copying, Elsewhere, Fetched, LocalStore, Lot};
use stead_event::Cid;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Other nodes that answer only as long as other work of this one goes on.
struct Others(Handle, Block);

impl Elsewhere for Others {
    fn fetch(&self, _cid: &Cid) -> Option<Fetched> {
        let bytes = self.1.bytes.clone();
        Some(Fetched {
            bytes: self.0.block_on(stead_runtime::blocking(|| bytes)),
            keep: false,
        })
    }

    fn replicate(&self, _store: &LocalStore, _lot: Lot) -> Copying {
        let (answer, copying) = oneshot::channel();
        answer.send(Ok(())).unwrap();
        copying
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn however_many_reads_wait_for_other_nodes_other_work_goes_on() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let there = block(1, 5000);
    store.set_elsewhere(Arc::new(Others(Handle::current(), there.clone())));
    let read = async || store.or_elsewhere(&there.cid, store.read_here(&there.cid)).await;
    let reads = futures::future::join_all((0..200).map(|_| read()));
    let done = tokio::time::timeout(Duration::from_secs(60), reads).await;
    let done = done.expect("they wait for each other");
    assert!(done.into_iter().all(|read| read.unwrap() == there.bytes));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_goes_on_until_what_names_its_blocks_is_there() {
    let dirs = Dirs::new(1 << 30);
    let store = dirs.open();
    let mut alone = store.writer();
    alone.write(block(1, 5000)).await.unwrap();
    assert_eq!(store.uploading(), None, "nobody else is sent anything");
    store.set_elsewhere(Arc::new(Others(Handle::current(), block(1, 5000))));
    let mut writer = store.writer();
    writer.write(block(2, 5000)).await.unwrap();
    let written = writer.finish().await.unwrap();
    // Whoever asks may collect only a minute later, behind another collection or because it was behind.
    let covered = store.uploading().expect("the event comes now");
    assert!(covered > Duration::from_secs(60), "{covered:?}");
    drop(written);
    assert_eq!(store.uploading(), None);
}
