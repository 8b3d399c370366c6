//! Bound addresses: TCP, or a Unix socket that only the owner can open.

use super::{AllowList, TrustedProxies};
use crate::tls::ServerTls;
use std::fs::Permissions;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};

/// The listen backlog, which the system may cap. With the usual 128, a burst of clients loses SYNs and stalls for a
/// second at a time.
const BACKLOG: u32 = 4096;

/// A bound address.
#[derive(Debug)]
pub struct Listener(Kind, TrustedProxies, Option<ServerTls>, AllowList);

#[derive(Debug)]
enum Kind {
    Tcp(TcpListener),
    Unix(UnixListener, PathBuf),
}

/// A new connection.
pub(super) enum Accepted {
    Tcp(TcpStream, SocketAddr),
    Unix(UnixStream),
}

impl Listener {
    /// Binds a TCP address; port 0 takes a free one.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        // Connections in TIME_WAIT must not delay a restart.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        Ok(Self(Kind::Tcp(socket.listen(BACKLOG)?), TrustedProxies::default(), None, AllowList::default()))
    }

    /// Binds a Unix socket with mode 0600. A stale socket file is replaced, and a live one is `AddrInUse`. Dropping the
    /// listener removes the file.
    pub async fn unix(path: &Path) -> io::Result<Self> {
        match UnixStream::connect(path).await {
            Ok(_) => return Err(io::ErrorKind::AddrInUse.into()),
            Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {}
            Err(e) => return Err(e),
        }
        // Bind under a temporary name, so that no client can connect before the mode is set.
        let fresh = path.with_extension("new");
        remove(&fresh)?;
        let listener = UnixListener::bind(&fresh)?;
        std::fs::set_permissions(&fresh, Permissions::from_mode(0o600))?;
        std::fs::rename(&fresh, path)?;
        Ok(Self(Kind::Unix(listener, path.to_owned()), TrustedProxies::default(), None, AllowList::default()))
    }

    /// Accepts forwarding headers from these proxies.
    #[must_use]
    pub fn behind(mut self, proxies: TrustedProxies) -> Self {
        self.1 = proxies;
        self
    }

    /// The networks that may connect. For HTTP, it applies to the client behind a trusted proxy.
    pub fn allow_list(&self) -> &AllowList {
        &self.3
    }

    /// Requires TLS on every TCP connection.
    #[must_use]
    pub fn with_tls(mut self, tls: ServerTls) -> Self {
        self.2 = Some(tls);
        self
    }

    /// The certificates, if the listener requires TLS.
    pub fn tls(&self) -> Option<&ServerTls> {
        self.2.as_ref()
    }

    /// The proxies whose forwarding headers are accepted.
    pub fn proxies(&self) -> &TrustedProxies {
        &self.1
    }

    /// The bound TCP address; `None` for a Unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        match &self.0 {
            Kind::Tcp(listener) => listener.local_addr().ok(),
            Kind::Unix(..) => None,
        }
    }

    pub(super) async fn accept(&self) -> io::Result<Accepted> {
        match &self.0 {
            Kind::Tcp(listener) => {
                let (stream, remote) = listener.accept().await?;
                // Otherwise, a small response can wait for the client's delayed ACK (40 ms).
                stream.set_nodelay(true)?;
                Ok(Accepted::Tcp(stream, remote))
            }
            Kind::Unix(listener, _) => {
                let (stream, _) = listener.accept().await?;
                crate::unix::enlarge_send_buffer(&stream);
                Ok(Accepted::Unix(stream))
            }
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Kind::Unix(_, path) = &self.0 {
            // A leftover is replaced at the next start.
            let _ = std::fs::remove_file(path);
        }
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
