//! Asks the members which blocks their readers and writers need.

use crate::state::NodeState;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_block::{BlockStore, InUse, extents};
use stead_event::{Cid, cids};
use stead_module::backup::BackupLease;
use stead_module::{Host, MemberError};

const TIMEOUT: Duration = Duration::from_secs(5);

stead_module::requests! {
    BlocksInUse -> Response;
}

#[derive(Serialize, Deserialize)]
struct Response {
    trees: Vec<Cid>,
    blocks: Vec<u64>,
}

pub(super) fn serve_peers(node: &NodeState) {
    let (store, lease) = (node.read.store.clone(), Arc::new(BackupLease::default()));
    node.registry.provide(crate::CORE, lease.clone());
    node.registry.handle(crate::CORE, &lease, move |lease, BlocksInUse| {
        lease.expire();
        let InUse { mut trees, blocks, .. } = store.in_use();
        // Copies and open files pin only their root, but need the whole tree on every member.
        trees.extend(store.pinned().into_iter().filter(|cid| is_file_node(&store, cid)));
        std::future::ready(Ok(Response { trees, blocks }))
    });
}

/// A block that cannot be read here may be an extent node, so it counts as one.
fn is_file_node(store: &BlockStore, cid: &Cid) -> bool {
    if !extents::is_tree(cid) {
        return cid.codec() == cids::DAG_PB;
    }
    store.read_local(cid).ok().is_none_or(|bytes| extents::is_node(cid, &bytes))
}

/// Also returns the error of an online member that did not report.
///
/// An offline member must not fill the disks of the others. Its writers keep their own copy of each block, from which
/// repair restores the replicas, and its readers fail with an error.
pub(super) async fn gather(host: &Host) -> (InUse, Option<String>) {
    let (mut all, mut unknown) = (InUse::default(), None);
    for (node, response) in host.request_members(&BlocksInUse, TIMEOUT).await {
        match response {
            Ok(Response { trees, blocks }) => {
                all.trees.extend(trees);
                all.blocks.extend(blocks);
            }
            Err(MemberError::Offline) => {}
            Err(error) => {
                let name = host.cluster().display_name(&node);
                unknown = Some(format!("node {name} did not report the blocks that it uses: {error}"));
            }
        }
    }
    (all, unknown)
}
