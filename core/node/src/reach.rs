//! Where a node that joins others listens for them when nobody says where: on this machine alone where the member that it
//! joins by is there, else on every address that it has, which may be another one after the next start.
//!
//! Promises: it is decided once; what was chosen is kept with the membership, and later starts go by that.
//! Never: opens more than the mesh. S3, the API and the console stay where the settings have them.

use super::join_target::{JoinTarget, all_like, has_way};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// What only this machine reaches, in either protocol.
const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Where to listen in place of the usual address, for one who is to join by this member.
pub(super) async fn listen(usual: SocketAddr, joining: &JoinTarget) -> SocketAddr {
    if matches!(joining, JoinTarget::Nearby) {
        // Who listens on its own machine alone is not found so.
        return everywhere(usual, Ipv4Addr::UNSPECIFIED.into());
    }
    let at = joining.addresses().await;
    let here = LOOPBACK
        .into_iter()
        .find(|own| at.iter().any(|at| has_way(*own, *at)));
    if let Some(own) = here {
        return SocketAddr::new(own, usual.port());
    }
    match at.iter().find(|at| at.is_ipv4()).or(at.first()) {
        Some(at) => everywhere(usual, at.ip()),
        // One without an address is not found, which is said then.
        None => usual,
    }
}

/// All addresses of this machine, in the protocol of the member's.
fn everywhere(usual: SocketAddr, member: IpAddr) -> SocketAddr {
    let at = SocketAddr::new(all_like(member), usual.port());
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
