//! Traffic counters of peer connections.

use super::Mesh;
use iroh::endpoint::Connection;
use std::time::Duration;
use stead_event::NodeId;

/// The state of the connection to a peer. The counters restart with each connection.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Traffic {
    /// From a packet to its acknowledgement, over the path that is used now.
    pub round_trip: Option<Duration>,
    /// Bytes of datagrams sent, over all paths.
    pub sent_bytes: u64,
    /// Bytes of datagrams received.
    pub received_bytes: u64,
    /// Packets that were sent and never acknowledged.
    pub lost_packets: u64,
    /// Packets sent.
    pub sent_packets: u64,
}

impl Traffic {
    /// Adds the counters of a connection.
    pub(super) fn add(&mut self, connection: &Connection) {
        let stats = connection.stats();
        self.sent_bytes += stats.udp_tx.bytes;
        self.received_bytes += stats.udp_rx.bytes;
        self.lost_packets += stats.lost_packets;
        self.sent_packets += stats.sent_packets;
    }
}

impl Mesh {
    /// The traffic of the links to a node, or else of its main connection; `None` if it is disconnected.
    pub fn traffic(&self, node: &NodeId) -> Option<Traffic> {
        if let Some(traffic) = self.links.traffic(node) {
            return Some(traffic);
        }
        let connection = self.open(node)?;
        let paths = connection.paths();
        let selected = paths.iter().find(|path| path.is_selected());
        let mut traffic = Traffic { round_trip: selected.map(|path| path.rtt()), ..Traffic::default() };
        traffic.add(&connection);
        Some(traffic)
    }
}
