//! The health check and metrics.

use crate::forward::State;
use crate::location::Location;
use crate::zone::Record;
use crate::{NAME, PROBLEM, Server};
use std::io::ErrorKind;
use std::sync::Arc;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_module::health::{self, Check};
use stead_module::text::count;

#[derive(Default)]
pub struct Queries(Family<[(&'static str, &'static str); 1], Counter>);

impl Queries {
    pub fn count(&self, result: &'static str) {
        self.0.get_or_create(&[("result", result)]).inc();
    }
}

pub fn register(server: &Arc<Server>) {
    server.host.context().metrics.register(NAME, |registry| {
        registry.register("queries", "DNS queries by result", server.queries.0.clone());
    });
    let this = server.clone();
    server.host.health_check(move || {
        let mut checks = problems(&this);
        if checks.is_empty() {
            let names = count(this.zone().records.len() as u64, "name");
            checks.push(health::ok(NAME, format!("this node answers for {names}")));
        }
        checks.into_iter().map(|check| (PROBLEM, check)).collect()
    });
}

pub fn problems(server: &Server) -> Vec<Check> {
    let mut checks = Vec::new();
    let mut warn = |message: String, next: &str| checks.push(health::warn(NAME, message, next));
    for (address, error) in &server.sockets.lock().failures {
        let next = match error.kind() {
            ErrorKind::AddrInUse => "stop the other DNS server, or set dns.listen to a free address",
            ErrorKind::PermissionDenied => {
                "give the node CAP_NET_BIND_SERVICE, as `stead service install` does"
            }
            _ => "set dns.listen to an address of this node",
        };
        warn(format!("cannot answer DNS on {address}: {error}"), next);
    }
    let zone = server.zone();
    let holder = zone.resolve(&Record::Cluster, &Location::near(zone.own()));
    if server.cluster_name().is_none() {
        let next = "run `stead config set cluster.name NAME`, for example with stead.home.arpa";
        warn("the cluster has no DNS name".into(), next);
    } else if let Some(name) = zone.apex.as_ref().filter(|_| holder.is_none()) {
        let next = "set cluster.listen_address to 0.0.0.0, and restart the nodes";
        warn(format!("{name} has no address that other machines can reach"), next);
    }
    if let Err(error) = &*server.announced.lock() {
        let next = "check the node's network, or set dns.mdns to false";
        warn(format!("cannot announce the node with mDNS: {error}"), next);
    }
    let Some(upstreams) = server.forwarder.upstreams() else {
        return checks;
    };
    let next = "set dns.upstreams to a working DNS server that does not forward to the cluster";
    for upstream in upstreams.iter().filter(|upstream| upstream.state == State::Loop) {
        let address = upstream.address;
        warn(format!("the upstream DNS server {address} forwards queries back to the cluster"), next);
    }
    if upstreams.is_empty() {
        warn("no upstream DNS server is configured".into(), next);
    } else if upstreams.iter().all(|upstream| upstream.state == State::Unreachable) {
        warn("no upstream DNS server responds".into(), next);
    }
    checks
}
