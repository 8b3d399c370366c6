//! The request loop of one connection. Pipelined requests wait in the input buffer and are served in order.

use super::request::Head;
use super::response::Response;
use super::transport::Transport;
use super::{Endpoint, PROBE_USER_AGENT, UNBUDGETED_BYTES};
use crate::Server;
use crate::access_log::Entry;
use crate::throttle::{Class, Transfer};
use bytes::Bytes;
use http::header::{EXPECT, REFERER, USER_AGENT};
use http::{HeaderValue, Method, StatusCode};
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;
use stead_metrics::CompletedRequest;
use stead_net::Peer;
use stead_net::listen::SECURE_TRANSPORT;
use tokio::net::TcpStream;
use tokio::time::timeout;

const MAX_IDLE: Duration = Duration::from_secs(60);
/// The monitor downloads no larger files.
const MAX_PROBE_BYTES: u64 = 8 << 20;

/// Why a connection ends early.
enum Abort {
    Io(io::Error),
    /// The client receives this status first.
    Reject(StatusCode),
}

impl From<io::Error> for Abort {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<StatusCode> for Abort {
    fn from(status: StatusCode) -> Self {
        Self::Reject(status)
    }
}

struct Connection<'a> {
    endpoint: &'a Endpoint,
    transport: Transport,
    input: Vec<u8>,
    peer: Peer,
}

pub(super) async fn serve(endpoint: &Endpoint, stream: TcpStream, peer: Peer) -> io::Result<()> {
    let client = peer.remote.map(|remote| remote.ip()).filter(|address| !endpoint.proxies.contains(*address));
    let slot = client.map(|address| endpoint.clients.acquire(address));
    if let Some(None) = slot {
        endpoint.server.runtime.metrics.refused(endpoint.options.name);
        return Ok(());
    }
    endpoint.server.mark(&stream);
    let transport = match &endpoint.tls {
        Some(tls) => {
            Transport::tls(timeout(endpoint.options.head_timeout, Box::pin(tls.accept(stream))).await??)
        }
        None => Transport::plain(stream),
    };
    let mut connection = Connection { endpoint, transport, input: Vec::new(), peer };
    match connection.run().await {
        Ok(()) => {}
        Err(Abort::Io(error)) => return Err(error),
        Err(Abort::Reject(status)) => {
            if let Some(client) = peer.remote {
                let entry = Entry { status: status.as_u16(), ..Entry::default() };
                endpoint.server.log_access(client.ip(), &entry);
            }
            let (head, _) = Response::new(status).finish(connection.unix_time(), false);
            connection.transport.write(&head).await?;
        }
    }
    connection.transport.close().await
}

