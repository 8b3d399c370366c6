//! One client connection: record marking, limits, and concurrent requests.

use crate::nlm::Client;
use crate::reply::Reply;
use crate::request::{self, Call};
use crate::{NAME, Server};
use bytes::{BufMut, Bytes};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_files::MAX_IO_BYTES;
use stead_module::net::Peer;
use stead_runtime::TaskKind;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

const MAX_REQUESTS: usize = 8;
/// The largest record from an address that no export admits, and the overhead of the largest write.
const SMALL_RECORD: usize = 8 << 10;
pub const LAST_FRAGMENT: u32 = 1 << 31;
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
/// Clients reconnect when they need to.
const IDLE_TIMEOUT: Duration = Duration::from_secs(360);

pub async fn serve(server: Arc<Server>, stream: TcpStream, peer: Peer) {
    let (Some(client), Ok(local)) = (peer.remote, stream.local_addr()) else {
        return;
    };
    let ends = Client { address: client, server: local.ip() };
    let _ = stream.set_nodelay(true);
    let (input, mut output) = stream.into_split();
    let (replies, mut queue) = mpsc::unbounded_channel::<(Reply, _, _)>();
    let (mut input, mut shutdown) = (BufReader::new(input), server.host.tasks().shutdown_signal());
    let (own_limit, metrics) =
        (Arc::new(Semaphore::new(MAX_REQUESTS)), server.host.context().metrics.clone());
    let receive = async move {
        let mut admitted = false;
        loop {
            let is_closed = tokio::select! {
                () = shutdown.wait() => true,
                buffer = timeout(IDLE_TIMEOUT, input.fill_buf()) => buffer??.is_empty(),
            };
            if is_closed {
                return io::Result::Ok(());
            }
            // Other hosts must not be able to use up the shared limit.
            admitted = admitted || server.admits(client);
            let own = own_limit.clone().acquire_owned().await.ok();
            let shared = if admitted { server.requests.clone().acquire_owned().await.ok() } else { None };
            let max = SMALL_RECORD + if admitted { MAX_IO_BYTES } else { 0 };
            let record = timeout(TRANSFER_TIMEOUT, read_record(&mut input, max)).await??;
            server.host.context().metrics.received(NAME, record.len() as u64);
            let (id, call) = request::parse(record).ok_or(io::ErrorKind::InvalidData)?;
            let (handler, replies) = (server.clone(), replies.clone());
            // The task outlives a closed connection: cancelling it would discard the file's pending writes.
            server.host.tasks().spawn(TaskKind::Connection, "nfs-request", async move {
                let _ = replies.send((handler.reply(ends, id, call).await, own, shared));
            });
        }
    };
    let send = async move {
        while let Some((reply, _own, _shared)) = queue.recv().await {
            let len = timeout(TRANSFER_TIMEOUT, reply.send(&mut output)).await??;
            metrics.sent(NAME, len as u64);
        }
        io::Result::Ok(())
    };
    if let Err(error) = tokio::try_join!(receive, send) {
        tracing::debug!(%error, %client, "closed an NFS connection");
    }
}

pub async fn read_record(input: &mut (impl AsyncRead + Unpin), max: usize) -> io::Result<Bytes> {
    let mut record = Vec::new();
    loop {
        let (header, start) = (input.read_u32().await?, record.len());
        let len = (header & !LAST_FRAGMENT) as usize;
        if len > max - start {
            return Err(io::Error::other("the request is too large"));
        }
        record.reserve(len);
        while let missing @ 1.. = start + len - record.len() {
            if input.read_buf(&mut (&mut record).limit(missing)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        if header & LAST_FRAGMENT != 0 {
            return Ok(record.into());
        }
    }
}

impl Server {
    async fn reply(self: &Arc<Self>, ends: Client, id: u32, call: Call) -> Reply {
        let client = ends.address;
        let mut reply = Reply::default();
        // The record mark, the id, and the type of a reply. An accepted reply continues with no verifier and success.
        reply.head.words(&[0, id, 1]).words(match call {
            Call::Refused(words) => words,
            Call::GetPort(_) | Call::Rebooted { .. } => request::PROGRAM_UNAVAILABLE,
            _ => &[0; 4],
        });
        match call {
            Call::Empty | Call::Refused(_) | Call::GetPort(_) | Call::Rebooted { .. } => {}
            Call::Lock(call) => self.lock_call(ends, *call, &mut reply.head).await,
            Call::ListMounts => _ = reply.head.words(&[0]),
            Call::ListExports => self.list_exports(client, &mut reply.head),
            Call::Mount(path) => self.mount(client, &path, &mut reply.head).await,
            Call::Nfs { procedure, user, handle, operation } => {
                self.call(ends, procedure, user, &handle, *operation, &mut reply).await
            }
        }
        reply
    }
}
