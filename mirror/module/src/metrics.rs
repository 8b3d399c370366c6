//! The `stead_mirror_*` metrics.

use crate::service::Mirror;
use crate::wire::{NodeState, NodeStatus};
use std::fmt;
use std::sync::{Arc, Weak};
use stead_metrics::prometheus_client::collector::Collector;
use stead_metrics::prometheus_client::encoding::DescriptorEncoder;
use stead_metrics::prometheus_client::metrics::MetricType;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::family::Family;

/// Redirects by project, node and reason.
pub type Redirects = Family<[(&'static str, String); 3], Counter>;

type NodeGauge = fn(&NodeStatus) -> Option<u64>;
type CopyGauge = fn(&NodeStatus, &str) -> Option<u64>;

const NODE_GAUGES: [(&str, &str, NodeGauge); 5] = [
    ("node_online", "Whether the node can take requests.", |node| {
        Some((node.state == NodeState::Online).into())
    }),
    ("report_age_seconds", "Time since the last report.", |node| node.report_age_secs),
    ("disk_free_bytes", "Free disk space.", |node| Some(node.report.as_ref()?.disk?.free_bytes)),
    ("egress_bytes_per_second", "Recent outbound traffic.", |node| Some(node.report.as_ref()?.egress_rate)),
    ("certificate_expiry_timestamp_seconds", "Unix time of expiry.", |node| {
        node.report.as_ref()?.certificate.as_ref()?.not_after
    }),
];

const COPY_GAUGES: [(&str, &str, CopyGauge); 6] = [
    ("in_rotation", "Whether the copy is in rotation.", |node, name| {
        Some(node.projects[name].in_rotation.into())
    }),
    ("disagrees", "Whether the copy differs from another after a rescan.", |node, name| {
        Some(node.projects[name].disagrees_with.is_some().into())
    }),
    ("sync_age_seconds", "Time since a sync succeeded.", |node, name| node.projects[name].age_secs),
    ("sync_failed", "Whether the last sync failed.", |node, name| {
        Some(node.project_report(name)?.error.is_some().into())
    }),
    ("size_bytes", "Size of the published tree.", |node, name| Some(node.project_report(name)?.bytes)),
    ("traffic_bytes", "Bytes sent in the node's traffic window.", |node, name| {
        let mut rows = node.report.as_ref()?.traffic.iter();
        Some(rows.find(|row| row.project == name).map_or(0, |row| row.bytes))
    }),
];

pub fn register(mirror: &Arc<Mirror>) {
    mirror.host.context().metrics.register(mirror.host.name(), |registry| {
        registry.register("redirects", "Routing decisions", mirror.redirects.clone());
        mirror.mqtt.register(registry);
        registry.register_collector(Box::new(Gauges(Arc::downgrade(mirror))));
    });
}

/// Reads the status at each scrape, so that removed nodes and projects disappear.
#[derive(Debug)]
struct Gauges(Weak<Mirror>);

impl Collector for Gauges {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let status = self.0.upgrade().map(|mirror| mirror.status()).unwrap_or_default();
        for (metric, help, read) in NODE_GAUGES {
            let mut family = encoder.encode_descriptor(metric, help, None, MetricType::Gauge)?;
            for (name, node) in &status.nodes {
                if let Some(value) = read(node) {
                    family.encode_family(&[("node", name.as_str())])?.encode_gauge(&(value as f64))?;
                }
            }
        }
        for (metric, help, read) in COPY_GAUGES {
            let mut family = encoder.encode_descriptor(metric, help, None, MetricType::Gauge)?;
            for (name, node) in &status.nodes {
                for (project, value) in node.projects.keys().filter_map(|key| Some((key, read(node, key)?))) {
                    let labels = [("project", project.as_str()), ("node", name.as_str())];
                    family.encode_family(&labels)?.encode_gauge(&(value as f64))?;
                }
            }
        }
        let help = "Unix time of the published content.";
        let mut family =
            encoder.encode_descriptor("content_timestamp_seconds", help, None, MetricType::Gauge)?;
        for (name, details) in &status.details {
            for (project, time) in
                details.iter().filter_map(|(project, copy)| Some((project, copy.content_time?)))
            {
                let labels = [("project", project.as_str()), ("node", name.as_str())];
                family.encode_family(&labels)?.encode_gauge(&time)?;
            }
        }
        let help = "Whether the copy matches a recorded manifest.";
        let mut family = encoder.encode_descriptor("manifest_confirmed", help, None, MetricType::Gauge)?;
        for (name, manifests) in &status.manifests {
            for (project, manifest) in manifests {
                let labels = [("project", project.as_str()), ("node", name.as_str())];
                let value = i64::from(manifest.state == "confirmed");
                family.encode_family(&labels)?.encode_gauge(&value)?;
            }
        }
        Ok(())
    }
}
