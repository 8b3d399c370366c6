//! Connections from programs that are not members, such as a friend's cluster.
//!
//! Guests use the mesh's port and relay under their own protocol name, so they never reach the members' requests.
//! QUIC proves the host's key to the guest. The handler authenticates the guest.

use super::{Mesh, Relay, close_endpoint, find, frame, transport};
use crate::ticket::Ticket;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use iroh::endpoint::{Connection, RecvStream, SendStream, presets};
use iroh::{Endpoint, EndpointAddr, TransportAddr};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::mem::ManuallyDrop;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_runtime::{TaskKind, Tasks};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub(super) const ALPN: &[u8] = b"stead-guest/1";
const CONNECTIONS: usize = 16;
/// Requests of one connection that are served at once.
const REQUESTS: usize = 4;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A guest keeps its connection this long without a request, once it has made one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Serves one request, and returns whether the guest may keep its connection. It must time out.
pub type GuestHandler = Box<dyn Fn(GuestStream) -> BoxFuture<'static, bool> + Send + Sync>;

/// The handler and its connection limit.
pub(super) struct Guests(GuestHandler, Semaphore);

/// The messages of one request, in DAG-CBOR.
pub struct GuestStream(SendStream, RecvStream);

impl GuestStream {
    /// Reads a message of at most `max` bytes.
    pub async fn read<T: DeserializeOwned>(&mut self, max: usize) -> io::Result<T> {
        frame::read(&mut self.1, max).await.map_err(io::Error::other)
    }

    /// Writes a message.
    pub async fn write(&mut self, message: &(impl Serialize + Sync)) -> io::Result<()> {
        frame::write(&mut self.0, message).await.map_err(io::Error::other)
    }

    /// Waits until the peer has received everything.
    pub async fn flush(mut self) {
        if self.0.finish().is_ok() {
            let _ = self.0.stopped().await;
        }
    }
}

impl Mesh {
    /// Accepts guests from now on. Only the first call has an effect.
    pub fn serve_guests(&self, handler: GuestHandler) {
        let _ = self.guests.set(Guests(handler, Semaphore::new(CONNECTIONS)));
    }

    /// The configured relay.
    pub fn relay(&self) -> Option<Relay> {
        self.relay.clone()
    }

    pub(super) async fn serve_guest(&self, connection: Connection) {
        let Some(Guests(handler, connections)) = self.guests.get() else {
            return connection.close(1_u32.into(), b"this node accepts no guests");
        };
        let Ok(_permit) = connections.try_acquire() else {
            return connection.close(1_u32.into(), b"too many guests");
        };
        let (mut running, mut idle) = (FuturesUnordered::new(), CONNECT_TIMEOUT);
        loop {
            tokio::select! {
                stream = connection.accept_bi(), if running.len() < REQUESTS => match stream {
                    Ok((send, receive)) => running.push(handler(GuestStream(send, receive))),
                    Err(_) => break,
                },
                Some(welcome) = running.next() => match welcome {
                    true => idle = IDLE_TIMEOUT,
                    false => break,
                },
                () = tokio::time::sleep(idle), if running.is_empty() => break,
            }
        }
    }
}

/// A connection to a node of another cluster, under a new random identity.
pub struct Guest {
    runtime: Handle,
    endpoint: Endpoint,
    connection: Connection,
    tasks: Tasks,
}

impl Guest {
    /// Connects directly or through the host's relay.
    pub async fn connect(host: &Ticket, relay: Option<&Relay>, tasks: Tasks) -> io::Result<Arc<Self>> {
        let direct = Self::attempt(host, &host.addresses, relay, tasks.clone()).await;
        // A different node at one of the addresses fails the whole attempt.
        match direct {
            Err(_) if relay.is_some() => Self::attempt(host, &[], relay, tasks).await,
            result => result,
        }
    }

    async fn attempt(
        host: &Ticket,
        addresses: &[SocketAddr],
        relay: Option<&Relay>,
        tasks: Tasks,
    ) -> io::Result<Arc<Self>> {
        let key = find::public_key(&host.node).map_err(io::Error::other)?;
        let mut builder = Endpoint::builder(presets::Minimal)
            .clear_relay_transports()
            .clear_address_lookup()
            .transport_config(transport());
        if let Some(relay) = relay {
            builder = relay.with(builder);
        } else if addresses.iter().all(|address| address.is_ipv4() && address.ip().is_loopback()) {
            let loopback = builder.clear_ip_transports().bind_addr((Ipv4Addr::LOCALHOST, 0));
            builder = loopback.map_err(io::Error::other)?;
        }
        let endpoint = builder.bind().await.map_err(io::Error::other)?;
        let paths = addresses.iter().copied().map(TransportAddr::Ip);
        let address = EndpointAddr::from_parts(key, paths.chain(relay.map(Relay::address)));
        let error = match timeout(CONNECT_TIMEOUT, endpoint.connect(address, ALPN)).await {
            Ok(Ok(connection)) => {
                return Ok(Arc::new(Self { runtime: Handle::current(), endpoint, connection, tasks }));
            }
            Ok(Err(error)) => io::Error::other(error),
            Err(_) => io::Error::new(io::ErrorKind::TimedOut, "the connection timed out"),
        };
        close_endpoint(&endpoint).await;
        Err(error)
    }

    /// Whether the connection is still usable.
    pub fn is_open(&self) -> bool {
        self.connection.close_reason().is_none()
    }

    /// Starts a request.
    pub async fn open(&self) -> io::Result<GuestStream> {
        let (send, receive) = self.connection.open_bi().await.map_err(io::Error::other)?;
        Ok(GuestStream(send, receive))
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        // iroh logs an error if an open endpoint is dropped, as it would be when a command exits.
        let (endpoint, _runtime) = (ManuallyDrop::new(self.endpoint.clone()), self.runtime.enter());
        self.tasks.spawn(TaskKind::Background, "guest-close", async move {
            endpoint.close().await;
            drop(ManuallyDrop::into_inner(endpoint));
        });
    }
}
