//! The libp2p transport: TCP and QUIC, to IP addresses and DNS names.

use crate::dns;
use futures::future::{self, BoxFuture, FutureExt};
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::timeout::TransportTimeout;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::upgrade::Version;
use libp2p::{Multiaddr, PeerId, Transport, identity, noise, quic, tcp, yamux};
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// The limit for name resolution and the handshake together.
const TIMEOUT: Duration = Duration::from_secs(10);

type Connection = (PeerId, StreamMuxerBox);

pub fn new(key: &identity::Keypair) -> Result<Boxed<Connection>, noise::Error> {
    let tcp = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .upgrade(Version::V1Lazy)
        .authenticate(noise::Config::new(key)?)
        .multiplex(yamux::Config::default())
        .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));
    let quic = quic::tokio::Transport::new(quic::Config::new(key))
        .map(|(peer, muxer), _| (peer, StreamMuxerBox::new(muxer)));
    let both = tcp.or_transport(quic).map(|either, _| either.into_inner());
    Ok(TransportTimeout::new(Resolving(Arc::new(Mutex::new(both.boxed()))), TIMEOUT).boxed())
}

/// Resolves names on every dial, so that a peer is found again after its IP address changes.
struct Resolving(Arc<Mutex<Boxed<Connection>>>);

impl Transport for Resolving {
    type Output = Connection;
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, io::Result<Connection>>;
    type Dial = BoxFuture<'static, io::Result<Connection>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.0.lock().listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.0.lock().remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        if !dns::has_name(&address) {
            return self.0.lock().dial(address, options);
        }
        let inner = self.0.clone();
        let connection = async move {
            let dial = |address| inner.lock().dial(address, options).ok();
            let attempts = Vec::from_iter(dns::resolve(address).await?.into_iter().filter_map(dial));
            if attempts.is_empty() {
                return Err(io::Error::other("the name has no TCP or QUIC address for this peer"));
            }
            future::select_ok(attempts).await.map(|(connection, _)| connection)
        };
        Ok(connection.boxed())
    }

    fn poll(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut *self.0.lock()).poll(context)
    }
}
