//! Port 111: a read-only portmapper (RFC 1833, version 2), and the status monitor's reboot notification.
//!
//! Clients find the lock manager only here. No reply is larger than its request, so UDP cannot amplify traffic.

use crate::connection::{LAST_FRAGMENT, read_record};
use crate::request::{self, Call, MOUNT, NFS};
use crate::xdr::Writer;
use crate::{NAME, Server, nlm};
use bytes::Bytes;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_module::net::listen::AllowList;
use stead_module::net::{ListenOptions, Listener, Peer, serve_raw_tcp};
use stead_module::{codes, health};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

pub const PORT: u16 = 111;
pub const PROGRAM: u32 = 100_000;
pub const VERSION: u32 = 2;
pub const GET_PORT: u32 = 3;
pub const TCP: u32 = 6;
const UDP: u32 = 17;
pub const STATUS_PROGRAM: u32 = 100_024;
pub const STATUS_VERSION: u32 = 1;
pub const NOTIFY: u32 = 6;

const MAX_CALL_BYTES: usize = 2 << 10;
const MAX_CONNECTIONS: usize = 128;
/// The time for which a connection may stay open.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Portmapper {
    server: Arc<Server>,
    nfs_port: u16,
    allowed: AllowList,
}

/// Opens the port at the NFS listener's address. If that fails, NFS runs without locks and the health check warns.
pub async fn start(server: &Arc<Server>, nfs: SocketAddr, allowed: AllowList) {
    let (host, address) = (&server.host, SocketAddr::new(nfs.ip(), PORT));
    let bind = async { io::Result::Ok((Listener::bind(address).await?, UdpSocket::bind(address).await?)) };
    let (listener, socket) = match bind.await {
        Ok(bound) => bound,
        Err(error) => {
            let message = format!("NFS clients cannot lock files: cannot listen on {address}: {error}");
            tracing::warn!("{message}");
            let next = "stop rpcbind, or give the node CAP_NET_BIND_SERVICE, and restart the node";
            host.health_check(move || vec![(codes::START, health::warn("nfs locks", message.clone(), next))]);
            return;
        }
    };
    server.serves_locks.store(true, Ordering::Relaxed);
    let mapper = Portmapper { server: server.clone(), nfs_port: nfs.port(), allowed };
    let options = ListenOptions {
        max_connections: MAX_CONNECTIONS,
        drain: Duration::ZERO,
        ..ListenOptions::new("nfs-portmapper")
    };
    host.spawn("nfs-portmapper-udp", mapper.clone().serve_udp(socket));
    host.spawn("nfs-lock-recovery", server.clone().notify_clients(nfs.ip()));
    let handler = move |stream, peer| {
        let connection = mapper.clone().serve_tcp(stream, peer);
        async move { drop(timeout(TIMEOUT, connection).await) }
    };
    host.serve(options.name, serve_raw_tcp(listener, options, host.runtime(), handler));
}

impl Portmapper {
    async fn serve_udp(self, socket: UdpSocket) {
        let mut buffer = [0; MAX_CALL_BYTES];
        loop {
            if let Ok((len, client)) = socket.recv_from(&mut buffer).await
                && let Some(reply) = self.reply(client, Bytes::copy_from_slice(&buffer[..len])).await
            {
                let _ = socket.send_to(&reply, client).await;
            }
        }
    }

    async fn serve_tcp(self, mut stream: TcpStream, peer: Peer) -> Option<()> {
        loop {
            let record = read_record(&mut stream, MAX_CALL_BYTES).await.ok()?;
            let reply = self.reply(peer.remote?, record).await?;
            let mark = (reply.len() as u32 | LAST_FRAGMENT).to_be_bytes();
            stream.write_all(&[&mark[..], &reply].concat()).await.ok()?;
        }
    }

    async fn reply(&self, client: SocketAddr, record: Bytes) -> Option<Vec<u8>> {
        self.allowed.allows(Peer { remote: Some(client) }).then_some(())?;
        let (len, mut reply) = (record.len(), Writer::default());
        self.server.host.context().metrics.received(NAME, len as u64);
        let (id, call) = request::parse(record)?;
        reply.words(&[id, 1]);
        match call {
            Call::Refused(words) => reply.words(words),
            Call::Empty => reply.words(&[0; 4]),
            Call::GetPort(query) => reply.words(&[0; 4]).words(&[self.port(query).into()]),
            Call::Rebooted { host, state } => {
                self.server.release_client(client, &host, state).await;
                reply.words(&[0; 4])
            }
            _ => reply.words(request::PROGRAM_UNAVAILABLE),
        };
        Some(reply.0).filter(|reply| reply.len() <= len)
    }

    /// Zero means that the program is not served. A client learns the supported versions from the program itself.
    fn port(&self, [program, _version, protocol]: [u32; 3]) -> u16 {
        match (program, protocol) {
            (NFS | MOUNT | nlm::PROGRAM, TCP) => self.nfs_port,
            (PROGRAM | STATUS_PROGRAM, TCP | UDP) => PORT,
            _ => 0,
        }
    }
}
