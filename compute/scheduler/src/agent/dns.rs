//! Resolves service names for instances over UDP, and forwards all other queries to the node's name servers.

use super::Agent;
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Packet, PacketFlag, RCODE, ResourceRecord, TYPE};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_workload::Workload;
use tokio::net::UdpSocket;
use tokio::sync::Semaphore;

const TTL_SECS: u32 = 5;
const MAX_FORWARDS: usize = 256;
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_PACKET_BYTES: usize = 4096;

async fn ask(server: IpAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((
        if server.is_ipv4() {
            IpAddr::from(Ipv4Addr::UNSPECIFIED)
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        },
        0,
    ))
    .await?;
    socket.connect((server, 53)).await?;
    socket.send(query).await?;
    let mut response = Vec::with_capacity(MAX_PACKET_BYTES);
    tokio::time::timeout(FORWARD_TIMEOUT, socket.recv_buf(&mut response)).await??;
    Ok(response)
}

async fn forward(query: &[u8]) -> Option<Vec<u8>> {
    let settings = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let servers: Vec<IpAddr> = settings
        .lines()
        .filter_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok())
        .collect();
    for server in servers {
        if let Ok(response) = ask(server, query).await {
            return Some(response);
        }
    }
    reply(query, RCODE::ServerFailure, &[])
}

fn reply(query: &[u8], code: RCODE, addresses: &[Ipv4Addr]) -> Option<Vec<u8>> {
    let query = Packet::parse(query).ok()?;
    let (mut reply, question) = (Packet::new_reply(query.id()), query.questions.first()?);
    reply.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
    *reply.rcode_mut() = code;
    reply.questions.push(question.clone());
    // More would not fit into 512 bytes.
    for address in addresses
        .iter()
        .take(12)
        .filter(|_| question.qtype == TYPE::A.into())
    {
        reply.answers.push(ResourceRecord::new(
            question.qname.clone(),
            CLASS::IN,
            TTL_SECS,
            RData::A(A {
                address: address.to_bits(),
            }),
        ));
    }
    reply.build_bytes_vec_compressed().ok()
}

impl Agent {
    /// The addresses of a name, as an instance of `workload` sees them. `None` if another server is responsible.
    fn resolve(&self, workload: &Workload, name: &str) -> Option<Vec<Ipv4Addr>> {
        let addresses = self.scheduler.addresses;
        let service = |name: &str| {
            let is_named = |other: &String| other.eq_ignore_ascii_case(name);
            workload
                .services()
                .find(|(own, service)| is_named(own) || service.aliases.iter().any(is_named))
                .map(|(own, _)| own)
        };
        match (service(name), name.strip_prefix("tasks.").and_then(service)) {
            (Some(service), _) => Some(Vec::from_iter(
                workload
                    .addresses
                    .get(service)
                    .map(|last_byte| addresses.host(workload, *last_byte)),
            )),
            (_, Some(service)) => Some(
                workload
                    .ready(service)
                    .map(|instance| addresses.instance(workload, instance))
                    .collect(),
            ),
            _ if name == "host.internal" => Some(vec![addresses.gateway()]),
            _ => (!name.contains('.')).then(Vec::new),
        }
    }

    /// The outer `None` drops the query, and the inner one forwards it.
    fn answer(&self, client: SocketAddr, query: &[u8]) -> Option<Option<Vec<u8>>> {
        let (IpAddr::V4(client), snapshot) = (client.ip(), self.scheduler.snapshot().ok()?) else {
            return None;
        };
        let workload = snapshot
            .active()
            .find(|workload| self.scheduler.addresses.host(workload, client.octets()[3]) == client)?;
        let name = Packet::parse(query)
            .ok()?
            .questions
            .first()?
            .qname
            .to_string()
            .to_ascii_lowercase();
        let addresses = self.resolve(workload, &name);
        Some(addresses.and_then(|addresses| {
            reply(
                query,
                if addresses.is_empty() {
                    RCODE::NameError
                } else {
                    RCODE::NoError
                },
                &addresses,
            )
        }))
    }

    /// Returns the port, to which the firewall redirects. Port 53 stays free for the machine's own server.
    pub(super) async fn serve_dns(self: &Arc<Self>) -> io::Result<u16> {
        let socket = Arc::new(UdpSocket::bind((self.scheduler.addresses.gateway(), 0)).await?);
        let (port, this, forwards) = (
            socket.local_addr()?.port(),
            self.clone(),
            Arc::new(Semaphore::new(MAX_FORWARDS)),
        );
        self.host().spawn("dns", async move {
            loop {
                let mut query = Vec::with_capacity(MAX_PACKET_BYTES);
                let Ok((_, client)) = socket.recv_buf_from(&mut query).await else {
                    continue;
                };
                let Some(answer) = this.answer(client, &query) else {
                    continue;
                };
                if let Some(response) = answer {
                    let _ = socket.send_to(&response, client).await;
                } else if let Ok(permit) = forwards.clone().try_acquire_owned() {
                    let socket = socket.clone();
                    this.host().spawn("dns forward", async move {
                        if let Some(response) = forward(&query).await {
                            let _ = socket.send_to(&response, client).await;
                        }
                        drop(permit);
                    });
                }
            }
        });
        Ok(port)
    }
}
