//! Disk usage and version of every node, collected on request.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Host;
use stead_module::api::{Access, Endpoint, Json, Service, get, wire};

const TIMEOUT: Duration = Duration::from_secs(2);

stead_module::requests! {
    GetUsage as "NodeUsage" -> NodeUsage;
}

/// A node's version and disk usage.
#[derive(Serialize, Deserialize, JsonSchema)]
struct NodeUsage {
    release: String,
    space: wire::Space,
}

pub(crate) struct Peers(pub Host);

pub(crate) fn route() -> Endpoint {
    let summary = "Returns the version and disk usage of each responding node, by node ID";
    get("/api/v1/cluster/usage", "cluster", summary, collect)
        .access(Access::Monitor)
        .allow_stale()
        .json::<BTreeMap<String, NodeUsage>>()
}

pub(crate) fn start(host: &Host) {
    host.handle(&host.context().store, |store, GetUsage| {
        let (free, total) = store.space();
        let used = store.stat().disk_bytes;
        std::future::ready(Ok(NodeUsage {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            space: wire::Space { total, free, used },
        }))
    });
    host.provide(Arc::new(Peers(host.clone())));
}

async fn collect(Service(peers): Service<Peers>) -> Json<BTreeMap<String, NodeUsage>> {
    let responses = peers.0.request_all(&GetUsage, TIMEOUT).await.into_iter();
    let usage = responses.filter_map(|(node, usage)| Some((node.to_string(), usage.ok()?)));
    Json(usage.collect())
}
