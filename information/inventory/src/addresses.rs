//! Reports the members' interface addresses with their prefix lengths, which the membership does not record.

use if_addrs::IfAddr;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_module::Host;
use stead_module::api::{Access, ApiError, Endpoint, Json, Service, get};

pub const PATH: &str = "/api/v1/cluster/addresses";
const TIMEOUT: Duration = Duration::from_secs(5);

stead_module::requests! {
    /// Gets a member's addresses.
    InterfaceAddresses -> Vec<IpNet>;
}

/// The addresses of a member's network interfaces.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NodeAddresses {
    /// The node's key.
    pub id: String,
    /// Addresses with prefix lengths, such as `192.0.2.7/24`.
    #[schemars(with = "Vec<String>")]
    pub addresses: Vec<IpNet>,
    /// Why the node did not report its addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

struct Members(Host);

pub fn start(host: &Host) {
    host.handle(&(), |(), InterfaceAddresses| async { local() });
    host.provide(Arc::new(Members(host.clone())));
}

fn local() -> Result<Vec<IpNet>, String> {
    let interfaces = if_addrs::get_if_addrs().map_err(|error| error.to_string())?;
    let with_length = |interface: if_addrs::Interface| match interface.addr {
        IfAddr::V4(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
        IfAddr::V6(own) => IpNet::new(own.ip.into(), own.prefixlen).ok(),
    };
    Ok(interfaces.into_iter().filter_map(with_length).collect())
}

pub fn routes() -> [Endpoint; 1] {
    [get(PATH, "cluster", "Each member's IP addresses and prefix lengths", list)
        .access(Access::Monitor)
        .json::<Vec<NodeAddresses>>()]
}

async fn list(Service(members): Service<Members>) -> Result<Json<Vec<NodeAddresses>>, ApiError> {
    let responses = members.0.request_all(&InterfaceAddresses, TIMEOUT).await;
    let nodes = responses.into_iter().map(|(node, response)| NodeAddresses {
        id: node.0,
        error: response.as_ref().err().map(ToString::to_string),
        addresses: response.unwrap_or_default(),
    });
    Ok(Json(nodes.collect()))
}
