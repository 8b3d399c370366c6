//! Small files in the data directory.

use std::io;
use std::path::Path;
use stead_runtime::durable;

/// The cache of TLS certificates. While it exists, even empty, the node requires TLS unless `tls.mode` is `off`.
pub const TLS_CACHE: &str = "tls.json";

/// The file of the root credential.
pub const ROOT_FILE: &str = "root.json";

/// Atomically and durably writes a file that only its owner can read.
pub fn write_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    durable::replace(path, durable::PRIVATE, bytes)
}
