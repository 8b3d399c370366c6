//! Carries a socket's bytes to another node and back.
//!
//! Each end sends numbered chunks, one at a time, and repeats a chunk until the peer acknowledges it. A short
//! outage therefore loses and duplicates nothing. An empty chunk is a heartbeat.

use crate::service::Devices;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::MemberError;
use stead_module::streams::{QUEUED_CHUNKS, write_from};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::net::unix::ReadHalf;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep, timeout};

const CHUNK_BYTES: usize = 128 << 10;
const HEARTBEAT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(200);
/// A chunk that is not acknowledged for this long ends the tunnel.
const OUTAGE: Duration = Duration::from_secs(10);

stead_module::requests! {
    /// Delivers a chunk, in base64. The importer and the exporter both send it.
    pub DeviceChunk { session: String, sequence: u64, data: String } -> ();
}

/// The receiving side of a tunnel, with the number of the next chunk.
pub struct Inbox(Mutex<(u64, mpsc::Sender<Vec<u8>>)>);

/// Queues a chunk. It has no effect if it is cancelled.
pub async fn receive(devices: Arc<Devices>, chunk: DeviceChunk) -> Result<(), String> {
    const CLOSED: &str = "the other node closed the connection";
    let inbox = devices.inboxes.touch(&chunk.session, |_| true).ok_or(CLOSED)?;
    let (next, queue) = &mut *inbox.0.lock().await;
    if chunk.sequence > *next {
        return Err("a chunk is missing".into());
    }
    if chunk.sequence == *next {
        let data = BASE64.decode(chunk.data).map_err(|error| error.to_string())?;
        let length = data.len() as u64;
        if length > 0 {
            queue.send(data).await.map_err(|_| CLOSED)?;
            devices.monitor.received_bytes.inc_by(length);
        }
        *next += 1;
    }
    Ok(())
}

/// One end of a tunnel. It accepts chunks until it is dropped.
pub struct Tunnel {
    devices: Arc<Devices>,
    session: String,
    peer: NodeId,
    queue: mpsc::Receiver<Vec<u8>>,
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.devices.inboxes.remove(&self.session);
    }
}

impl Tunnel {
    pub fn open(devices: &Arc<Devices>, session: &str, peer: &str) -> Self {
        let (sender, queue) = mpsc::channel(QUEUED_CHUNKS);
        let inbox = Arc::new(Inbox(Mutex::new((0, sender))));
        devices.inboxes.insert(session, inbox);
        Self { devices: devices.clone(), session: session.to_owned(), peer: NodeId(peer.to_owned()), queue }
    }

    /// Copies in both directions, until the socket closes or the peer is lost.
    pub async fn run(mut self, socket: std::os::unix::net::UnixStream) -> io::Result<()> {
        socket.set_nonblocking(true)?;
        let mut socket = UnixStream::from_std(socket)?;
        let (reader, writer) = socket.split();
        tokio::select! {
            result = send(&self.devices, &self.peer, &self.session, reader) => result,
            result = write_from(&mut self.queue, writer, |_| false) => result,
        }
    }
}

async fn send(devices: &Devices, peer: &NodeId, session: &str, mut socket: ReadHalf<'_>) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    for sequence in 0.. {
        let length = match timeout(HEARTBEAT, socket.read(&mut buffer)).await {
            Ok(Ok(0)) => break,
            Ok(length) => length?,
            Err(_) => 0,
        };
        let chunk =
            DeviceChunk { session: session.to_owned(), sequence, data: BASE64.encode(&buffer[..length]) };
        let began = Instant::now();
        loop {
            match devices.host.request(peer, &chunk, REQUEST_TIMEOUT).await {
                Ok(()) => break,
                Err(MemberError::Unreachable) if began.elapsed() < OUTAGE => {
                    tracing::info!(node = %peer.short(), "a device's tunnel is interrupted; retrying");
                    sleep(RETRY).await;
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        devices.monitor.sent_bytes.inc_by(length as u64);
    }
    Ok(())
}
