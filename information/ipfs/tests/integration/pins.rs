//! DAGs that are pinned while the collector runs.
#![allow(clippy::unwrap_used)] // in tests

use crate::common::Node;
use async_trait::async_trait;
use bytes::Bytes;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_block::{BlockStore, CollectOptions};
use stead_event::{Body, cids};
use stead_ipfs::{ImportRequest, IpfsService};
use stead_log::memory::MemoryLog;
use stead_log::{Append, Appended, Log, LogError};
use stead_objects::Limits;
use stead_view::Engine;

/// Right before a pin is in the log, everything is collected that nobody holds.
struct Collecting {
    log: MemoryLog<Engine>,
    store: Arc<OnceLock<BlockStore>>,
}

#[async_trait]
impl Log for Collecting {
    async fn append(&self, append: Append) -> Result<Appended, LogError> {
        let is_pin = matches!(append.events[0].body, Body::IpfsPinned(_));
        if let Some(store) = self.store.get().filter(|_| is_pin) {
            let options = CollectOptions { grace: Duration::ZERO, ..CollectOptions::default() };
            store.collect(Vec::new, options).unwrap();
        }
        self.log.append(append).await
    }

    async fn checkpoint(&self) -> Result<(), LogError> {
        self.log.checkpoint().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_here_already_is_held_until_it_is_named() {
    let known = Arc::new(OnceLock::new());
    let node = Node::with_log(Limits::default(), |log| {
        let store = known.clone();
        Arc::new(Collecting { log, store })
    });
    node.objects.create_bucket("box", Default::default(), node.caller()).await.unwrap();
    let store = node.objects.context().store.clone();
    let bytes = Bytes::from_static(b"of a DAG that nothing names any more");
    let cid = cids::raw(&bytes);
    drop(store.append_unsynced(&[(cid, bytes)]).unwrap());
    known.set(store.clone()).unwrap();
    let request =
        ImportRequest { bucket: "box".into(), key: String::new(), partial: true, caller: node.caller() };
    // Nobody is there, and nobody has to be.
    let from = ["http://127.0.0.1:1".to_owned()];
    let pinned = IpfsService::from(node.objects.clone()).pin_from(request, cid, &from, |_| {}).await.unwrap();
    assert_eq!(pinned.blocks, 0, "it did not come");
    assert!(store.contains(&cid), "it is pinned, and gone");
}
