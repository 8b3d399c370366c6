//! Requests between members. An edge reports to one member, and every member routes.

use crate::service::Mirror;
use crate::wire::{FleetTraffic, NodeTraffic, Origin};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::Claims;
use stead_mirror_fleet::Report;
use stead_mirror_fleet::turns::Details;

const TIMEOUT: Duration = Duration::from_secs(2);

stead_module::requests! {
    /// A node's summarized report, and the id of the member that received it.
    ShareReport(String, Box<Report>, stead_event::NodeId) as "mirror_report" -> ();
    /// The details that accompany the report.
    ShareDetails(String, Details, stead_event::NodeId) as "mirror_details" -> ();
    /// The claims that accompany the report.
    ShareClaims(String, Claims, stead_event::NodeId) as "mirror_claims" -> ();
    /// Returns a node's traffic rows and their age.
    GetTraffic(String) as "mirror_traffic" -> AgedTraffic;
    /// Returns the URL that the member offers to edges.
    GetUrl as "mirror_url" -> Option<String>;
}

type AgedTraffic = Option<(Duration, NodeTraffic)>;

pub fn register(mirror: &Arc<Mirror>) {
    let host = &mirror.host;
    host.handle(mirror, |this, ShareReport(node, report, member)| async move {
        if member != this.host.context().node {
            this.record_summary(&node, *report);
        }
        Ok(())
    });
    host.handle(mirror, |this, ShareDetails(node, details, member)| async move {
        if member != this.host.context().node {
            this.record_details(&node, details);
        }
        Ok(())
    });
    host.handle(mirror, |this, ShareClaims(node, claims, member)| async move {
        if member != this.host.context().node {
            this.record_claims(&node, claims);
            // Load a record that these claims caused before the details free the upstream slot.
            let view = this.view();
            let mut projects = view.snapshot.fleet.projects.keys();
            if projects.any(|project| view.new_records(&node, project).is_some()) {
                this.current().await;
            }
        }
        Ok(())
    });
    host.handle(mirror, |this, GetTraffic(node)| async move { Ok(this.own_traffic(&node)) });
    host.handle(mirror, |this, GetUrl| async move { Ok(this.own_url()) });
}

impl Mirror {
    /// Sends a report to the other members. The edge's next report corrects a lost or reordered one.
    pub fn share(&self, node: &str, report: Report, details: Details, claims: Claims) {
        let host = self.host.clone();
        let request = ShareReport(node.into(), Box::new(report), host.context().node.clone());
        let details = ShareDetails(node.into(), details, host.context().node.clone());
        let claims = ShareClaims(node.into(), claims, host.context().node.clone());
        self.host.spawn("mirror-report", async move {
            futures::future::join(host.request_all(&claims, TIMEOUT), host.request_all(&request, TIMEOUT))
                .await;
            host.request_all(&details, TIMEOUT).await;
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
        let responses = self.host.request_all(&GetUrl, TIMEOUT).await;
        let mut urls = self.member_urls.lock();
        for (member, response) in responses {
            match response {
                Ok(Some(url)) => urls.insert(member, url),
                Err(error) if error.is_absent() => continue,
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
            let responses = self.host.request_all(&GetTraffic(node.clone()), TIMEOUT).await;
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
