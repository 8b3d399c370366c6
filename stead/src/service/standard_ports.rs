//! Turns `web.standard_ports` on when the service creates a cluster.
//!
//! An existing cluster is left alone: its OIDC issuer would change, and a proxy may need the ports.

use crate::commands::config::wanted;
use crate::failure::Failure;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use stead_module::api::ApiContext;
use stead_module::standard_ports::{HTTP_PORT, HTTPS_PORT};
use stead_net::Listener;
use stead_node::Node;

/// The message for a port that another program uses.
pub async fn conflict() -> Option<String> {
    for port in [HTTPS_PORT, HTTP_PORT] {
        let bound = Listener::bind((Ipv4Addr::UNSPECIFIED, port).into()).await;
        if bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
            return Some(format!(
                "Another program uses port {port}, so the console and apps keep only their own ports. To share ports 443 and 80, \
                 stop that program, and run `stead config set web.standard_ports true`."
            ));
        }
    }
    None
}

/// Call it after the first start of a node that has not joined a cluster.
pub async fn enable_for_new_cluster(node: &Node) -> Result<(), Failure> {
    let is_wanted = stead_setup::may_use_standard_ports();
    // A restored cluster has users.
    let api = node.service::<ApiContext>();
    if !is_wanted || api.as_deref().is_none_or(stead_setup::has_users) {
        return Ok(());
    }
    let current = node.settings().await?;
    if !current.document.is_empty() {
        return Ok(());
    }
    if let Some(message) = conflict().await {
        tracing::warn!("{message}");
        return Ok(());
    }
    let document = "[web]\nstandard_ports = true\n".to_owned();
    node.set_settings(wanted(&current, document, "Use ports 443 and 80")).await?;
    Ok(())
}
