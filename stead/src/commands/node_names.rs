//! Display names for the node ids in API responses.

use super::cluster::label;
use crate::client::{Client, Url};
use std::time::Duration;
use stead_client::wire;

/// Listing the members probes each of them. This must outlast those probes, or one offline member would hide all names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

/// The names of the current members.
#[derive(Default)]
pub(super) struct NodeNames(Vec<wire::ClusterNode>);

impl NodeNames {
    /// Empty if the lookup fails, as it does for an access key that may not list the members.
    pub(super) async fn fetch(client: &Client) -> Self {
        let request = client.get::<wire::Cluster>(Url::new("/api/v1/cluster"));
        match tokio::time::timeout(LOOKUP_TIMEOUT, request).await {
            Ok(Ok(cluster)) => Self(cluster.nodes),
            _ => Self::default(),
        }
    }

    /// The node's name, or its short id if the name is unknown.
    pub(super) fn get<'a>(&'a self, id: &'a str) -> &'a str {
        let node = self.0.iter().find(|node| node.id == id);
        label(node.map_or("", |node| &node.name), id)
    }

    /// A comma-separated list of names.
    pub(super) fn list(&self, ids: &[String]) -> String {
        let names: Vec<&str> = ids.iter().map(|id| self.get(id)).collect();
        names.join(", ")
    }
}
