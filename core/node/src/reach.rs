//! Chooses the default mesh address of a joining node: loopback if the member is on this machine, and otherwise all
//! addresses, because they may change.
//!
//! The choice is stored with the membership, and applies to later starts. It does not affect other listeners.

use super::join_target::{JoinTarget, has_route, unspecified_like};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The IPv4 and IPv6 loopback addresses.
const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// The mesh address for a join through this target.
pub(super) async fn listen(usual: SocketAddr, joining: &JoinTarget) -> SocketAddr {
    if matches!(joining, JoinTarget::Nearby) {
        // Discovery on the local network does not work from a loopback address.
        return everywhere(usual, Ipv4Addr::UNSPECIFIED.into());
    }
    let at = joining.addresses().await;
    let here = LOOPBACK.into_iter().find(|own| at.iter().any(|at| has_route(*own, *at)));
    if let Some(own) = here {
        return SocketAddr::new(own, usual.port());
    }
    match at.iter().find(|at| at.is_ipv4()).or(at.first()) {
        Some(at) => everywhere(usual, at.ip()),
        // One without an address is not found, which is said then.
        None => usual,
    }
}

/// The unspecified address of the member's IP version.
fn everywhere(usual: SocketAddr, member: IpAddr) -> SocketAddr {
    let at = SocketAddr::new(unspecified_like(member), usual.port());
    tracing::info!(%at, "listening for peers on all interfaces: members are on other machines and no listen address is set");
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn others_reach_who_joins_them_and_nobody_else_is_listened_for() {
        let usual: SocketAddr = "127.0.0.1:7305".parse().unwrap();
        for (at, wanted) in [
            ("192.0.2.77:7305", "0.0.0.0:7305"),
            ("[2001:db8::7]:7305", "[::]:7305"),
            ("127.0.0.2:7305", "127.0.0.1:7305"),
            ("[::1]:7405", "[::1]:7305"),
        ] {
            let whom: JoinTarget = at.parse().unwrap();
            assert_eq!(listen(usual, &whom).await.to_string(), wanted);
        }
        let nearby = listen(usual, &JoinTarget::Nearby).await;
        assert!(nearby.ip().is_unspecified(), "{nearby}");
    }
}
