//! Options for both ends of a Unix socket.

use rustix::net::sockopt::set_socket_send_buffer_size;
use tokio::net::UnixStream;

/// One read or write of a mount. Linux limits this to `net.core.wmem_max`, and then doubles it.
const SEND_BUFFER_BYTES: usize = 1 << 20;

/// Unlike a TCP buffer, this one never grows by itself. At its default size, the sender waits four times per MiB.
pub(crate) fn enlarge_send_buffer(stream: &UnixStream) {
    if let Err(error) = set_socket_send_buffer_size(stream, SEND_BUFFER_BYTES) {
        tracing::debug!(%error, "cannot enlarge the send buffer of a Unix socket");
    }
}
