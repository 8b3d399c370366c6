//! File names, and their form in keys.

use crate::{ErrorKind, Result};

/// The longest name, in bytes.
pub const MAX_NAME_BYTES: usize = 255;

/// The key segment of a file name.
pub fn encode_name(name: &[u8]) -> Result<String> {
    String::from_utf8(name.to_vec()).map_err(|_| ErrorKind::Invalid.with("invalid file name"))
}

/// The inverse of [`encode_name`].
pub fn decode_name(segment: &str) -> Vec<u8> {
    segment.into()
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    match name {
        _ if name.len() > MAX_NAME_BYTES => Err(ErrorKind::NameTooLong.into()),
        "" | "." | ".." => Err(ErrorKind::Invalid.with("invalid file name")),
        _ if name.contains(['/', '\0']) => Err(ErrorKind::Invalid.with("invalid file name")),
        _ => Ok(()),
    }
}
