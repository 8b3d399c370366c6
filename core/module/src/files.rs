//! Small files in the data directory.

use std::io;
use std::path::Path;
use stead_runtime::{Mirror, durable};

/// The cache of TLS certificates. While it exists, even empty, the node requires TLS unless `tls.mode` is `off`.
pub const TLS_CACHE: &str = "tls.json";

/// The file of the root credential.
pub const ROOT_FILE: &str = "root.json";

/// Atomically and durably writes a file that only its owner can read. `mirror` copies it to the pool's disks.
pub fn write_private(mirror: &Mirror, path: &Path, bytes: &[u8]) -> io::Result<()> {
    durable::replace(mirror, path, durable::PRIVATE, bytes)
}
