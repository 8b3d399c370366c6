//! Requests and replies over all links to one peer process.
//!
//! Each segment has its own QUIC stream, and the receiver acknowledges it with one byte. A request survives the loss
//! of any link but the last, and is handled at most once, so forwarded appends need no retry.

use super::path::{Path, SEGMENT_BYTES};
use super::schedule::{Class, Scheduler, Transmit};
use super::segment::{Assembler, Kind, PROBE, Segment};
use super::{Link, LinkState};
use crate::mesh::{Reply, Request, STREAMS, Traffic, frame, whole};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use iroh::endpoint::{Connection, PathId, RecvStream, SendStream};
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::Instant;

/// The interval of stall detection while segments are in flight.
const TICK: Duration = Duration::from_millis(25);
/// A link is reported as down after a stall of this length.
const DOWN_AFTER: Duration = Duration::from_secs(2);
const CLOSED: &str = "all links were lost";

pub(super) struct Bond {
    state: Mutex<State>,
    wake: Notify,
    closed: watch::Sender<bool>,
    /// Limits concurrent requests, as QUIC does on the main connection.
    slots: Semaphore,
}

#[derive(Default)]
struct State {
    scheduler: Scheduler,
    assembler: Assembler,
    /// The newest connection of each link, by its id in the scheduler.
    connections: HashMap<usize, (Arc<Link>, Connection)>,
    waiting: HashMap<u64, oneshot::Sender<Vec<Bytes>>>,
    /// The peer's requests that still need a reply.
    handling: HashSet<u64>,
    /// The counters of earlier connections.
    retired: Traffic,
}

impl State {
    fn remove(&mut self, path: usize) {
        self.scheduler.remove_path(path);
        if let Some((_, connection)) = self.connections.remove(&path) {
            self.retired.add(&connection);
        }
    }

    fn path_of(&self, link: &Arc<Link>) -> Option<usize> {
        let mut all = self.connections.iter();
        all.find(|(_, (known, _))| Arc::ptr_eq(known, link)).map(|(path, _)| *path)
    }
}

/// Cancels a request when its caller stops waiting.
struct Pending<'a>(&'a Bond, u64);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.scheduler.cancel(self.1);
        // Otherwise the unwanted replies to hedged reads would pile up at a slow peer.
        if state.waiting.remove(&self.1).is_some() {
            state.scheduler.push(Vec::new(), Kind::Cancel(self.1), Class::Other);
            self.0.wake.notify_one();
        }
    }
}

fn round_trip(connection: &Connection) -> Option<Duration> {
    let newer = || connection.paths().iter().next().map(|path| path.rtt());
    connection.rtt(PathId::ZERO).or_else(newer)
}

