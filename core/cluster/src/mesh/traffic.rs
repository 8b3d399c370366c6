//! How the ways to other nodes do, for who watches them.

use super::Mesh;
use std::time::Duration;
use stead_event::NodeId;

/// The connection to another node, as it is now. Its counts begin anew with each connection.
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

impl Mesh {
    /// What went over the connection to a node; nothing where there is none.
    pub fn traffic(&self, node: &NodeId) -> Option<Traffic> {
        let connection = self.open(node)?;
        let stats = connection.stats();
        let paths = connection.paths();
        let selected = paths.iter().find(|path| path.is_selected());
        Some(Traffic {
            round_trip: selected.map(|path| path.rtt()),
            sent_bytes: stats.udp_tx.bytes,
            received_bytes: stats.udp_rx.bytes,
            lost_packets: stats.lost_packets,
            sent_packets: stats.sent_packets,
        })
    }
}
