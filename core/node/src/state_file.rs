//! Reads the small state files that a node can start without.

use serde::de::DeserializeOwned;
use std::io;
use std::path::Path;

/// Returns `None` if the file is missing or unreadable, and logs the latter.
pub(crate) fn read_text(path: &Path) -> Option<String> {
    match std::fs::read_to_string(path) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(file = %path.display(), %error, "cannot read a state file; ignoring it");
            None
        }
    }
}

/// Like [`read_text`], and also logs and ignores invalid JSON.
pub(crate) fn read_json<T: DeserializeOwned>(path: &Path) -> Option<T> {
    let text = read_text(path)?;
    match serde_json::from_str(&text) {
        Ok(value) => Some(value),
        Err(error) => {
            tracing::warn!(file = %path.display(), %error, "cannot parse a state file; ignoring it");
            None
        }
    }
}
