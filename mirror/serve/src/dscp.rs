//! Marks the packets of a connection.

use crate::Server;
use rustix::net::sockopt::{set_ip_tos, set_ipv6_tclass};
use std::io;
use tokio::net::TcpStream;

impl Server {
    /// Applies `serve.dscp` to an accepted connection. If that fails, the connection stays unmarked.
    pub(crate) fn mark(&self, stream: &TcpStream) {
        if let Some(dscp) = self.options.load().serve.dscp
            && let Err(error) = set_traffic_class(stream, dscp.traffic_class())
        {
            tracing::debug!(%error, "cannot set the DSCP of a connection");
        }
    }
}

fn set_traffic_class(stream: &TcpStream, class: u8) -> io::Result<()> {
    // An IPv6 socket sends IPv4 packets to a mapped address, and those use the IPv4 option.
    match stream.local_addr()?.ip().to_canonical().is_ipv4() {
        true => Ok(set_ip_tos(stream, class)?),
        false => Ok(set_ipv6_tclass(stream, class.into())?),
    }
}
