//! Moves bytes between files and a client: `sendfile` for plain connections, and one small buffer for TLS.
//!
//! Data in the page cache is sent from the async thread. Anything else goes through [`DISK`], so a slow disk delays
//! only the clients that need it.

use super::response::Segment;
use crate::throttle::Transfer;
use crate::trees::DISK;
use rustix::io::{ReadWriteFlags, preadv2};
use rustix::net::{SendFlags, Shutdown};
use std::fs::File;
use std::io::{ErrorKind, IoSlice, IoSliceMut, Result};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;
use stead_net::tls::TlsStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

/// A client that accepts no data for this long is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(120);
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
/// The most that one connection sends before others get a turn.
const SENDFILE_BYTES: u64 = 2 << 20;
/// The most that a slow TLS client holds in memory.
const CHUNK_BYTES: usize = 64 << 10;
/// Linux's default readahead. A range of this size is usually cached completely or not at all.
const READAHEAD_BYTES: u64 = 128 << 10;

pub(super) enum Transport {
    Plain(OwnedReadHalf, Arc<OwnedWriteHalf>),
    Tls(Box<TlsStream>),
}

impl Transport {
    pub fn plain(stream: TcpStream) -> Self {
        let (reader, writer) = stream.into_split();
        Self::Plain(reader, Arc::new(writer))
    }

    pub fn tls(mut stream: TlsStream) -> Self {
        // Each chunk is flushed before the next. Without a limit, its plaintext can be freed at once.
        stream.get_mut().1.set_buffer_limit(None);
        Self::Tls(Box::new(stream))
    }

    /// Appends at least one byte to `input`.
    pub async fn read(&mut self, input: &mut Vec<u8>) -> Result<()> {
        input.reserve(1024);
        let count = match self {
            Self::Plain(reader, _) => reader.read_buf(input).await?,
            Self::Tls(stream) => stream.read_buf(input).await?,
        };
        nonzero(count).map(drop)
    }

    /// Sends a response. The head shares a packet with the start of the body.
    pub async fn send(
        &mut self,
        head: Vec<u8>,
        body: Vec<Segment>,
        transfer: &mut Transfer<'_>,
    ) -> Result<()> {
        let mut pending = head;
        for segment in body {
            match segment {
                Segment::Memory(mut bytes) => {
                    while !bytes.is_empty() {
                        let count = transfer.admit(bytes.len().min(CHUNK_BYTES) as u64).await;
                        let chunk = bytes.split_to(count as usize);
                        pending.extend_from_slice(&chunk);
                        self.write(&std::mem::take(&mut pending)).await?;
                        transfer.sent(chunk.len());
                    }
                }
                Segment::File(file, range) => {
                    let prefix = std::mem::take(&mut pending);
                    match self {
                        Self::Plain(reader, writer) => {
                            write_plain(reader.as_ref(), &prefix, SendFlags::MORE).await?;
                            send_plain(writer, &file, range, transfer).await?;
                        }
                        Self::Tls(stream) => send_tls(stream, &prefix, &file, range, transfer).await?,
                    }
                }
            }
        }
        self.write(&pending).await
    }

    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        match self {
            _ if bytes.is_empty() => Ok(()),
            Self::Plain(reader, _) => write_plain(reader.as_ref(), bytes, SendFlags::empty()).await,
            Self::Tls(stream) => {
                stream.write_all(bytes).await?;
                timeout(SEND_TIMEOUT, stream.flush()).await?
            }
        }
    }

    /// Discards input until the client closes, because closing with unread input would reset the connection.
    pub async fn close(&mut self) -> Result<()> {
        let linger = async {
            match self {
                Self::Plain(reader, _) => rustix::net::shutdown(reader.as_ref(), Shutdown::Write)?,
                Self::Tls(stream) => stream.shutdown().await?,
            }
            while self.read(&mut Vec::new()).await.is_ok() {}
            Ok(())
        };
        timeout(LINGER_TIMEOUT, linger).await?
    }
}

