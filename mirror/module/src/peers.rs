//! Requests between members. An edge reports to one member, and every member routes.

use crate::service::Mirror;
use crate::wire::{FleetTraffic, NodeTraffic, Origin};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::Report;

const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
enum Request {
    /// A node's summarized report, and the id of the member that received it.
    #[serde(rename = "mirror_report")]
    Report(String, Box<Report>, stead_event::NodeId),
    /// Returns a node's traffic rows and their age.
    #[serde(rename = "mirror_traffic")]
    Traffic(String),
    /// Returns the URL that the member offers to edges.
    #[serde(rename = "mirror_url")]
    Url(()),
}

type AgedTraffic = Option<(Duration, NodeTraffic)>;

#[derive(Serialize)]
#[serde(untagged)]
enum Response {
    Recorded,
    Traffic(AgedTraffic),
    Url(Option<String>),
}

pub fn register(mirror: &Arc<Mirror>) {
    let service = mirror.clone();
    mirror
        .host
        .on_rpc(move |request| std::future::ready(Ok(service.respond(request))));
}

impl Mirror {
    fn respond(&self, request: Request) -> Response {
        match request {
            Request::Report(node, report, member) => {
                if member != self.host.context().node {
                    self.record_summary(&node, *report);
                }
                Response::Recorded
            }
            Request::Traffic(node) => Response::Traffic(self.own_traffic(&node)),
            Request::Url(()) => Response::Url(self.own_url()),
        }
    }

    /// Sends a report to the other members. The edge's next report corrects a lost or reordered one.
    pub fn share(&self, node: &str, report: Report) {
        let host = self.host.clone();
        let request = Request::Report(node.into(), Box::new(report), host.context().node.clone());
        self.host.spawn("mirror-report", async move {
            host.broadcast::<()>(&request, TIMEOUT).await;
        });
    }

    /// The listener's own address may be private, so it is offered only if the fleet has no public URL.
    fn own_url(&self) -> Option<String> {
        let specific = self.address.is_some_and(|address| !address.ip().is_unspecified());
        let listener = || (specific && self.snapshot().fleet.site.url.is_none()).then(|| self.endpoint());
        self.settings.url.clone().or_else(listener)
    }

    /// Collects the members' URLs. An offline member keeps its last one.
    pub async fn discover_members(&self) {
        let responses = self
            .host
            .broadcast::<Option<String>>(&Request::Url(()), TIMEOUT)
            .await;
        let mut urls = self.member_urls.lock();
        for (member, response) in responses {
            match response {
                Ok(Some(url)) => urls.insert(member, url),
                _ => urls.remove(&member),
            };
        }
    }

    fn own_traffic(&self, node: &str) -> AgedTraffic {
        let (at, traffic) = self.observations.all().get(node)?.traffic.clone()?;
        Some((at.elapsed(), NodeTraffic::clone(&traffic)))
    }

    /// Fetches each node's traffic from the member that it last reported to.
    pub async fn traffic(&self) -> FleetTraffic {
        let snapshot = &self.snapshot();
        let nodes = snapshot.hosted.keys().map(|node| async move {
            if snapshot.is_local() {
                return Some((node.clone(), self.own_traffic(node)?.1));
            }
            let responses = self
                .host
                .broadcast::<AgedTraffic>(&Request::Traffic(node.clone()), TIMEOUT)
                .await;
            let reports = responses.into_iter().filter_map(|(_, traffic)| traffic.ok()?);
            Some((node.clone(), reports.min_by_key(|(age, _)| *age)?.1))
        });
        let mut traffic = FleetTraffic::default();
        traffic.nodes.extend(join_all(nodes).await.into_iter().flatten());
        let rows = traffic.nodes.values().flat_map(|node| &node.rows);
        for network in rows.filter_map(|row| row.network).collect::<BTreeSet<_>>() {
            let origin = self.geo.read().lookup(network.addr());
            if origin != Origin::default() {
                traffic.networks.insert(network.to_string(), origin);
            }
        }
        traffic
    }
}
