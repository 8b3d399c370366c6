//! Resolves service names for instances over UDP and TCP, and forwards all other queries.

mod forward;

pub(super) use forward::Upstream;

use super::Agent;
use super::network::Topology;
use crate::Snapshot;
use crate::dns_transport::{MAX_PACKET_BYTES, Transport, read_message, write_message};
use serde::{Deserialize, Serialize};
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Packet, PacketFlag, RCODE, ResourceRecord, TYPE};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_engine::Container;
use stead_module::net::{ListenOptions, Listener, Peer, serve_raw_tcp};
use stead_workload::{Instance, Options, Service, Workload};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

const TTL_SECS: u32 = 5;
const MAX_FORWARDS: usize = 256;
const MAX_CONNECTIONS: usize = 64;
const TCP_TIMEOUT: Duration = Duration::from_secs(10);
/// The address of Docker's DNS server, which configuration files name.
pub const DOCKER_RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// The name of an instance's node.
pub const HOST_NAME: &str = "host.internal";

/// An instance's settings. They are in a file, so that they apply at once after a restart of the node.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub struct Resolver {
    internal: bool,
    servers: Vec<IpAddr>,
    #[serde(default)]
    search: Vec<String>,
    links: BTreeMap<String, String>,
    /// The instance's `resolv.conf` lists the servers instead of the node.
    #[serde(default)]
    is_direct: bool,
}

impl Resolver {
    const FILE: &str = "resolver.json";

    pub fn store(container: &Container, options: &Options, is_direct: bool) -> io::Result<()> {
        let resolver = Self {
            internal: options.internal,
            servers: options.dns.clone(),
            search: options.dns_search.clone(),
            links: options.links.clone(),
            is_direct,
        };
        match resolver == Self::default() {
            true => Ok(()),
            false => std::fs::write(container.directory.join(Self::FILE), serde_json::to_vec(&resolver)?),
        }
    }

    /// Whether the instance started with exactly these servers in its `resolv.conf`.
    pub fn lists(&self, servers: &[IpAddr]) -> bool {
        self.is_direct && self.servers == servers
    }

    pub fn load(container: &Container) -> Self {
        let content = std::fs::read(container.directory.join(Self::FILE)).unwrap_or_default();
        serde_json::from_slice(&content).unwrap_or_default()
    }
}

enum Action {
    Reply(Vec<u8>),
    Forward(Upstream),
}

fn reply(query: &[u8], code: RCODE, addresses: &[Ipv4Addr]) -> Option<Vec<u8>> {
    let query = Packet::parse(query).ok()?;
    let (mut reply, question) = (Packet::new_reply(query.id()), query.questions.first()?);
    reply.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
    *reply.rcode_mut() = code;
    reply.questions.push(question.clone());
    // More would not fit into 512 bytes.
    for address in addresses.iter().take(12).filter(|_| question.qtype == TYPE::A.into()) {
        reply.answers.push(ResourceRecord::new(
            question.qname.clone(),
            CLASS::IN,
            TTL_SECS,
            RData::A(A { address: address.to_bits() }),
        ));
    }
    reply.build_bytes_vec_compressed().ok()
}

/// Whether `wanted` is the service's name, an alias, or the name that Compose gives its first container.
fn is_named(workload: &Workload, name: &str, service: &Service, wanted: &str) -> bool {
    let of_container =
        wanted.strip_prefix(&workload.name).and_then(|rest| rest.strip_prefix('-')?.strip_suffix("-1"));
    let mut names = service.aliases.iter().map(String::as_str).chain([name]);
    names.any(|own| own.eq_ignore_ascii_case(wanted))
        || of_container.is_some_and(|own| own.eq_ignore_ascii_case(name))
}

impl Agent {
    /// The addresses of a name, as an instance sees them. `None` if another server is responsible.
    fn resolve(
        &self,
        snapshot: &Snapshot,
        (own, client): (&Workload, &Instance),
        name: &str,
    ) -> Option<Vec<Ipv4Addr>> {
        let (addresses, topology) = (self.scheduler.addresses, Topology(snapshot));
        // The client's own app comes first, so that another app cannot take over a name such as `db`.
        let find = |wanted: &str| {
            let others = snapshot.active().filter(|other| other.id != own.id);
            [own].into_iter().chain(others).find_map(|workload| {
                let (name, _) = workload.services().find(|(name, service)| {
                    is_named(workload, name, service, wanted)
                        && topology.connects((own, &client.service), (workload, name))
                })?;
                Some((workload, name.clone()))
            })
        };
        if name == HOST_NAME {
            return Some(vec![addresses.gateway()]);
        }
        // Compose names a project's networks `APP_KEY`. The keys are not stored, so any key matches.
        let qualified = || {
            let (service, network) = name.rsplit_once('.')?;
            let key = network.strip_prefix(&format!("{}_", own.name));
            key.and_then(|_| find(service)).filter(|(workload, _)| workload.id == own.id)
        };
        if let Some((workload, service)) = find(name).or_else(qualified) {
            let last_byte = workload.addresses.get(&service);
            return Some(Vec::from_iter(last_byte.map(|byte| addresses.host(workload, *byte))));
        }
        let (workload, service) = name.strip_prefix("tasks.").and_then(find)?;
        let ready = workload.ready(&service);
        let ready = ready.map(|instance| addresses.instance(workload, instance));
        Some(ready.collect())
    }

