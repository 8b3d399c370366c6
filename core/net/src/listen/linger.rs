//! Lingering close (RFC 9112, section 9.6).
//!
//! Closing a socket with unread input resets the connection. A client that sends its whole body before it reads would
//! then see a broken pipe instead of the response.

use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

const MAX_BYTES: u64 = 64 << 20;
const TOTAL_TIMEOUT: Duration = Duration::from_secs(30);
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 16 << 10;

/// Discards input until the client closes the connection or a limit is reached.
pub(crate) async fn linger(stream: impl AsyncRead + Unpin) {
    let mut stream = stream.take(MAX_BYTES);
    let mut buffer = vec![0; BUFFER_BYTES];
    let discard = async { while let Ok(Ok(1..)) = timeout(IDLE_TIMEOUT, stream.read(&mut buffer)).await {} };
    // The connection is closed either way.
    let _ = timeout(TOTAL_TIMEOUT, discard).await;
}
