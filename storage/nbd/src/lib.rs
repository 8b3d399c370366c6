//! Serves volumes and snapshots over the Network Block Device protocol, with fixed newstyle negotiation.
//!
//! The gateway only translates. The volume service authenticates, authorizes and fences.

mod handshake;
mod private;
mod transmission;
mod wire;

pub use private::serve_private;
pub use wire::fuzz_messages;

use rustix::net::sockopt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_module::net::listen::local_user;
use stead_module::net::tls::Acceptor;
use stead_module::net::{self, Peer};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_volumes::Volumes;
use tokio::net::TcpStream;

const MAX_CONNECTIONS: usize = 256;
/// A client that has vanished holds its volume for this long.
const DEAD_CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

stead_module::settings! {
    /// The NBD server.
    struct Settings in "nbd" {
        /// Whether root and the node's user may attach any volume over loopback without a token ([volumes.md](volumes.md#access)).
        shared trust_loopback: bool = true;
    }
}

/// The `nbd` module.
pub struct NbdModule;

struct Server {
    host: Host,
    volumes: Arc<Volumes>,
    tls: Option<Acceptor>,
    trust_loopback: bool,
}

#[async_trait]
impl Module for NbdModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("nbd", "Serves volumes over NBD").listen("nbd", 10809).settings::<Settings>()
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        stead_runtime::keep_large_buffers();
        let listener = host.listener()?;
        let server = Arc::new(Server {
            host: host.clone(),
            volumes: host.require()?,
            tls: listener.tls().map(|tls| tls.acceptor(&[])),
            trust_loopback: host.settings::<Settings>()?.trust_loopback,
        });
        let mut options = host.listen_options();
        options.max_connections = MAX_CONNECTIONS;
        let handler = move |stream, peer: Peer| {
            let server = server.clone();
            async move {
                if let Err(error) = server.serve(stream, peer).await {
                    tracing::debug!(%error, remote = ?peer.remote, "an NBD connection failed");
                }
            }
        };
        host.serve("nbd", net::serve_raw_tcp(listener, options, host.runtime(), handler));
        Ok(())
    }
}

impl Server {
    /// Whether a client needs no token. Root and the node's user can read the data directory anyway.
    async fn trusts(&self, peer: Peer, server: SocketAddr) -> bool {
        let Some(client) = peer.remote.filter(|_| self.trust_loopback) else {
            return false;
        };

        let user = stead_runtime::blocking(move || local_user(client, server)).await;
        user.is_some_and(|user| user == 0 || user == rustix::process::geteuid().as_raw())
    }

    async fn serve(&self, stream: TcpStream, peer: Peer) -> io::Result<()> {
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, DEAD_CLIENT_TIMEOUT / 3)?;
        sockopt::set_tcp_keepintvl(&stream, DEAD_CLIENT_TIMEOUT / 6)?;
        sockopt::set_tcp_user_timeout(&stream, DEAD_CLIENT_TIMEOUT.as_millis() as u32)?;
        let mut shutdown = self.host.tasks().shutdown_signal();
        let session = async {
            match handshake::negotiate(self, stream, peer).await? {
                Some((stream, export)) => transmission::serve(stream, export).await,
                None => Ok(()),
            }
        };
        tokio::select! {
            result = session => result,
            () = shutdown.wait() => Ok(()),
        }
    }
}