    /// This node's address, if `name` is the cluster's and the nodes serve the console under it
    /// without a proxy.
    /// Containers need the OIDC issuer, but the node's name servers may not know a name from mDNS
    /// or Stead's DNS.
    fn console_address(&self, name: &str) -> Option<Ipv4Addr> {
        let registry = self.host().registry();
        registry.cluster_name().filter(|own| own == name)?;
        let (bound, url) = (registry.listener_address("web")?, registry.console_url()?);
        let url = url.parse::<http::Uri>().ok()?;
        let default_port = if url.scheme_str() == Some("https") { 443 } else { 80 };
        let port = url.port_u16().unwrap_or(default_port);
        let standard_port = stead_module::standard_ports::port_of(registry, "web");
        let is_direct = url.host() == Some(name) && (port == bound.port() || Some(port) == standard_port);
        let address = match bound.ip() {
            address if address.is_unspecified() => self.scheduler.addresses.gateway(),
            IpAddr::V4(address) if !address.is_loopback() => address,
            _ => return None,
        };
        is_direct.then_some(address)
    }

    /// The address at which the node reaches a server that `client` has chosen. `None` if the firewall would not let
    /// the client reach it.
    fn upstream(&self, server: IpAddr, client: Ipv4Addr) -> Option<IpAddr> {
        match server.to_canonical() {
            server if server.is_loopback() || server.is_unspecified() => Some(client.into()),
            IpAddr::V4(server) if !server.is_link_local() && !self.scheduler.addresses.contains(server) => {
                Some(server.into())
            }
            _ => None,
        }
    }

    /// `None` drops the query.
    fn answer(&self, client: SocketAddr, query: &[u8]) -> Option<Action> {
        let (IpAddr::V4(address), snapshot) = (client.ip(), self.scheduler.snapshot().ok()?) else {
            return None;
        };
        let (workload, instance) =
            snapshot.instances_on(self.scheduler.node()).find(|(workload, instance)| {
                instance.is_live() && self.scheduler.addresses.host(workload, instance.address) == address
            })?;
        let resolver = Resolver::load(&self.engine.container(&workload.instance_id(instance)));
        let name = Packet::parse(query).ok()?.questions.first()?.qname.to_string();
        let name = name.to_ascii_lowercase();
        let name = resolver.links.get(&name).unwrap_or(&name);
        let addresses = match self.resolve(&snapshot, (workload, instance), name) {
            found if resolver.internal || found.as_ref().is_some_and(|all| !all.is_empty()) => found,
            found => self.console_address(name).map(|address| vec![address]).or(found),
        };
        let response = match addresses {
            Some(addresses) if addresses.is_empty() => reply(query, RCODE::NameError, &[]),
            Some(addresses) => reply(query, RCODE::NoError, &addresses),
            None if resolver.internal && !name.contains('.') => reply(query, RCODE::NameError, &[]),
            // Queries could carry data out of an internal network.
            None if resolver.internal => reply(query, RCODE::Refused, &[]),
            None => {
                let mut upstream = Upstream::of_node();
                let mut servers = resolver.servers;
                // That address means this server, not the container itself.
                servers.retain(|server| *server != IpAddr::V4(DOCKER_RESOLVER));
                if !servers.is_empty() {
                    let reachable = |server| self.upstream(server, address);
                    upstream.servers = servers.into_iter().filter_map(reachable).collect();
                }
                if !resolver.search.is_empty() {
                    upstream.search = resolver.search;
                }
                return Some(Action::Forward(upstream));
            }
        };
        response.map(Action::Reply)
    }

    /// Serves a connection until it is idle or fails. Clients reconnect, so errors need no report.
    async fn serve_dns_connection(self: Arc<Self>, mut stream: TcpStream, peer: Peer) -> Option<()> {
        loop {
            let read = read_message(&mut stream, usize::MAX);
            let query = timeout(TCP_TIMEOUT, read).await.ok()?.ok()?;
            let response = match self.answer(peer.remote?, &query)? {
                Action::Reply(response) => response,
                Action::Forward(upstream) => upstream.resolve(&query, Transport::Tcp).await?,
            };
            let written = timeout(TCP_TIMEOUT, write_message(&mut stream, &response)).await;
            written.ok()?.ok()?;
        }
    }

    /// Returns the port, to which the firewall redirects. Port 53 stays free for the machine's own server.
    pub(super) async fn serve_dns(self: &Arc<Self>) -> io::Result<u16> {
        let socket = Arc::new(UdpSocket::bind((self.scheduler.addresses.gateway(), 0)).await?);
        let address = socket.local_addr()?;
        // If the TCP port is taken, the caller's next attempt gets another one.
        let listener = Listener::bind(address).await?;
        let options = ListenOptions { max_connections: MAX_CONNECTIONS, ..ListenOptions::new("app-dns") };
        let this = self.clone();
        let tcp = serve_raw_tcp(listener, options, self.host().runtime(), move |stream, peer| {
            let connection = this.clone().serve_dns_connection(stream, peer);
            async move { connection.await.unwrap_or_default() }
        });
        self.host().spawn("dns tcp", tcp);
        let this = self.clone();
        let forwards = Arc::new(Semaphore::new(MAX_FORWARDS));
        self.host().spawn("dns", async move {
            loop {
                let mut query = Vec::with_capacity(MAX_PACKET_BYTES);
                let Ok((_, client)) = socket.recv_buf_from(&mut query).await else {
                    continue;
                };
                let upstream = match this.answer(client, &query) {
                    Some(Action::Forward(upstream)) => upstream,
                    Some(Action::Reply(response)) => {
                        let _ = socket.send_to(&response, client).await;
                        continue;
                    }
                    None => continue,
                };
                if let Ok(permit) = forwards.clone().try_acquire_owned() {
                    let socket = socket.clone();
                    this.host().spawn("dns forward", async move {
                        if let Some(response) = upstream.resolve(&query, Transport::Udp).await {
                            let _ = socket.send_to(&response, client).await;
                        }
                        drop(permit);
                    });
                }
            }
        });
        Ok(address.port())
    }
}
