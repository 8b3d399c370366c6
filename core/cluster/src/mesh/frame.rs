//! One message on a stream: its length (four bytes, big-endian), then its DAG-CBOR.

use super::whole;
use bytes::Bytes;
use iroh::endpoint::{ReadError, ReadExactError, RecvStream, SendStream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::ops::RangeInclusive;
use std::sync::LazyLock;
use stead_runtime::Buffers;

/// A longer message is refused: an append may have 16 MiB, blocks are sent 4 MiB at a time.
pub(super) const MAX: usize = 24 * 1024 * 1024;
/// The limit for non-members, which may only send join requests.
pub(super) const STRANGERS_MAX: usize = 64 * 1024;
/// Messages in this size range, typically blocks, are read into pooled buffers. Larger ones are not, because the pool
/// would retain their memory.
const BUFFERED: RangeInclusive<usize> = 256 * 1024..=6 * 1024 * 1024;

/// Messages of this size are sent after all smaller ones that are waiting.
const BULK_BYTES: u32 = 512 * 1024;

/// One for each request that repair keeps in flight.
static BUFFERS: LazyLock<Buffers> = LazyLock::new(|| Buffers::new(3));

/// Why a message did not come or go.
#[derive(Debug, thiserror::Error)]
pub(super) enum FrameError {
    /// The connection or the stream.
    #[error("{0}")]
    Stream(String),
    /// The message exceeds the size limit.
    #[error("a message of {0} bytes is too long")]
    TooLong(usize),
    /// The message cannot be decoded.
    #[error("cannot decode a message: {0}")]
    Decode(String),
}

/// Encodes a message without its length prefix.
pub(super) fn encode<T: Serialize>(message: &T) -> Result<Vec<Bytes>, FrameError> {
    let body = whole::encode(message).map_err(FrameError::Decode)?;
    match body.iter().map(Bytes::len).sum() {
        ..=MAX => Ok(body),
        bytes => Err(FrameError::TooLong(bytes)),
    }
}

pub(super) async fn write<T: Serialize>(stream: &mut SendStream, message: &T) -> Result<(), FrameError> {
    let body = encode(message)?;
    let length = body.iter().map(Bytes::len).sum::<usize>() as u32;
    if length >= BULK_BYTES {
        // If the stream is closed, the write reports it.
        let _ = stream.set_priority(-1);
    }
    let mut pieces = vec![Bytes::copy_from_slice(&length.to_be_bytes())];
    pieces.extend(body);
    let written = stream.write_all_chunks(&mut pieces).await;
    written.map_err(|error| FrameError::Stream(error.to_string()))
}

pub(super) async fn read<T: DeserializeOwned>(stream: &mut RecvStream, max: usize) -> Result<T, FrameError> {
    let failed = |error: ReadExactError| FrameError::Stream(error.to_string());
    let mut length = [0; 4];
    stream.read_exact(&mut length).await.map_err(failed)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > max {
        return Err(FrameError::TooLong(length));
    }
    let frame = if BUFFERED.contains(&length) {
        let mut buffer = BUFFERS.take();
        fill(&mut buffer, stream, length).await?;
        buffer.share()
    } else {
        let mut buffer = Vec::new();
        fill(&mut buffer, stream, length).await?;
        buffer.into()
    };
    whole::decode(&frame).map_err(FrameError::Decode)
}

/// Reads `length` bytes into `buffer`.
async fn fill(buffer: &mut Vec<u8>, stream: &mut RecvStream, length: usize) -> Result<(), FrameError> {
    // Memory that nobody has written to costs nothing, and neither does a claim.
    buffer.reserve_exact(length);
    while buffer.len() < length {
        let chunk = stream.read_chunk(length - buffer.len()).await;
        let chunk = chunk.map_err(|error: ReadError| FrameError::Stream(error.to_string()))?;
        let chunk = chunk.ok_or_else(|| FrameError::Stream("truncated message".into()))?;
        buffer.extend_from_slice(&chunk);
    }
    Ok(())
}
