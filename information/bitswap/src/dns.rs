//! Resolves multiaddresses that start with `/dns`, `/dns4`, `/dns6` or `/dnsaddr`.
//!
//! Host names go to the system resolver, and TXT queries to the system's name servers. `libp2p-dns` would
//! add a second DNS library, and bypass NSS.

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use n0_dns_resolver::DnsResolver;
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use stead_runtime::blocking_detached;
use tokio::sync::{Semaphore, oneshot};

/// Lookups for one address. `/dnsaddr` records can form a cycle.
const MAX_LOOKUPS: usize = 16;
const MAX_ADDRESSES: usize = 16;
/// A host lookup blocks a thread and cannot be cancelled, and DHT peers can supply any number of names.
static HOST_LOOKUPS: Semaphore = Semaphore::const_new(16);

pub fn has_name(address: &Multiaddr) -> bool {
    matches!(
        address.iter().next(),
        Some(Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_) | Protocol::Dnsaddr(_))
    )
}

/// The equivalent addresses without names. A failed lookup is an error only if no other gives an address.
pub async fn resolve(address: Multiaddr) -> io::Result<Vec<Multiaddr>> {
    let (mut pending, mut resolved, mut error) = (VecDeque::from([address]), Vec::new(), None);
    for _ in 0..MAX_LOOKUPS {
        let Some(address) = pending.pop_front() else { break };
        match lookup(&address).await {
            Ok(found) => {
                let (named, numeric): (Vec<_>, Vec<_>) = found.into_iter().partition(has_name);
                pending.extend(named);
                resolved.extend(numeric);
            }
            Err(cause) => error = Some(format!("cannot resolve {address}: {cause}")),
        }
    }
    if !pending.is_empty() {
        error = Some(format!("limit exceeded: the address needs more than {MAX_LOOKUPS} DNS lookups"));
    }
    resolved.truncate(MAX_ADDRESSES);
    match error {
        Some(error) if resolved.is_empty() => Err(io::Error::other(error)),
        _ => Ok(resolved),
    }
}

/// Replaces the first component of an address.
async fn lookup(address: &Multiaddr) -> io::Result<Vec<Multiaddr>> {
    let (name, is_wanted): (_, fn(&IpAddr) -> bool) = match address.iter().next() {
        Some(Protocol::Dns(name)) => (name, |_| true),
        Some(Protocol::Dns4(name)) => (name, IpAddr::is_ipv4),
        Some(Protocol::Dns6(name)) => (name, IpAddr::is_ipv6),
        Some(Protocol::Dnsaddr(name)) => return dnsaddr(&name, &address.iter().skip(1).collect()).await,
        _ => return Ok(vec![address.clone()]),
    };
    let found = host(name.into_owned()).await?.into_iter().filter(is_wanted);
    Ok(found.filter_map(|ip| address.replace(0, |_| Some(ip.into()))).collect())
}

async fn host(name: String) -> io::Result<Vec<IpAddr>> {
    let permit = HOST_LOOKUPS.acquire().await.map_err(io::Error::other)?;
    let (reply, result) = oneshot::channel();
    blocking_detached(move || {
        let found = (name, 0).to_socket_addrs();
        let _ = reply.send(found.map(|all| all.map(|address| address.ip()).collect()));
        drop(permit);
    });
    result.await.map_err(io::Error::other)?
}

/// The addresses in a name's TXT records that end with `suffix`, which is usually `/p2p/ID`.
async fn dnsaddr(name: &str, suffix: &Multiaddr) -> io::Result<Vec<Multiaddr>> {
    let resolver = DnsResolver::builder().use_system_config().build();
    let records = resolver.lookup_txt(format!("_dnsaddr.{name}")).await;
    let records = records.map_err(io::Error::other)?.into_iter();
    Ok(records
        .filter_map(|record| record.to_string().strip_prefix("dnsaddr=")?.parse::<Multiaddr>().ok())
        .filter(|address| address.ends_with(suffix))
        .collect())
}
