//! Supplies the metrics of consensus and the mesh.

use std::sync::Arc;
use stead_cluster::{RaftLog, Traffic};
use stead_event::NodeId;
use stead_objects::ReadContext;

pub(super) fn set_probe(read: &ReadContext, raft: &Arc<RaftLog>) {
    let mesh = raft.clone();
    read.metrics.set_mesh(Box::new(move || mesh.traffic().into_iter().map(peer).collect()));
    let raft = raft.clone();
    read.metrics.set_probe(Box::new(move || {
        let status = raft.status();
        let held = status.last_log.unwrap_or(0).saturating_sub(status.purged.unwrap_or(0));
        stead_metrics::RaftStats { fsyncs: status.wal_syncs, term: status.term, wal_entries: held }
    }));
}

/// A way to another node, as it is counted.
fn peer((node, name, traffic): (NodeId, String, Option<Traffic>)) -> stead_metrics::Peer {
    let connected = traffic.is_some();
    let traffic = traffic.unwrap_or_default();
    stead_metrics::Peer {
        node: node.0,
        name,
        connected,
        round_trip: traffic.round_trip,
        sent_bytes: traffic.sent_bytes,
        received_bytes: traffic.received_bytes,
        sent_packets: traffic.sent_packets,
        lost_packets: traffic.lost_packets,
    }
}
