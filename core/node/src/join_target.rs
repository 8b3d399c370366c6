//! Parses the argument of `--join`, and finds the member that it names.
//!
//! Every search has a timeout, and its error names the next step. The result is not trusted; the approval code
//! authenticates the member.

use super::members::failure;
use crate::settings;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::str::FromStr;
use std::time::Duration;
use stead_cluster::{NotFound, Ticket};
use stead_module::Failure;
use stead_module::codes;

/// Timeout for discovery on the local network.
const NEARBY: Duration = Duration::from_secs(20);
/// Timeout for a DNS lookup.
const LOOK_UP: Duration = Duration::from_secs(10);
/// Addresses of one host that are tried.
const ADDRESSES: usize = 4;
/// The longest name that a host can have.
const HOST: usize = 253;

/// The member through which a node joins a cluster. Parses from a ticket or an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JoinTarget {
    /// A member of the cluster on the local network.
    Nearby,
    /// The member in a ticket.
    Ticket(Ticket),
    /// The member at a host name or address, and a mesh port.
    At(String, u16),
}

impl FromStr for JoinTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if Ticket::has_prefix(text) {
            return text.parse::<Ticket>().map(Self::Ticket).map_err(|error| error.to_string());
        }
        let wrong = || format!("{text:?} is neither an address (HOST or HOST:PORT) nor a ticket (stead1-…)");
        let usual = settings::Mesh::default().listen.port();
        let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']'));
        let (host, port) = if let Ok(address) = text.parse::<SocketAddr>() {
            (address.ip().to_string(), address.port())
        } else if let Ok(ip) = bare.unwrap_or(text).parse::<IpAddr>() {
            (ip.to_string(), usual)
        } else if let Some((host, port)) = text.split_once(':') {
            (host.to_owned(), port.parse::<u16>().map_err(|_| wrong())?)
        } else {
            (text.to_owned(), usual)
        };
        let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte);
        if port == 0 || !(1..=HOST).contains(&host.len()) || !host.bytes().all(is_letter) {
            return Err(wrong());
        }
        Ok(Self::At(host, port))
    }
}

impl JoinTarget {
    /// The member's possible addresses. Empty if it must be discovered first.
    pub(super) async fn addresses(&self) -> Vec<SocketAddr> {
        match self {
            Self::Nearby => Vec::new(),
            Self::Ticket(ticket) => ticket.addresses.clone(),
            Self::At(host, port) => look_up(host, *port).await.unwrap_or_default(),
        }
    }

    /// Finds the member, from where this node is to listen for others.
    pub(super) async fn find(&self, from: IpAddr) -> Result<Ticket, Failure> {
        let ticket = match self {
            Self::Nearby => nearby().await?,
            Self::Ticket(ticket) => ticket.clone(),
            Self::At(host, port) => at(host, *port, from).await?,
        };
        // A node bound to loopback can only reach this machine, so it would retry forever.
        if from.is_loopback()
            && let Some(at) = ticket.addresses.first()
            && !ticket.addresses.iter().any(|at| has_route(from, *at))
        {
            return Err(refused(&NotFound::Apart { at: *at, from }));
        }
        Ok(ticket)
    }

    /// An address hint for a node that is already a member. The target need not be online.
    pub(super) async fn hint(&self, from: IpAddr) -> Option<Ticket> {
        let found = match self {
            Self::Nearby => return None,
            Self::Ticket(ticket) => return Some(ticket.clone()),
            Self::At(host, port) => at(host, *port, from).await,
        };
        match found {
            Ok(ticket) => Some(ticket),
            Err(failure) => {
                tracing::warn!(why = failure.message, "using the last known peer addresses");
                None
            }
        }
    }
}

/// A member that is found nearby.
async fn nearby() -> Result<Ticket, Failure> {
    let found = stead_cluster::find_nearby(NEARBY).await.map_err(failure)?;
    let at: Vec<String> = found.ticket.addresses.iter().map(ToString::to_string).collect();
    tracing::info!(member = %found.ticket.node, name = found.label, at = at.join(" "), "found a cluster on the local network");
    Ok(found.ticket)
}

/// The addresses of a host.
async fn look_up(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let looked_up = tokio::time::timeout(LOOK_UP, tokio::net::lookup_host((host, port))).await;
    let looked_up = looked_up.map_err(|_| format!("the lookup timed out after {LOOK_UP:?}"))?;
    Ok(looked_up.map_err(|error| error.to_string())?.collect())
}

/// Identifies the member at a host.
async fn at(host: &str, port: u16, from: IpAddr) -> Result<Ticket, Failure> {
    let unknown = |why: String| {
        Failure::new(codes::CLUSTER, format!("cannot resolve {host:?}: {why}"))
            .next("use its IP address, or a ticket (stead1-…) from `stead ticket` on the member")
    };
    let mut addresses = look_up(host, port).await.map_err(unknown)?;
    // The mesh speaks one of the two protocols; an address of the other says only that it is of the other.
    addresses.sort_by_key(|address| address.is_ipv4() != from.is_ipv4());
    let mut first = None;
    for address in addresses.into_iter().take(ADDRESSES) {
        match stead_cluster::find_at(address, from).await {
            Ok(found) => {
                tracing::info!(member = %found.ticket.node, name = found.label, at = %address, "found a member at the address");
                return Ok(found.ticket);
            }
            Err(error) => first = first.or(Some(error)),
        }
    }
    Err(match first {
        Some(error) => refused(&error),
        None => unknown("no addresses found".into()),
    })
}

