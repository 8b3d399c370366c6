//! Files that a command is given; `-` is standard input.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads up to `most + 1` bytes of a file, so that the caller can detect and reject an oversized one.
pub(super) fn bytes(path: &Path, most: usize) -> io::Result<Vec<u8>> {
    let limit = most as u64 + 1;
    let mut bytes = Vec::new();
    match path.as_os_str() == "-" {
        true => io::stdin().lock().take(limit).read_to_end(&mut bytes)?,
        false => File::open(path)?.take(limit).read_to_end(&mut bytes)?,
    };
    Ok(bytes)
}
