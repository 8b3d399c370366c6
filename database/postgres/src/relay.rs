//! Forwards connections to real PostgreSQL servers. The gateway ends TLS, and the server checks the password.

use crate::startup::{LOGIN_TIMEOUT, keep_alive};
use crate::wire::{MAX_STARTUP_BYTES, Wire, io_error};
use crate::{NAME, Server};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use stead_database::Error;
use stead_module::auth::identity::via;
use stead_module::net::Peer;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

const BUFFER_BYTES: usize = 32 << 10;
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);
/// The length and the code that precede the key in a cancel request.
const CANCEL_HEADER_BYTES: usize = 8;
const WRONG_PASSWORD: &[u8] = b"C28P01";

/// The gateway's socket. It is a service while the module runs.
#[non_exhaustive]
pub struct Listening {
    /// The bound address.
    pub address: SocketAddr,
    /// Whether clients must use TLS.
    pub has_tls: bool,
}

/// A connection to a server, and a future that completes if the server has left that address.
pub type Upstream = (TcpStream, Pin<Box<dyn Future<Output = ()> + Send>>);

/// A module that runs servers provides this service, as an `Arc<dyn Upstreams>`.
#[stead_module::async_trait]
pub trait Upstreams: Send + Sync {
    /// Whether a server has this name.
    fn exists(&self, name: &str) -> bool;

    /// Connects to a server. It waits for a failover, up to a limit. The error is shown to the client.
    async fn connect(&self, name: &str) -> Result<Upstream, String>;
}

/// The server of each forwarded connection, by its cancel key.
#[derive(Default)]
pub struct Relays(Mutex<HashMap<Vec<u8>, SocketAddr>>);

impl Relays {
    /// Passes a cancel request on, if it has the key of a forwarded connection.
    pub async fn cancel(&self, request: &[u8]) {
        let key = request.get(CANCEL_HEADER_BYTES..).unwrap_or_default();
        let Some(address) = self.0.lock().get(key).copied() else {
            return;
        };
        let send = async {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(request).await?;
            // The server closes the connection once it has acted, and clients wait for that.
            stream.read(&mut [0]).await
        };
        // The protocol has no response, so a failure cannot be reported.
        let _ = timeout(CANCEL_TIMEOUT, send).await;
    }
}

/// An entry in [`Relays`], which is removed on drop.
struct Registration<'a>(&'a Relays, Vec<u8>);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// The result of a login, as far as the server's messages show it.
enum Login {
    /// With the cancel key.
    Accepted(Vec<u8>),
    WrongPassword,
    Refused,
}

/// Forwards the server's messages until it is ready for a query, or has refused the login.
async fn watch_login(
    server: &mut (impl AsyncRead + Unpin),
    client: &mut (impl AsyncWrite + Unpin),
) -> io::Result<Login> {
    let (mut key, mut message) = (Vec::new(), Vec::new());
    loop {
        let (kind, length) = (server.read_u8().await?, server.read_u32().await?);
        let size = (length as usize).checked_sub(4).filter(|size| *size <= MAX_STARTUP_BYTES);
        let mut body = vec![0; size.ok_or(io::ErrorKind::InvalidData)?];
        server.read_exact(&mut body).await?;
        message.extend([&[kind][..], &length.to_be_bytes(), &body].concat());
        // The client waits only for these.
        if b"REZ".contains(&kind) {
            client.write_all(&std::mem::take(&mut message)).await?;
            client.flush().await?;
        }
        match kind {
            b'K' => key = body,
            b'Z' => return Ok(Login::Accepted(key)),
            b'E' if body.split(|&byte| byte == 0).any(|field| field == WRONG_PASSWORD) => {
                return Ok(Login::WrongPassword);
            }
            b'E' => return Ok(Login::Refused),
            _ => {}
        }
    }
}

/// A client whose startup message names a server.
pub struct Relay {
    upstreams: Arc<Arc<dyn Upstreams>>,
    name: String,
    user: String,
    startup: Vec<u8>,
}

impl Relay {
    /// The user comes first, so that a server's owner can reach all of its databases.
    pub fn find(server: &Server, parameters: &BTreeMap<String, String>, startup: Vec<u8>) -> Option<Self> {
        let upstreams = server.host.registry().service::<Arc<dyn Upstreams>>()?;
        let user = parameters.get("user")?;
        // An access key selects an embedded database, which in a tenant may have the same name.
        let is_key = || server.host.context().credentials().find_in_any_tenant(user).is_ok();
        let name = match parameters.get("database") {
            _ if upstreams.exists(user) => user,
            Some(database) if upstreams.exists(database) && !is_key() => database,
            _ => return None,
        };
        Some(Self { name: name.clone(), user: user.clone(), upstreams, startup })
    }

    /// Serves the client until either side closes its connection.
    pub async fn run(self, server: &Server, mut wire: Wire, peer: Peer) -> Result<(), Error> {
        let (context, via) = (server.host.context(), via(NAME, peer));
        let connect = async {
            context.check_throttle(&self.user, &via).map_err(|error| error.to_string())?;
            self.upstreams.connect(&self.name).await
        };
        let (mut upstream, gone) = match connect.await {
            Ok(connected) => connected,
            Err(message) => return wire.close(Err(Error::new("57P03", message))).await,
        };
        let (client, pipelined) = wire.into_parts();
        let forward = async {
            let address = upstream.peer_addr()?;
            keep_alive(&upstream).and(upstream.set_nodelay(true))?;
            upstream.write_all(&[&self.startup[..], &pipelined].concat()).await?;
            let ((from_client, mut to_client), (from_server, mut to_server)) =
                (tokio::io::split(client), upstream.split());
            let requests = async {
                let mut from_client = BufReader::with_capacity(BUFFER_BYTES, from_client);
                tokio::io::copy_buf(&mut from_client, &mut to_server).await?;
                to_server.shutdown().await?;
                std::future::pending().await
            };
            let responses = async {
                let mut from_server = BufReader::with_capacity(BUFFER_BYTES, from_server);
                match timeout(LOGIN_TIMEOUT, watch_login(&mut from_server, &mut to_client)).await?? {
                    Login::Accepted(key) => {
                        server.relays.0.lock().insert(key.clone(), address);
                        let _registration = Registration(&server.relays, key);
                        copy_and_flush(&mut from_server, &mut to_client).await?;
                    }
                    Login::WrongPassword => context.record_attempt(&self.user, &via, false),
                    Login::Refused => {}
                }
                to_client.shutdown().await
            };
            tokio::select! {
                result = requests => result,
                result = responses => result,
            }
        };
        tokio::select! {
            biased;
            result = forward => result.map_err(io_error),
            () = gone => Ok(()),
        }
    }
}

/// Unlike `copy_buf`, this never leaves the end of a response in the buffer of a TLS connection.
async fn copy_and_flush(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let length @ 1.. = from.read(&mut buffer).await? {
        to.write_all(&buffer[..length]).await?;
        to.flush().await?;
    }
    Ok(())
}