async fn write_plain(socket: &TcpStream, mut bytes: &[u8], flags: SendFlags) -> Result<()> {
    while !bytes.is_empty() {
        let send = || Ok(rustix::net::send(socket, bytes, flags | SendFlags::NOSIGNAL)?);
        let count = timeout(SEND_TIMEOUT, socket.async_io(Interest::WRITABLE, send)).await??;
        bytes = &bytes[count..];
    }
    Ok(())
}

async fn send_plain(
    writer: &Arc<OwnedWriteHalf>,
    file: &Arc<File>,
    mut range: Range<u64>,
    transfer: &mut Transfer<'_>,
) -> Result<()> {
    let (mut cached, mut probed) = (true, range.start..range.start);
    while !range.is_empty() {
        let chunk = admit(transfer, &range, SENDFILE_BYTES).await;
        // After one miss, stop probing: probes would disturb the kernel's sequential readahead.
        if cached && chunk.end > probed.end {
            probed = probed.end..range.end.min(probed.end + SENDFILE_BYTES);
            cached = is_cached(file, &probed);
        }
        let result = if cached {
            sendfile(writer, file, chunk)
        } else {
            let (writer, file) = (writer.clone(), file.clone());
            DISK.run(move || sendfile(&writer, &file, chunk)).await
        };
        match result {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                timeout(SEND_TIMEOUT, writer.writable()).await??
            }
            result => {
                let count = nonzero(result?)?;
                range.start += count as u64;
                transfer.sent(count);
                if count as u64 == SENDFILE_BYTES {
                    tokio::task::yield_now().await;
                }
            }
        }
    }
    Ok(())
}

/// The start of a range: at most `limit` bytes, and no more than the rate limit allows.
async fn admit(transfer: &mut Transfer<'_>, range: &Range<u64>, limit: u64) -> Range<u64> {
    range.start..range.start + transfer.admit(limit.min(range.end - range.start)).await
}

fn sendfile(writer: &OwnedWriteHalf, file: &File, mut range: Range<u64>) -> Result<usize> {
    let (socket, count) = (writer.as_ref(), (range.end - range.start) as usize);
    socket
        .try_io(Interest::WRITABLE, || Ok(rustix::fs::sendfile(socket, file, Some(&mut range.start), count)?))
}

/// Estimates from its ends whether a range is in the page cache. `sendfile` has no flag to avoid disk reads.
fn is_cached(file: &File, range: &Range<u64>) -> bool {
    let probe = |offset| read_cached(file, &mut [0], offset).is_some();
    (range.end - range.start <= READAHEAD_BYTES || probe(range.start)) && probe(range.end - 1)
}

fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> Option<usize> {
    let count = preadv2(file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT);
    count.ok().filter(|count| *count > 0)
}

async fn send_tls(
    stream: &mut TlsStream,
    mut prefix: &[u8],
    file: &Arc<File>,
    mut range: Range<u64>,
    transfer: &mut Transfer<'_>,
) -> Result<()> {
    while !range.is_empty() {
        let chunk = read_chunk(file, &admit(transfer, &range, CHUNK_BYTES as u64).await).await?;
        let written = stream.write_vectored(&[IoSlice::new(prefix), IoSlice::new(&chunk)]).await?;
        drop(chunk);
        let count = nonzero(written.saturating_sub(prefix.len()))?;
        timeout(SEND_TIMEOUT, stream.flush()).await??;
        prefix = &[];
        range.start += count as u64;
        transfer.sent(count);
    }
    Ok(())
}

async fn read_chunk(file: &Arc<File>, range: &Range<u64>) -> Result<Vec<u8>> {
    let offset = range.start;
    let mut chunk = vec![0; (range.end - offset) as usize];
    if let Some(count) = read_cached(file, &mut chunk, offset) {
        chunk.truncate(count);
        return Ok(chunk);
    }
    let file = file.clone();
    DISK.run(move || file.read_exact_at(&mut chunk, offset).map(|()| chunk)).await
}

/// Zero bytes mean that the connection was closed or the file was truncated.
fn nonzero(count: usize) -> Result<usize> {
    match count {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(count),
    }
}
