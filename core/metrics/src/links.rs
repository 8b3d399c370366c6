//! Metrics of the network links to other members, collected at each scrape.

use crate::mesh::{Labelled, family};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use std::fmt;

/// A link between a local network adapter and an adapter of a peer.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Link {
    /// The peer's id.
    pub node: String,
    /// The peer's name.
    pub name: String,
    /// The local interface.
    pub interface: String,
    /// Whether the link can carry traffic.
    pub up: bool,
    /// The measured send rate.
    pub bytes_per_second: Option<u64>,
    /// Message bytes that the peer acknowledged.
    pub sent_bytes: u64,
    /// Message bytes received.
    pub received_bytes: u64,
}

impl Labelled for Link {
    fn labels(&self) -> Vec<(&'static str, &str)> {
        vec![("node", &self.node), ("name", &self.name), ("interface", &self.interface)]
    }
}

struct Links(Box<dyn Fn() -> Vec<Link> + Send + Sync>);

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Links")
    }
}

impl Collector for Links {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (links, bytes) = ((self.0)(), Some(&Unit::Bytes));
        let up = ("up", "Whether the link can carry traffic", None);
        family(&mut encoder, up, &links, |link| Some(ConstGauge::new(i64::from(link.up))))?;
        let speed = ("speed_bytes_per_second", "Measured send rate of the link", None);
        family(&mut encoder, speed, &links, |link| Some(ConstGauge::new(link.bytes_per_second? as f64)))?;
        let sent = ("sent", "Message bytes sent over the link", bytes);
        family(&mut encoder, sent, &links, |link| Some(ConstCounter::new(link.sent_bytes)))?;
        let received = ("received", "Message bytes received over the link", bytes);
        family(&mut encoder, received, &links, |link| Some(ConstCounter::new(link.received_bytes)))
    }
}

impl super::Metrics {
    /// Calls `links` at each scrape.
    pub fn set_links(&self, links: Box<dyn Fn() -> Vec<Link> + Send + Sync>) {
        self.register("link", |registry| registry.register_collector(Box::new(Links(links))));
    }
}
