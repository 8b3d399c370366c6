//! Forwards queries to upstream servers, and probes those for outages and forwarding loops.
//!
//! A probe asks for a random name in a domain that only this cluster's nodes answer. If it returns with an
//! answer, the upstream server sends queries back to the cluster.

use crate::message::{MAX_UDP_BYTES, Query, Reply, Transport, response_code};
use crate::settings::{MAX_UPSTREAMS, Settings, parse_upstream};
use crate::{INTERVAL, zone};
use parking_lot::Mutex;
use simple_dns::rdata::{RData, TXT};
use simple_dns::{CLASS, RCODE, ResourceRecord, TYPE};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_module::Host;
use stead_runtime::Rng;
use stead_scheduler::exchange;
use tokio::net::UdpSocket;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

const MAX_FORWARDS: usize = 256;
/// The time limit for one upstream server.
const TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// The member's report waits for this probe.
const MEMBER_TIMEOUT: Duration = Duration::from_millis(700);
const PROBE_TEXT: &str = "stead forwarding loop";

/// The result of the last probe, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// Also before the first probe.
    Usable,
    Unreachable,
    Loop,
}

#[derive(Clone, Copy)]
pub struct Upstream {
    pub address: SocketAddr,
    pub state: State,
    probed: Option<Instant>,
}

pub struct Forwarder {
    rng: Rng,
    permits: Arc<Semaphore>,
    /// `None` until the settings have been read.
    upstreams: Mutex<Option<Vec<Upstream>>>,
    /// The same on all nodes of a cluster, because a loop can return to another node.
    probe_domain: String,
    /// Whether a query was forwarded since the last probes. An idle server sends nothing.
    is_used: AtomicBool,
}

fn system_servers() -> Vec<SocketAddr> {
    let settings = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let server = |line: &str| parse_upstream(line.strip_prefix("nameserver")?.split_whitespace().next()?);
    settings.lines().filter_map(server).collect()
}

pub fn probe_reply(query: &Query) -> Reply<'static> {
    let mut reply = Reply::new(RCODE::NoError);
    if query.record_type == u16::from(TYPE::TXT)
        && let Ok(text) = TXT::new().with_string(PROBE_TEXT)
    {
        let record = ResourceRecord::new(query.owner.clone(), CLASS::IN, 0, RData::TXT(text));
        reply.answers.push(record);
    }
    reply
}

fn is_probe_reply(response: &[u8]) -> bool {
    response.windows(PROBE_TEXT.len()).any(|text| text == PROBE_TEXT.as_bytes())
}

impl Forwarder {
    pub fn new(host: &Host) -> Self {
        let cluster = host.context().secrets.sign("dns loop probe", b"");
        Self {
            rng: host.context().rng.clone(),
            permits: Arc::new(Semaphore::new(MAX_FORWARDS)),
            upstreams: Mutex::default(),
            probe_domain: format!("{}.test", hex::encode(&cluster[..8])),
            is_used: AtomicBool::new(false),
        }
    }

    /// Applies the settings. `own` has the cluster's own DNS servers, which are never upstream servers.
    pub fn configure(&self, settings: &Settings, own: &[SocketAddr]) {
        let configured = settings.upstreams.iter().filter_map(|text| parse_upstream(text));
        let addresses = match settings.upstreams.is_empty() {
            true => system_servers(),
            false => configured.collect(),
        };
        let old = self.upstreams().unwrap_or_default();
        let upstream = |address| {
            let known = old.iter().find(|upstream| upstream.address == address);
            known.copied().unwrap_or(Upstream { address, state: State::Usable, probed: None })
        };
        let others = addresses.into_iter().filter(|address| !own.contains(address));
        *self.upstreams.lock() = Some(others.take(MAX_UPSTREAMS).map(upstream).collect());
    }

    pub fn upstreams(&self) -> Option<Vec<Upstream>> {
        self.upstreams.lock().clone()
    }

    pub fn is_probe(&self, query: &Query) -> bool {
        zone::is_within(&query.name, &self.probe_domain)
    }

    /// Returns `None` if too many queries are waiting for upstream servers.
    pub fn admit(&self) -> Option<OwnedSemaphorePermit> {
        self.permits.clone().try_acquire_owned().ok()
    }

    async fn request(&self, server: SocketAddr, query: &Query, transport: Transport) -> Option<Vec<u8>> {
        // A new id for each query makes responses hard to forge.
        let id = self.rng.bytes::<2>();
        let request = [&id[..], &query.bytes[2..]].concat();
        let is_answer = |response: &[u8]| query.is_answered_by(response, id);
        let response = timeout(TIMEOUT, exchange(server, &request, transport, is_answer)).await;
        response.ok()?.ok()
    }

    /// Tries the servers in order. Returns the first response that is not an error, or else the last error.
    pub async fn resolve(&self, query: &Query, transport: Transport) -> Option<Vec<u8>> {
        self.is_used.store(true, Ordering::Relaxed);
        let (mut upstreams, mut last) = (self.upstreams()?, None);
        upstreams.retain(|upstream| upstream.state != State::Loop);
        upstreams.sort_by_key(|upstream| upstream.state);
        for upstream in upstreams {
            match self.request(upstream.address, query, transport).await {
                Some(error) if matches!(response_code(&error), RCODE::ServerFailure | RCODE::Refused) => {
                    last = Some(error);
                }
                Some(response) => return Some(response),
                None => {}
            }
        }
        last
    }

    fn probe_query(&self) -> Option<Query> {
        let name = format!("{}.{}", hex::encode(self.rng.bytes::<8>()), self.probe_domain);
        Query::new(&name, TYPE::TXT)
    }

    /// Succeeds if a node of this cluster answers a query from `source` to `target`.
    pub async fn probe_member(&self, source: IpAddr, target: SocketAddr) -> io::Result<()> {
        let query = self.probe_query().ok_or(io::ErrorKind::InvalidInput)?;
        let socket = UdpSocket::bind((source, 0)).await?;
        socket.connect(target).await?;
        socket.send(&query.bytes).await?;

        let mut response = Vec::with_capacity(MAX_UDP_BYTES);
        timeout(MEMBER_TIMEOUT, socket.recv_buf(&mut response)).await??;
        match query.is_answered_by(&response, [0, 0]) && is_probe_reply(&response) {
            true => Ok(()),
            false => Err(io::Error::other("another DNS server has answered")),
        }
    }

    async fn probe(&self, address: SocketAddr) {
        let Some(query) = self.probe_query() else {
            return;
        };
        let state = match self.request(address, &query, Transport::Udp).await {
            Some(response) if is_probe_reply(&response) => State::Loop,
            Some(_) => State::Usable,
            None => State::Unreachable,
        };
        let mut upstreams = self.upstreams.lock();
        for upstream in upstreams.iter_mut().flatten() {
            if upstream.address == address {
                (upstream.state, upstream.probed) = (state, Some(Instant::now()));
            }
        }
    }

    pub async fn probe_upstreams(&self) {
        loop {
            sleep(INTERVAL).await;
            let is_used = self.is_used.swap(false, Ordering::Relaxed);
            let mut due = self.upstreams().unwrap_or_default();
            due.retain(|upstream| {
                let is_recent = upstream.probed.is_some_and(|time| time.elapsed() < PROBE_INTERVAL);
                !is_recent && (is_used || upstream.state != State::Usable)
            });
            futures::future::join_all(due.iter().map(|upstream| self.probe(upstream.address))).await;
        }
    }
}
