//! Locates a member at addresses that the operator gives.

use super::members::{api_error, find};
use std::net::{IpAddr, SocketAddr};
use stead_cluster::{ClusterError, RaftLog};
use stead_module::api::ApiError;

/// Connects to a member at these addresses, and verifies its key.
pub(super) async fn locate(raft: &RaftLog, node: &str, addresses: &[String]) -> Result<(), ApiError> {
    let nodes = raft.nodes().await;
    let found = find(&nodes, node).map_err(api_error)?;
    let before = found.addresses.iter().filter_map(|at| at.parse().ok());
    let port = before.map(|at: SocketAddr| at.port()).next();
    let wanted: Result<Vec<SocketAddr>, ClusterError> =
        addresses.iter().map(|text| address(text, port)).collect();
    let wanted = wanted.map_err(api_error)?;
    raft.locate_member(&found.node, &wanted).await.map_err(api_error)
}

/// Parses an address. The default port is the node's previous one.
fn address(text: &str, port: Option<u16>) -> Result<SocketAddr, ClusterError> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let ip: Option<IpAddr> = text.parse().ok();
    ip.zip(port).map(SocketAddr::from).ok_or_else(|| {
        ClusterError::Refused(format!("invalid node address {text:?}: expected IP or IP:PORT"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_stays_where_none_is_said() {
        let read = |text, port| address(text, port).map(|at| at.to_string()).ok();
        assert_eq!(read("10.0.0.2", Some(7305)).as_deref(), Some("10.0.0.2:7305"));
        assert_eq!(read("10.0.0.2:9", Some(7305)).as_deref(), Some("10.0.0.2:9"));
        assert_eq!(read("fd00::2", Some(7305)).as_deref(), Some("[fd00::2]:7305"));
        assert_eq!(read("10.0.0.2", None), None);
        assert_eq!(read("shed", Some(7305)), None);
    }
}
