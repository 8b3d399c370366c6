//! Settings for connections and replication between members.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use stead_cluster::{Relay, RepairOptions};
use stead_module::settings;

settings! {
    /// Connections between members.
    pub struct Mesh in "mesh" {
        /// UDP address for other members. Port 0 picks a free port and keeps it. A loopback address is bound only after
        /// a ticket is requested ([cluster.md](cluster.md)). If unset, a node that joins through another machine
        /// listens on all addresses, and a member that joined on a non-loopback address does so at later starts.
        local listen: SocketAddr = (Ipv4Addr::LOCALHOST, 7305).into(), format("address and port");
        /// Your own relay server, for members that cannot connect directly. Use the same one on all members
        /// ([cluster.md](cluster.md#relays)). If unset, no relay is contacted.
        shared relay: Option<Relay> = None, format("`http[s]://HOST[:PORT]`");
        /// Use multicast DNS (`_stead._udp`) so that this node, joining nodes and members with new addresses find each
        /// other. Nothing is announced if `mesh.listen` is on loopback. The node also sends its identity to TCP clients
        /// on the mesh port, so that its address is enough to join.
        shared announce: bool = true;
    }
}

settings! {
    /// Network links between members.
    #[non_exhaustive]
    pub struct Links in "links" {
        /// Interfaces across which traffic to other members is spread
        /// ([network-adapters.md](network-adapters.md)). If empty, a mesh on all addresses uses every
        /// adapter, and a mesh on one address uses no other. `none` disables links.
        local interfaces: Vec<String> = Vec::new(), format("list of interface names");
    }
    check Self::validate;
}

impl Links {
    /// The value of `interfaces` that disables links.
    pub(crate) const NONE: &str = "none";

    fn validate(&self) -> Result<(), String> {
        let names = BTreeSet::from_iter(self.interfaces.iter().map(String::as_str));
        match (names.len(), names.contains(Self::NONE)) {
            (0, _) | (1, true) | (2..=8, false) => Ok(()),
            _ => Err("links.interfaces must list 2 to 8 different interfaces, or only \"none\"".into()),
        }
    }
}

settings! {
    /// Block replication.
    pub struct Copies in "copies" {
        /// Interval between comparisons of this node's replicas with those of other members, while nothing changes.
        live every_seconds: u64 = 600, range(1, 7 * 86_400);
        /// Rate limit for fetching missing replicas.
        live mib_per_second: u64 = 200, range(1, 1 << 20);
        /// Time that a member may be offline before its replicas are rebuilt elsewhere. The leader's value applies.
        live out_after_seconds: u64 = 600, range(5, 366 * 86_400);
        /// Minimum age of a surplus replica before it is deleted.
        live surplus_after_seconds: u64 = 3600, range(0, 366 * 86_400);
    }
}

impl Copies {
    /// The options of the repair worker.
    pub fn options(&self) -> RepairOptions {
        RepairOptions {
            every: Duration::from_secs(self.every_seconds),
            bytes_per_second: self.mib_per_second << 20,
            out_after: Duration::from_secs(self.out_after_seconds),
            surplus_after: Duration::from_secs(self.surplus_after_seconds),
        }
    }
}
