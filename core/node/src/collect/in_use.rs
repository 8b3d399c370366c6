//! Asks the members which blocks their readers and writers need.

use crate::state::NodeState;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_block::InUse;
use stead_event::{Cid, cids};
use stead_module::api::ApiError;
use stead_module::backup::BackupLease;
use stead_module::bucket_history::pause_marker;
use stead_module::{Failure, Host, MemberError, codes};
use stead_view::modules::ReleasedRoots;

const TIMEOUT: Duration = Duration::from_secs(5);

stead_module::requests! {
    BlocksInUse -> Response;
}

#[derive(Serialize, Deserialize)]
struct Response {
    trees: Vec<Cid>,
    blocks: Vec<u64>,
}

pub(super) fn serve_peers(node: &Arc<NodeState>) {
    let lease = Arc::new(BackupLease::default());
    node.registry.provide(crate::CORE, lease.clone());
    node.registry.handle(crate::CORE, node, move |node, BlocksInUse| {
        lease.expire();
        async move {
            let read = &node.read;
            // A backup guards an erased root only once this node has applied the erasure.
            if read.views.released_roots().is_guarding() {
                let running = node.running().map_err(|error| error.to_string())?;
                running.write.caught_up().await.map_err(|error| error.to_string())?;
            }

            let mut in_use = read.store.in_use();
            // A digest prefix is much shorter than a CID, and a ZIP download can guard many small files.
            let markers = [pause_marker(), ReleasedRoots::overflow_marker()];
            let is_data = |root: &mut Cid| root.codec() == cids::RAW && !markers.contains(root);
            let data = Vec::from_iter(in_use.trees.extract_if(.., is_data));
            in_use.keep_blocks(&data);

            let InUse { mut trees, blocks, .. } = in_use;
            // Copies and open files pin only their root, but need the whole tree on every member.
            trees.extend(read.store.pinned().into_iter().filter(|cid| read.store.is_file_node(cid)));
            Ok(Response { trees, blocks })
        }
    });
}

/// Fails while a backup needs erased content that its guard cannot list. No block may be deleted then.
pub(super) fn require_complete_guards(in_use: &InUse) -> Result<(), ApiError> {
    if !in_use.trees.contains(&ReleasedRoots::overflow_marker()) {
        return Ok(());
    }

    let message = "a running backup still needs a large amount of erased content, so no blocks were deleted";
    Err(Failure::new(codes::UNAVAILABLE, message).next("try again when the backup has ended").into())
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