impl Bond {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            wake: Notify::new(),
            closed: watch::Sender::new(false),
            slots: Semaphore::new(STREAMS as usize),
        })
    }

    pub fn is_connected(&self) -> bool {
        !self.state.lock().connections.is_empty()
    }

    pub fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    pub async fn closed(&self) {
        let _ = self.closed.subscribe().wait_for(|closed| *closed).await;
    }

    /// Fails all pending requests. A closed bond is never reused.
    pub fn close(&self) {
        self.closed.send_replace(true);
        let state = std::mem::take(&mut *self.state.lock());
        for (_, connection) in state.connections.values() {
            connection.close(0_u32.into(), b"closed");
        }
    }

    /// Sends over `connection` from now on. Returns whether it is the first, for which [`Self::send_all`] must start.
    pub fn attach(&self, link: &Arc<Link>, connection: &Connection) -> bool {
        let mut state = self.state.lock();
        if self.is_closed() {
            return false;
        }
        let (is_first, id) = (state.connections.is_empty(), connection.stable_id());
        if let Some(previous) = state.path_of(link) {
            state.remove(previous);
        }
        let path = Path::new(round_trip(connection).unwrap_or_default(), Instant::now());
        state.scheduler.paths.insert(id, path);
        state.connections.insert(id, (link.clone(), connection.clone()));
        self.wake.notify_one();
        is_first
    }

    /// Closes a connection, and the bond if it was the last.
    fn detach(&self, connection: &Connection) {
        connection.close(0_u32.into(), b"closed");
        let mut state = self.state.lock();
        state.remove(connection.stable_id());
        if state.connections.is_empty() {
            self.closed.send_replace(true);
            *state = State::default();
        }
        self.wake.notify_one();
    }

    /// Closes the connection of a link that no longer exists.
    pub fn remove(&self, link: &Arc<Link>) {
        let state = self.state.lock();
        let connection = state.path_of(link).map(|path| state.connections[&path].1.clone());
        drop(state);
        if let Some(connection) = connection {
            self.detach(&connection);
        }
    }

    /// A link's state, speed and round-trip time; `None` if it has no connection.
    pub fn status(&self, link: &Arc<Link>) -> Option<(LinkState, Option<u64>, Option<Duration>)> {
        let state = self.state.lock();
        let id = state.path_of(link)?;
        let path = state.scheduler.paths.get(&id)?;
        Some(match path.stalled_since {
            Some(since) if since.elapsed() > DOWN_AFTER => (LinkState::Down, None, None),
            _ => (LinkState::Up, path.measured_speed(), round_trip(&state.connections[&id].1)),
        })
    }

    /// The sum of all links, with the lowest round-trip time.
    pub fn traffic(&self) -> Traffic {
        let state = self.state.lock();
        let connections = || state.connections.values().map(|(_, connection)| connection);
        let mut traffic = state.retired;
        connections().for_each(|connection| traffic.add(connection));
        traffic.round_trip = connections().filter_map(round_trip).min();
        traffic
    }

    pub async fn request(&self, request: &Request) -> Result<Reply, String> {
        let _slot = self.slots.acquire().await;
        let pieces = frame::encode(request).map_err(|error| error.to_string())?;
        let class = match request {
            Request::Put(_) | Request::PutInReserve(_) => Class::BlockWrite,
            _ => Class::Other,
        };
        let (sender, reply) = oneshot::channel();
        let _pending = {
            let mut state = self.state.lock();
            if self.is_closed() {
                return Err(CLOSED.into());
            }
            let id = state.scheduler.push(pieces, Kind::Request, class);
            state.waiting.insert(id, sender);
            Pending(self, id)
        };
        self.wake.notify_one();
        let pieces = reply.await.map_err(|_| CLOSED)?;
        if pieces.is_empty() {
            return Err("the request was dropped".into());
        }
        whole::decode(&pieces.concat().into())
    }

    /// Queues a reply. `None` tells the peer that its request was dropped.
    pub fn reply(&self, request: u64, reply: Option<&Reply>) {
        let class = match reply {
            Some(Reply::Blocks(_)) => Class::BlockRead,
            _ => Class::Other,
        };
        let pieces = reply.and_then(|reply| frame::encode(reply).ok()).unwrap_or_default();
        let mut state = self.state.lock();
        if state.handling.remove(&request) {
            state.scheduler.push(pieces, Kind::Reply(request), class);
            self.wake.notify_one();
        }
    }

    /// Sends segments until the bond closes.
    pub async fn send_all(self: Arc<Self>) {
        let mut sending = FuturesUnordered::new();
        while !self.is_closed() {
            let needs_timer = {
                let mut state = self.state.lock();
                for transmit in state.scheduler.poll(Instant::now()) {
                    if let Some((link, connection)) = state.connections.get(&transmit.path) {
                        sending.push(self.send(link.clone(), connection.clone(), transmit));
                    }
                }
                state.scheduler.needs_timer()
            };
            tokio::select! {
                Some(()) = sending.next() => {}
                () = self.wake.notified() => {}
                () = tokio::time::sleep(TICK), if needs_timer => {}
                () = self.closed() => {}
            }
        }
    }

    async fn send(&self, link: Arc<Link>, connection: Connection, transmit: Transmit) {
        let Transmit { path, id, segment } = transmit;
        let acknowledged = async {
            let (mut send, mut receive) = connection.open_bi().await.ok()?;
            send.set_priority((segment.total <= SEGMENT_BYTES.0).into()).ok()?;
            frame::write(&mut send, &segment).await.ok()?;
            // This fails if the peer has already read the segment and closed the stream.
            let _ = send.finish();
            receive.read_to_end(1).await.ok()?.pop()
        };
        if acknowledged.await.is_none() {
            return self.detach(&connection);
        }
        if segment.message != PROBE {
            link.sent_bytes.fetch_add(segment.size() as u64, Ordering::Relaxed);
        }
        let rtt = round_trip(&connection).unwrap_or_default();
        self.state.lock().scheduler.acknowledge(path, id, rtt, Instant::now());
    }

    /// Receives segments until the connection or the bond closes. Calls `handle` with each request and its id.
    pub async fn receive_all(&self, link: &Link, connection: &Connection, handle: impl Fn(u64, Vec<Bytes>)) {
        let mut receiving = FuturesUnordered::new();
        loop {
            tokio::select! {
                streams = connection.accept_bi() => match streams {
                    Ok(streams) => receiving.push(self.receive(link, streams, &handle)),
                    Err(_) => break,
                },
                Some(received) = receiving.next() => if let Err(error) = received {
                    tracing::debug!(%error, interface = link.local.interface, "cannot receive a segment");
                    break;
                },
                () = self.closed() => break,
            }
        }
        self.detach(connection);
    }

    async fn receive(
        &self,
        link: &Link,
        (mut send, mut receive): (SendStream, RecvStream),
        handle: &impl Fn(u64, Vec<Bytes>),
    ) -> Result<(), String> {
        let segment = frame::read::<Segment>(&mut receive, SEGMENT_BYTES.1 * 2).await;
        let segment = segment.map_err(|error| error.to_string())?;
        let id = segment.message;
        if id != PROBE {
            link.received_bytes.fetch_add(segment.size() as u64, Ordering::Relaxed);
        }
        if let Some(request) = self.deliver(segment)? {
            handle(id, request);
        }
        send.write_all(&[0]).await.map_err(|error| error.to_string())
    }

    /// Returns the request that this segment completes, if any.
    fn deliver(&self, segment: Segment) -> Result<Option<Vec<Bytes>>, String> {
        let mut state = self.state.lock();
        // Closing discards the record of delivered messages.
        if self.is_closed() {
            return Err(CLOSED.into());
        }
        let (id, kind) = (segment.message, segment.kind);
        let Some(pieces) = state.assembler.insert(segment).map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        match kind {
            Kind::Request => {
                state.handling.insert(id);
                return Ok(Some(pieces));
            }
            Kind::Reply(request) => {
                if let Some(caller) = state.waiting.remove(&request) {
                    let _ = caller.send(pieces);
                }
            }
            Kind::Cancel(request) => {
                state.handling.remove(&request);
                state.scheduler.cancel_reply(request);
            }
        }
        Ok(None)
    }
}