/// The error for a failed search, with the next step.
fn refused(error: &NotFound) -> Failure {
    let next = match error {
        NotFound::Silent { .. } => "run `stead ticket` on the member to open its cluster port, then join by address or with the ticket \
         (required if `mesh.announce` is off). If the member listens on 127.0.0.1, restart it with \
         `--listen ADDRESS:7300`"
            .to_owned(),
        NotFound::Stranger { .. } => "use the member's `mesh.listen` port (by default the S3 port plus 5), or a ticket from `stead ticket`"
            .to_owned(),
        NotFound::Apart { at, .. } => {
            let own = towards(*at).map(|own| SocketAddr::new(own, 7300).to_string());
            let own = own.unwrap_or_else(|| "ADDRESS:7300".to_owned());
            format!("listen on an address that other nodes can reach: --listen {own}")
        }
    };
    Failure::new(codes::CLUSTER, error.to_string()).next(next)
}

/// Whether anything leads from an address of this machine to another one. Nothing is sent.
pub(super) fn has_route(from: IpAddr, at: SocketAddr) -> bool {
    if from == Ipv6Addr::LOCALHOST {
        // Linux connects from there to any address, and what is sent to another machine is lost.
        return at.is_ipv6() && (at.ip().is_loopback() || towards(at) == Some(at.ip()));
    }
    let socket = UdpSocket::bind((from, 0));
    socket.and_then(|socket| socket.connect(at)).is_ok()
}

/// The unspecified address of the same IP version.
pub(super) fn unspecified_like(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

/// The address of this machine from which an address is reached. Nothing is sent.
fn towards(at: SocketAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((unspecified_like(at.ip()), 0)).ok()?;
    socket.connect(at).ok()?;
    socket.local_addr().ok().map(|own| own.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_with_the_usual_port_where_none_is_said() {
        let read = |text: &str| match text.parse::<JoinTarget>() {
            Ok(JoinTarget::At(host, port)) => format!("{host} {port}"),
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(read("192.168.1.10"), "192.168.1.10 7305");
        assert_eq!(read(" 192.168.1.10:9\n"), "192.168.1.10 9");
        assert_eq!(read("fd00::2"), "fd00::2 7305");
        assert_eq!(read("[fd00::2]"), "fd00::2 7305");
        assert_eq!(read("[fd00::2]:9"), "fd00::2 9");
        assert_eq!(read("attic"), "attic 7305");
        assert_eq!(read("attic.home.arpa:7405"), "attic.home.arpa 7405");
    }

    #[test]
    fn a_ticket_is_one_and_what_is_neither_is_refused() {
        let ticket = Ticket {
            node: stead_event::NodeId("ab".repeat(32)),
            addresses: vec![SocketAddr::from(([10, 0, 0, 1], 7305))],
        };
        let word = ticket.to_string();
        assert_eq!(word.parse::<JoinTarget>(), Ok(JoinTarget::Ticket(ticket)));
        let long = "a".repeat(HOST + 1);
        for wrong in [
            "",
            "stead1-",
            &word[..20],
            "http://10.0.0.1:7300",
            "10.0.0.1:",
            "10.0.0.1:0",
            "10.0.0.1:77777",
            ":7305",
            "my server",
            "[fd00::2",
            "fd00::2::3",
            "-- -",
            long.as_str(),
        ] {
            let refused = wrong.parse::<JoinTarget>();
            assert!(refused.as_ref().is_err_and(|why| why.contains("ticket")), "{wrong:?}: {refused:?}");
        }
    }

    #[tokio::test]
    async fn who_asks_from_loopback_is_told_to_listen_where_others_are() {
        let here: IpAddr = Ipv4Addr::LOCALHOST.into();
        let ticket = |at: &str| Ticket {
            node: stead_event::NodeId("ab".repeat(32)),
            addresses: vec![at.parse().unwrap()],
        };
        let beyond = ticket("192.0.2.77:7305");
        for whom in ["192.0.2.77", beyond.to_string().as_str()] {
            let whom: JoinTarget = whom.parse().unwrap();
            let failure = whom.find(here).await.unwrap_err();
            assert!(failure.message.contains("192.0.2.77:7305"), "{failure}");
            assert!(failure.next.contains("--listen"), "{failure}");
        }
        let whom = JoinTarget::Ticket(ticket("[2001:db8::7]:7305"));
        assert!(whom.find(Ipv6Addr::LOCALHOST.into()).await.is_err());
        let beside = ticket("127.0.0.2:7305");
        assert_eq!(JoinTarget::Ticket(beside.clone()).find(here).await.unwrap(), beside);
        // An existing member continues even if the target is unreachable.
        assert_eq!(JoinTarget::Ticket(beyond.clone()).hint(here).await, Some(beyond));
        assert_eq!(JoinTarget::At("127.0.0.1".into(), 1).hint(here).await, None);
    }
}
