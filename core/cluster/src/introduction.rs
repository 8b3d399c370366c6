//! Resolves a plain address to a member. Nodes connect by key, so a member sends a line with its identity to any TCP
//! client, on the port number of its mesh.
//!
//! The line contains only what `discovery` announces. The server reads nothing and never waits for a client, and
//! every lookup has a timeout. The result is only a hint: a join still needs approval with a code that an attacker
//! cannot forge (see `code`). This module does not resolve host names.

use crate::discovery::Nearby;
use crate::ticket::Ticket;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::Shutdown;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

/// A longer line is not a member's, in bytes.
const LINE: u64 = 512;
/// Maximum length of the name in the line.
const NAME: usize = 64;
/// Timeout for sending the line. A new connection accepts it at once.
const SAY: Duration = Duration::from_secs(1);
/// Between two tries to accept a connection, where that fails: too many files are open.
const PAUSE: Duration = Duration::from_millis(200);
/// Connection timeout.
const CONNECT: Duration = Duration::from_secs(3);
/// Timeout for receiving the line.
const HEAR: Duration = Duration::from_secs(3);

/// Why no member was found at an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotFound {
    /// The address is unreachable, or the port is closed.
    #[error("cannot connect to {at}: {why}")]
    Silent {
        /// Where.
        at: SocketAddr,
        /// The system's words.
        why: String,
    },
    /// The port belongs to a program that is not a member.
    #[error("the service at {at} is not a cluster member: {why}")]
    Stranger {
        /// Where.
        at: SocketAddr,
        /// The unexpected behaviour.
        why: String,
    },
    /// Nothing leads there from where this node is to listen.
    #[error("{at} is unreachable from this node's listen address {from}")]
    Apart {
        /// Where.
        at: SocketAddr,
        /// This node's listen address.
        from: IpAddr,
    },
}

/// The line that identifies a member of `cluster`.
pub(crate) fn line(node: &NodeId, label: &str, cluster: &NodeId) -> String {
    let name: String = label.chars().filter(|c| !c.is_control()).take(NAME).collect();
    format!("stead key={node} cluster={cluster} name={name}\n")
}

/// Parses the line that was received from `at`.
fn heard(line: &str, at: SocketAddr) -> Option<Nearby> {
    let line = line.strip_suffix('\n')?;
    // The line is untrusted and is shown to users, so reject control characters.
    if line.contains(char::is_control) {
        return None;
    }
    let (key, more) = line.strip_prefix("stead key=")?.split_once(" cluster=")?;
    let (cluster, name) = more.split_once(" name=")?;
    let key = NodeId(key.to_owned()).public_key()?;
    Some(Nearby {
        ticket: Ticket { node: NodeId::from_public_key(&key), addresses: vec![at] },
        label: name.to_owned(),
        cluster: cluster.to_owned(),
    })
}

/// Binds the TCP port that serves the line.
pub(crate) async fn listen(at: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::bind(at).await
}

