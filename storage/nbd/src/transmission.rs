//! The transmission phase. Requests start in the order of arrival, and replies are sent as requests complete.

use crate::wire::*;
use bytes::{BufMut, Bytes, BytesMut};
use futures::future::{BoxFuture, poll_fn, ready};
use futures::{FutureExt, StreamExt, stream};
use std::io;
use std::task::Poll;
use stead_module::net::listen::Duplex;
use stead_module::{Failure, codes};
use stead_volumes::{Completion, Export};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};

const MAX_IN_FLIGHT: usize = 256;
const BUFFER_BYTES: usize = 64 << 10;

struct Reply<'a> {
    request: Request,
    result: Result<Bytes, Failure>,
    /// Accounts for the request's data until the reply is sent.
    _memory: Option<SemaphorePermit<'a>>,
}

pub async fn serve(stream: impl Duplex, export: Export) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(stream);
    let memory = Semaphore::new(MAX_PAYLOAD_BYTES as usize);
    let (sender, receiver) = mpsc::channel(MAX_IN_FLIGHT);
    let requests = receive(&export, BufReader::with_capacity(BUFFER_BYTES, reader), &memory, sender);
    let replies = send(BufWriter::with_capacity(BUFFER_BYTES, writer), receiver);
    tokio::select! {
        // The order matters: `send` finds new requests only because it is polled after `receive`.
        result = futures::future::try_join(requests, replies) => result.map(drop),
        _ = export.revoked() => Ok(()),
        failure = export.detached() => {
            tracing::warn!("{}", failure.message);
            Ok(())
        }
    }
}

/// Starts requests until the client disconnects.
async fn receive<'a>(
    export: &Export,
    mut reader: impl AsyncRead + Unpin,
    memory: &'a Semaphore,
    replies: mpsc::Sender<BoxFuture<'a, Reply<'a>>>,
) -> io::Result<()> {
    loop {
        let mut header = [0; REQUEST_BYTES];
        reader.read_exact(&mut header).await?;
        let request = Request::parse(&header).ok_or(io::ErrorKind::InvalidData)?;
        let oversized = request.length > MAX_PAYLOAD_BYTES;
        let buffered = matches!(request.command, CMD_READ | CMD_WRITE) && !oversized;
        let permit = memory.acquire_many(if buffered { request.length } else { 0 }).await.ok();
        let mut data = BytesMut::new();
        match request.command {
            CMD_DISC => return Ok(()),
            CMD_WRITE if oversized => {
                tokio::io::copy(&mut (&mut reader).take(request.length.into()), &mut tokio::io::sink())
                    .await?;
            }
            CMD_WRITE => {
                data.reserve(request.length as usize);
                let mut space = (&mut data).limit(request.length as usize);
                while space.has_remaining_mut() {
                    if reader.read_buf(&mut space).await? == 0 {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
            _ => {}
        }
        let completion = start(export, request, data.freeze()).await;
        let completion = completion.unwrap_or_else(|failure| ready(Err(failure)).boxed());
        let reply = completion.map(move |result| Reply { request, result, _memory: permit });
        replies.send(reply.boxed()).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
    }
}

/// Applies a change, or starts a read. The reply is due when the returned future completes.
async fn start(export: &Export, request: Request, data: Bytes) -> Result<Completion, Failure> {
    let Request { flags, command, offset, length, .. } = request;
    let durable = flags & CMD_FLAG_FUA != 0;
    let invalid = || Failure::new(codes::INVALID, "invalid request");
    let allowed = match command {
        CMD_WRITE_ZEROES => CMD_FLAG_FUA | CMD_FLAG_NO_HOLE | CMD_FLAG_FAST_ZERO,
        _ => CMD_FLAG_FUA,
    };
    match command {
        _ if flags & !allowed != 0 => Err(invalid()),
        CMD_READ | CMD_WRITE if length > MAX_PAYLOAD_BYTES => Err(invalid()),
        CMD_READ => export.read(offset, length),
        CMD_WRITE => export.write(offset, data, durable).await,
        CMD_TRIM | CMD_WRITE_ZEROES => export.zero(offset, length.into(), durable).await,
        CMD_FLUSH => Ok(export.flush()),
        _ => Err(invalid()),
    }
}

/// Sends replies until all requests have completed. The task must poll this after every poll of [`receive`].
///
/// It never wakes its own task for a new request, because Tokio would then also wake another thread.
async fn send<'a>(
    mut writer: impl AsyncWrite + Unpin,
    mut pending: mpsc::Receiver<BoxFuture<'a, Reply<'a>>>,
) -> io::Result<()> {
    let started = stream::poll_fn(|_| match pending.try_recv() {
        Ok(reply) => Poll::Ready(Some(reply)),
        Err(TryRecvError::Empty) => Poll::Pending,
        Err(TryRecvError::Disconnected) => Poll::Ready(None),
    });
    let mut replies = started.buffer_unordered(MAX_IN_FLIGHT);
    loop {
        let next = match replies.next().now_or_never() {
            Some(next) => next,
            None => {
                writer.flush().await?;
                // The buffer wakes its caller after it has polled all requests, so the first poll has no waker.
                poll_fn(|context| match replies.next().now_or_never() {
                    Some(next) => Poll::Ready(next),
                    None => replies.poll_next_unpin(context),
                })
                .await
            }
        };
        let Some(Reply { request, result, _memory }) = next else {
            return writer.shutdown().await;
        };
        let (error, data) = match result {
            Ok(data) => (0, data),
            // An error reply would reach the file system; a closed connection lets the client retry elsewhere.
            Err(failure) if failure.is(stead_volumes::DETACHED) => {
                return Err(io::Error::other(failure.message));
            }
            Err(failure) => (errno(&request, &failure), Bytes::new()),
        };
        writer.write_u32(REPLY_MAGIC).await?;
        writer.write_u32(error).await?;
        writer.write_u64(request.cookie).await?;
        writer.write_all(&data).await?;
    }
}

fn errno(request: &Request, failure: &Failure) -> u32 {
    let writes = matches!(request.command, CMD_WRITE | CMD_WRITE_ZEROES);
    if failure.is(codes::DISK_FULL) || (writes && failure.is(codes::RANGE)) {
        ENOSPC
    } else if failure.is(codes::RANGE) || failure.is(codes::INVALID) {
        EINVAL
    } else if failure.is(codes::ACCESS_DENIED) {
        EPERM
    } else {
        tracing::warn!(error = failure.message, request.offset, "an NBD request failed");
        EIO
    }
}
