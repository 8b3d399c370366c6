//! Metrics of the connections to peers, collected on each scrape.

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use std::fmt::Error;
use std::sync::Arc;
use std::time::Duration;

/// The connection to a peer. The counters reset with each new connection.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// The node's key.
    pub node: String,
    /// The node's name.
    pub name: String,
    /// Whether there is a connection.
    pub connected: bool,
    /// The round-trip time.
    pub round_trip: Option<Duration>,
    /// Bytes of datagrams sent.
    pub sent_bytes: u64,
    /// Bytes of datagrams received.
    pub received_bytes: u64,
    /// Packets sent.
    pub sent_packets: u64,
    /// Packets sent that never arrived.
    pub lost_packets: u64,
}

/// A counter's name, help text, unit and accessor.
type Count<'a> = (&'a str, &'a str, Option<&'a Unit>, fn(&Peer) -> u64);
type ListPeers = Box<dyn Fn() -> Vec<Peer> + Send + Sync>;

/// Collects the metrics through a callback.
#[derive(Clone, Default)]
pub(super) struct Mesh(Arc<Mutex<Option<ListPeers>>>);

impl std::fmt::Debug for Mesh {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Mesh")
    }
}

/// An item with its own time series.
pub(super) trait Labelled {
    fn labels(&self) -> Vec<(&'static str, &str)>;
}

impl Labelled for Peer {
    fn labels(&self) -> Vec<(&'static str, &str)> {
        vec![("node", &self.node), ("name", &self.name)]
    }
}

/// Writes one metric of all items that have a value.
pub(super) fn family<T: Labelled, M: EncodeMetric>(
    encoder: &mut DescriptorEncoder<'_>,
    (name, help, unit): (&str, &str, Option<&Unit>),
    peers: &[T],
    value: impl Fn(&T) -> Option<M>,
) -> Result<(), Error> {
    let values: Vec<_> = peers.iter().filter_map(|peer| Some((peer, value(peer)?))).collect();
    let Some((_, first)) = values.first() else {
        return Ok(());
    };
    let mut metric = encoder.encode_descriptor(name, help, unit, first.metric_type())?;
    for (peer, value) in &values {
        value.encode(metric.encode_family(&peer.labels())?)?;
    }
    Ok(())
}

impl Collector for Mesh {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let peers = self.0.lock().as_ref().map(|list| list()).unwrap_or_default();
        let bytes = Some(&Unit::Bytes);
        let connected = ("mesh_connected", "Whether the peer is connected", None);
        family(&mut encoder, connected, &peers, |peer| Some(ConstGauge::new(i64::from(peer.connected))))?;
        let round_trip = ("mesh_round_trip", "Round-trip time to the peer", Some(&Unit::Seconds));
        family(&mut encoder, round_trip, &peers, |peer| {
            Some(ConstGauge::new(peer.round_trip?.as_secs_f64()))
        })?;
        let counters: [Count<'_>; 4] = [
            ("mesh_sent", "Datagrams sent to a node", bytes, |peer| peer.sent_bytes),
            ("mesh_received", "Datagrams received from a node", bytes, |peer| peer.received_bytes),
            ("mesh_sent_packets", "Packets sent to a node", None, |peer| peer.sent_packets),
            ("mesh_lost_packets", "Packets lost on the way to a node", None, |peer| peer.lost_packets),
        ];
        for (name, help, unit, count) in counters {
            family(&mut encoder, (name, help, unit), &peers, |peer| {
                peer.connected.then(|| ConstCounter::new(count(peer)))
            })?;
        }
        Ok(())
    }
}

impl super::Metrics {
    /// Sets the callback that lists the peers on each scrape.
    pub fn set_mesh(&self, list: ListPeers) {
        *self.0.mesh.0.lock() = Some(list);
    }
}
