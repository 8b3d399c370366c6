//! One UDP socket and one TCP listener for each of the node's addresses.
//!
//! A wildcard socket would conflict with a local stub resolver, and could reply from another address than the
//! client asked.

use crate::answer::Action;
use crate::message::Transport;
use crate::{NAME, Server, settings};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_module::net::{ListenOptions, Listener, Peer, Runtime, serve_raw_tcp};
use stead_runtime::{TaskKind, Tasks};
use stead_scheduler::{read_message, write_message};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

const MAX_QUERY_BYTES: usize = 4096;
/// For each address.
const MAX_CONNECTIONS: usize = 128;
/// The time limit for receiving the next query over TCP, and for sending a reply.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub struct Status {
    pub listening: Vec<SocketAddr>,
    pub failures: Vec<(SocketAddr, Arc<io::Error>)>,
}

/// The tasks that serve one address, until it is dropped.
struct Bound(Tasks);

impl Drop for Bound {
    fn drop(&mut self) {
        self.0.shutdown();
    }
}

pub struct Sockets {
    /// If it is 0, the first address gets a free port, and all others use the same.
    port: u16,
    bound: BTreeMap<IpAddr, Bound>,
}

/// Whether another module has created the interface, for the VPN or the overlay.
pub fn is_tunnel(interface: &if_addrs::Interface) -> bool {
    ["stead", "lo:vpn"].iter().any(|prefix| interface.name.starts_with(prefix))
}

/// A specific address outside loopback also stands for the floating address and for the node's end of the
/// VPN.
fn wanted_addresses(server: &Server) -> io::Result<BTreeSet<IpAddr>> {
    let (listen, floating) = (server.network.listen.ip(), settings::floating_address(&server.host));
    let mut interfaces = match listen.is_loopback() {
        true => Vec::new(),
        false => if_addrs::get_if_addrs()?,
    };
    interfaces.retain(|interface| {
        let address = interface.ip();
        let is_selected = match listen.is_unspecified() {
            true => address.is_ipv4() || listen.is_ipv6(),
            false => Some(address) == floating || is_tunnel(interface),
        };
        is_selected && !interface.is_link_local() && !server.network.is_overlay(address)
    });
    let specific = Some(listen).filter(|listen| !listen.is_unspecified());
    Ok(interfaces.iter().map(if_addrs::Interface::ip).chain(specific).collect())
}

impl Sockets {
    pub fn new(port: u16) -> Self {
        Self { port, bound: BTreeMap::new() }
    }

    /// Opens and closes sockets to match the node's addresses. The next call retries those that fail.
    pub async fn update(&mut self, server: &Arc<Server>) -> Status {
        let mut failures = Vec::new();
        let wanted = wanted_addresses(server).unwrap_or_else(|error| {
            failures.push((server.network.listen, Arc::new(error)));
            self.bound.keys().copied().collect()
        });
        self.bound.retain(|address, _| wanted.contains(address));
        for ip in wanted {
            let address = SocketAddr::new(ip, self.port);
            if !self.bound.contains_key(&ip)
                && let Err(error) = self.open(server, address).await
                // A new IPv6 address is unusable until the kernel has checked it for duplicates.
                && (error.kind() != ErrorKind::AddrNotAvailable || ip == server.network.listen.ip())
            {
                failures.push((address, Arc::new(error)));
            }
        }
        let listening = self.bound.keys().map(|ip| SocketAddr::new(*ip, self.port));
        Status { listening: listening.collect(), failures }
    }

    async fn open(&mut self, server: &Arc<Server>, address: SocketAddr) -> io::Result<()> {
        let socket = UdpSocket::bind(address).await?;
        let address = socket.local_addr()?;
        let (listener, tasks) = (Listener::bind(address).await?, server.host.tasks().group());
        let udp = serve_udp(server.clone(), Arc::new(socket), address.ip());
        let mut shutdown = tasks.shutdown_signal();
        tasks.spawn(TaskKind::Listener, "dns udp", async move {
            tokio::select! {
                () = udp => {}
                () = shutdown.wait() => {}
            }
        });
        let options = ListenOptions {
            max_connections: MAX_CONNECTIONS,
            drain: Duration::ZERO,
            ..ListenOptions::new(NAME)
        };
        let runtime = Runtime { tasks: tasks.clone(), ..server.host.runtime() };
        let server = server.clone();
        let tcp = serve_raw_tcp(listener, options, runtime, move |stream, peer| {
            let connection = serve_connection(server.clone(), stream, peer, address.ip());
            async move { connection.await.unwrap_or_default() }
        });
        tasks.spawn(TaskKind::Listener, "dns tcp", tcp);
        self.port = address.port();
        self.bound.insert(address.ip(), Bound(tasks));
        Ok(())
    }
}

/// Clients retry, so it ignores errors of single datagrams.
async fn serve_udp(server: Arc<Server>, socket: Arc<UdpSocket>, local: IpAddr) {
    let mut buffer = vec![0; MAX_QUERY_BYTES];
    loop {
        let Ok((length, client)) = socket.recv_from(&mut buffer).await else {
            continue;
        };
        match server.decide(&buffer[..length], client.ip(), local, Transport::Udp) {
            Action::Drop => {}
            Action::Reply(reply) => drop(socket.send_to(&reply, client).await),
            Action::Forward(query, permit) => {
                let (this, socket) = (server.clone(), socket.clone());
                server.host.spawn("dns forward", async move {
                    if let Some(reply) = this.forward(&query, Transport::Udp).await {
                        let _ = socket.send_to(&reply, client).await;
                    }
                    drop(permit);
                });
            }
        }
    }
}

async fn serve_connection(
    server: Arc<Server>,
    mut stream: TcpStream,
    peer: Peer,
    local: IpAddr,
) -> Option<()> {
    loop {
        let packet = timeout(TCP_TIMEOUT, read_message(&mut stream, MAX_QUERY_BYTES)).await;
        let reply = match server.decide(&packet.ok()?.ok()?, peer.remote?.ip(), local, Transport::Tcp) {
            Action::Drop => return None,
            Action::Reply(reply) => reply,
            Action::Forward(query, _permit) => server.forward(&query, Transport::Tcp).await?,
        };
        let written = timeout(TCP_TIMEOUT, write_message(&mut stream, &reply)).await;
        written.ok()?.ok()?;
    }
}