/// Sends the result of `own` to each client in turn until the node stops. Sends nothing while it is `None`.
pub(crate) async fn say(listener: TcpListener, own: impl Fn() -> Option<String>, mut stop: Shutdown) {
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stop.wait() => return,
        };
        match accepted {
            Ok((mut stream, _)) => {
                if let Some(line) = own() {
                    // The client may have disconnected.
                    let _ = timeout(SAY, stream.write_all(line.as_bytes())).await;
                }
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Identifies the member at an address. Connects from this node's listen address, as its mesh will.
///
/// # Errors
/// If no member responds there.
pub async fn find_at(at: SocketAddr, from: IpAddr) -> Result<Nearby, NotFound> {
    // An address that only this machine has leads nowhere else.
    let is_apart = from.is_ipv4() != at.is_ipv4() || from.is_loopback() && !at.ip().is_loopback();
    let silent = |why: String| match is_apart {
        true => NotFound::Apart { at, from },
        false => NotFound::Silent { at, why },
    };
    let stream = match timeout(CONNECT, connect(at, from)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return Err(silent(error.to_string())),
        Err(_) => return Err(silent(format!("connection timed out after {CONNECT:?}"))),
    };
    let stranger = |why: String| NotFound::Stranger { at, why };
    let mut line = Vec::new();
    let mut said = BufReader::new(stream.take(LINE));
    match timeout(HEAR, said.read_until(b'\n', &mut line)).await {
        Ok(Ok(0)) => Err(stranger("it closed the connection without a response".into())),
        Ok(Ok(_)) => {
            heard(&String::from_utf8_lossy(&line), at).ok_or_else(|| stranger("unexpected response".into()))
        }
        Ok(Err(error)) => Err(stranger(error.to_string())),
        Err(_) => Err(stranger(format!("handshake timed out after {HEAR:?}"))),
    }
}

async fn connect(at: SocketAddr, from: IpAddr) -> io::Result<TcpStream> {
    let socket = match at {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(from, 0))?;
    socket.connect(at).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;
    use stead_runtime::{TaskKind, Tasks};

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn names() -> (NodeId, NodeId) {
        (NodeId("ab".repeat(32)), NodeId("cd".repeat(32)))
    }

    async fn listening() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind((HERE, 0)).await.expect("has a port");
        let at = listener.local_addr().expect("has an address");
        (listener, at)
    }

    #[test]
    fn what_is_said_is_heard_and_nothing_else_is() {
        let ((node, cluster), at) = (names(), SocketAddr::new(HERE, 7305));
        let said = line(&node, "my old\n name=server", &cluster);
        let found = heard(&said, at).expect("a member says it");
        assert_eq!((found.ticket.node, found.ticket.addresses), (node.clone(), vec![at]));
        assert_eq!((found.label.as_str(), found.cluster), ("my old name=server", cluster.0.clone()));
        for cut in 0..said.len() {
            assert!(heard(&said[..cut], at).is_none(), "{cut}");
        }
        for wrong in [
            "SSH-2.0-OpenSSH_9.6\n".to_owned(),
            "HTTP/1.1 400 Bad Request\n".to_owned(),
            line(&NodeId("attic".into()), "attic", &cluster),
            said.replace("old", "\x1b[2Jold"),
        ] {
            assert!(heard(&wrong, at).is_none(), "{wrong:?}");
        }
        let long = line(&node, &"é".repeat(10_000), &cluster);
        assert!(long.len() as u64 <= LINE, "{} bytes", long.len());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_member_is_found_however_many_hold_connections_and_until_it_stops() {
        let ((listener, at), tasks, (node, cluster)) = (listening().await, Tasks::new(), names());
        let said = line(&node, "attic", &cluster);
        let saying = say(listener, move || Some(said.clone()), tasks.shutdown_signal());
        let saying = tasks.spawn(TaskKind::Listener, "introduction", saying);
        let mut idle = Vec::new();
        for _ in 0..100 {
            idle.push(TcpStream::connect(at).await.expect("is accepted"));
        }
        let found = find_at(at, HERE).await.expect("is there");
        assert_eq!((found.ticket.node, found.label.as_str()), (node, "attic"));
        tasks.shutdown();
        saying.await.expect("ends");
        let gone = find_at(at, HERE).await;
        assert!(matches!(gone, Err(NotFound::Silent { .. })), "{gone:?}");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn whatever_else_is_at_an_address_is_told_apart_within_a_bound() {
        let tasks = Tasks::new();
        // A web server waits for a request.
        let (_waits, waiting) = listening().await;
        let (loud, shouting) = listening().await;
        tasks.spawn(TaskKind::Connection, "loud", async move {
            let (mut stream, _) = loud.accept().await.expect("somebody comes");
            // Write until the client closes the connection.
            while stream.write_all(&[b'x'; 65_536]).await.is_ok() {}
        });
        let (new, joining) = listening().await;
        tasks.spawn(TaskKind::Connection, "new", say(new, || None, tasks.shutdown_signal()));
        for at in [waiting, shouting, joining] {
            let found = find_at(at, HERE).await;
            assert!(matches!(found, Err(NotFound::Stranger { .. })), "{found:?}");
        }
        // Addresses for documentation: nobody has them.
        for beyond in ["192.0.2.77:7305", "[2001:db8::1]:7305"] {
            let found = find_at(beyond.parse().expect("an address"), HERE).await;
            assert!(matches!(found, Err(NotFound::Apart { .. })), "{found:?}");
        }
    }
}
