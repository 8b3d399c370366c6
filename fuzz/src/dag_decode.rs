//! Any bytes as a dag-pb node, a UnixFS file and an extent node: read or refused, in bounded time and memory.

use bytes::Bytes;
use stead_block::extents::Extents;
use stead_block::unixfs::{Leaves, file_size, links, pb};
use stead_event::cids;

pub fn run(data: &[u8]) {
    let cid = cids::dag_pb(data);
    let _ = links(&cid, data);
    let size = file_size(&cid, data).unwrap_or(1000);
    let bytes = Bytes::copy_from_slice(data);
    for leaf in Leaves::new(|_| Ok(bytes.clone()), cid, size, None).take(10_000) {
        let Ok(leaf) = leaf else { break };
        assert!(leaf.slice.end <= leaf.size);
    }
    let node = Bytes::from([b"\xa1\x67extents", data].concat());
    for extent in Extents::new(|_| Ok(node.clone()), cids::dag_cbor(&node), 100, 0..100) {
        let Ok(extent) = extent else { break };
        assert!(extent.len > 0 && extent.end() <= 100);
    }
    if let Some(node) = pb::decode_node(data) {
        let _ = node.data.as_deref().map(pb::decode_file);
    }
}
