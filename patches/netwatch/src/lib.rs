//! Keeps iroh's UDP sockets open across network changes, and lets callers bind them to an interface.
//!
//! iroh closes and rebinds its socket whenever an interface changes, as one does when an app starts. A child process
//! holds the old socket between fork and exec, so the bind can fail, and the endpoint then shuts down permanently.
//! A UDP socket on Linux works across interface changes and needs no rebind.

pub use upstream::{UdpSender, interfaces, ip, netmon};

use std::io;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

static IN_USE: AtomicBool = AtomicBool::new(false);

/// Whether a socket was bound through this crate. Without the `[patch]` entry, iroh bypasses it.
pub fn is_in_use() -> bool {
    IN_USE.load(Ordering::Relaxed)
}

tokio::task_local! {
    static INTERFACE: Option<String>;
}

/// Runs `future`. The sockets that it creates send and receive only through `interface`, if one is given.
///
/// iroh has no such option. Without it, Linux sends through one interface even if several are in the same subnet.
pub async fn with_interface<F: Future>(interface: Option<String>, future: F) -> F::Output {
    INTERFACE.scope(interface, future).await
}

/// A UDP socket that keeps its port.
#[derive(Debug)]
pub struct UdpSocket(Arc<upstream::UdpSocket>);

impl UdpSocket {
    /// Binds to `address`.
    pub fn bind_full(address: impl Into<SocketAddr>) -> io::Result<Self> {
        IN_USE.store(true, Ordering::Relaxed);
        #[cfg(target_os = "linux")]
        if let Ok(Some(interface)) = INTERFACE.try_with(Clone::clone) {
            let options = upstream::BindOptions::new().configure_socket(move |socket, _| {
                socket2::SockRef::from(&socket).bind_device(Some(interface.as_bytes()))
            });
            let socket = upstream::UdpSocket::bind_with(address.into(), options)?;
            return Ok(Self(Arc::new(socket)));
        }
        Ok(Self(Arc::new(upstream::UdpSocket::bind_full(address)?)))
    }

    /// Does nothing on Linux.
    pub fn rebind(&self) -> io::Result<()> {
        if cfg!(target_os = "linux") {
            return Ok(());
        }
        self.0.rebind()
    }

    /// Returns a handle that sends through this socket.
    pub fn create_sender(self: Arc<Self>) -> UdpSender {
        self.0.clone().create_sender()
    }
}

impl Deref for UdpSocket {
    type Target = upstream::UdpSocket;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::os::fd::AsFd;
    use std::sync::OnceLock;

    #[tokio::test]
    async fn a_socket_that_a_child_process_holds_survives_a_network_change() {
        // A duplicate descriptor has the same effect as a fork.
        let duplicate = OnceLock::new();
        let options = upstream::BindOptions::new().configure_socket(move |socket, _| {
            let _ = duplicate.set(socket.as_fd().try_clone_to_owned()?);
            Ok(())
        });
        let inner = upstream::UdpSocket::bind_with(([127, 0, 0, 1], 0), options).unwrap();
        let socket = UdpSocket(Arc::new(inner));

        socket.rebind().unwrap();
        socket.send_to(b"ping", socket.local_addr().unwrap()).await.unwrap();
        assert_eq!(socket.recv_from(&mut [0; 8]).await.unwrap().0, 4);

        // This patch can go once the upstream crate succeeds here.
        assert_eq!(socket.0.rebind().unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
