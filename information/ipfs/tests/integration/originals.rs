//! An imported DAG is public only while its objects are unchanged.

use crate::common::{Node, frames};
use std::time::Duration;
use stead_event::cids;
use stead_ipfs::{ImportRequest, IpfsService, follow};
use stead_view::published::Index;

#[tokio::test(flavor = "multi_thread")]
async fn an_import_is_withheld_while_its_object_differs() {
    let node = Node::with_bucket("box").await;
    let ipfs = IpfsService::from(node.objects.clone());
    let cid = cids::raw(b"first");
    let mut car = b"\x3a\xa2eroots\x81\xd8\x2a\x58\x25\x00".to_vec();
    car.extend(cid.to_bytes());
    car.extend(b"gversion\x01\x29");
    car.extend(cid.to_bytes());
    car.extend(b"first");
    let request =
        ImportRequest { bucket: "box".into(), key: "public/a".into(), partial: false, caller: node.caller() };
    ipfs.import_car(request, frames(&car, 1024)).await.unwrap();
    ipfs.publish("box", "public", node.caller()).await.unwrap();

    let state = tempfile::tempdir().unwrap();
    let index = Index::open(state.path(), 0).unwrap();
    let steps = async {
        for (key, content, is_public) in [
            ("public/ab", "other", true),
            ("public/a", "FIRST", false),
            ("public/a", "first", true),
            ("public/a", "longer", false),
        ] {
            node.put("box", key, content.as_bytes()).await;
            let position = node.position();
            while index.seen() < position {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(index.is_public(&cid, 0).unwrap(), is_public, "{content}");
            assert_eq!(index.pins().unwrap().len(), usize::from(is_public), "{content}");
        }
    };
    tokio::select! {
        () = follow(node.objects.context().clone(), index.clone()) => panic!("the follower stopped"),
        done = tokio::time::timeout(Duration::from_secs(30), steps) => done.unwrap(),
    }
}