impl Connection<'_> {
    async fn run(&mut self) -> Result<(), Abort> {
        let Endpoint { server, options, .. } = self.endpoint;
        let mut shutdown = server.runtime.tasks.shutdown_signal();
        let mut shutdown = pin!(shutdown.wait());
        let mut idle_timeout = options.head_timeout;
        loop {
            if self.input.is_empty() {
                tokio::select! {
                    biased;
                    () = &mut shutdown => return Ok(()),
                    read = timeout(idle_timeout, self.transport.read(&mut self.input)) => match read {
                        Ok(result) => result?,
                        Err(_) => return Ok(()),
                    },
                }
            }
            let head = within(options.head_timeout, self.read_head()).await?;
            let body = match head.body_bytes {
                0 => Bytes::new(),
                _ => within(options.body_stall, self.read_body(&head)).await?,
            };
            let keep_alive = head.keep_alive();
            self.respond(head, body, keep_alive).await?;
            if !keep_alive {
                return Ok(());
            }
            idle_timeout = options.idle_timeout.min(MAX_IDLE);
        }
    }

    async fn read_head(&mut self) -> Result<Head, Abort> {
        loop {
            if let Some(head) = Head::parse(&self.input)? {
                self.input.drain(..head.head_bytes);
                return Ok(head);
            }
            self.transport.read(&mut self.input).await?;
        }
    }

    async fn read_body(&mut self, head: &Head) -> Result<Bytes, Abort> {
        if head.header(EXPECT).is_some_and(|value| value.eq_ignore_ascii_case("100-continue")) {
            self.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n").await?;
        }
        // The budget is charged as data arrives, so a declared length alone reserves nothing.
        let (mut body, mut permits) = (std::mem::take(&mut self.input), Vec::new());
        while body.len() < head.body_bytes {
            self.transport.read(&mut body).await?;
            while permits.len() < body.len() / UNBUDGETED_BYTES {
                let permit = self.endpoint.body_budget.try_acquire_many(UNBUDGETED_BYTES as u32);
                permits.push(permit.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?);
            }
        }
        self.input = body.split_off(head.body_bytes);
        Ok(body.into())
    }

    async fn respond(&mut self, mut head: Head, body: Bytes, keep_alive: bool) -> Result<(), Abort> {
        let Endpoint { server, options, proxies, tls, .. } = self.endpoint;
        let started = server.runtime.clock.instant();
        let peer = match self.peer.remote {
            // Not called for other clients, because it logs the address of one that sends forwarding headers.
            Some(remote) if proxies.contains(remote.ip()) => {
                proxies.resolve(self.peer, &mut head.parts.headers).map_err(|_| StatusCode::BAD_REQUEST)?
            }
            _ => {
                head.parts.headers.remove(SECURE_TRANSPORT);
                self.peer
            }
        };
        if tls.is_some() && peer == self.peer {
            head.parts.headers.insert(SECURE_TRANSPORT, HeaderValue::from_static("true"));
        }
        let assignment = server.assignment();
        let resolved = head.path.resolve(&server.options.load().aliases);
        let path = resolved.as_ref().unwrap_or(&head.path);
        let project = assignment.projects.get(path.project()).filter(|_| head.is_read());
        let (operation, response) = match project {
            Some(_) => {
                drop(body);
                ("download", self.endpoint.serve_tree(&head, path).await)
            }
            None => ("other", self.endpoint.serve_other(peer, &head, body).await),
        };
        let status = response.status.as_u16();
        let took = server.runtime.clock.instant() - started;
        server.runtime.metrics.record_request(CompletedRequest {
            gateway: options.name,
            operation,
            status,
            took,
        });

        let client = peer.remote.map(|remote| remote.ip());
        let is_probe = head.header(USER_AGENT) == Some(PROBE_USER_AGENT);
        let class = match is_probe && response.body_bytes() <= MAX_PROBE_BYTES {
            true => Class::Probe,
            false => Class::Download,
        };
        // Health checks, redirects and the edge protocol are never limited.
        let mut transfer = Transfer::new(server, project.and(client).map(|client| (client, class)));
        let (response_head, mut segments) = response.finish(self.unix_time(), keep_alive);
        if head.parts.method == Method::HEAD {
            segments.clear();
        }
        let result = self.transport.send(response_head, segments, &mut transfer).await;
        let meter = transfer.meter;
        server.runtime.metrics.sent(options.name, meter.bytes);
        if let Some(client) = client.filter(|_| server.logs_access()) {
            log(server, client, &head, status, meter.bytes);
        }
        if let (Some(assigned), Some(client)) = (project, client)
            && status < 400
            && !is_probe
        {
            let subtree = assigned.project.subtree_of(&path.relative().to_string_lossy());
            meter.record(path.project(), subtree, client);
        }
        Ok(result?)
    }

    fn unix_time(&self) -> i64 {
        self.endpoint.server.runtime.clock.now_micros() / 1_000_000
    }
}

fn log(server: &Server, client: IpAddr, Head { parts, .. }: &Head, status: u16, bytes: u64) {
    let header = |name| parts.headers.get(name).map_or(&[][..], HeaderValue::as_bytes);
    let target = parts.uri.path_and_query().map_or("", |target| target.as_str());
    let entry = Entry {
        request: &format!("{} {target} {:?}", parts.method, parts.version),
        status,
        bytes,
        referer: header(REFERER),
        user_agent: header(USER_AGENT),
    };
    server.log_access(client, &entry);
}

async fn within<T>(limit: Duration, read: impl Future<Output = Result<T, Abort>>) -> Result<T, Abort> {
    timeout(limit, read).await.map_err(|_| StatusCode::REQUEST_TIMEOUT)?
}
