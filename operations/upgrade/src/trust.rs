//! The keys that may sign packages for this node.

use crate::errors::untrusted;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use stead_module::api::ApiError;
use stead_release::signature;

pub const MAX_SIGNATURE_BYTES: usize = 2 << 10;
const SYSTEM_DIRECTORY: &str = "/etc/stead/upgrade-keys";

/// Returns the trusted keys as one keyring. It fails if there are none, or if a file is not a key.
pub fn keyring(data: &Path) -> Result<Vec<u8>, String> {
    let (own, mut keyring) = (data.join("upgrade-keys"), Vec::new());
    for directory in [Path::new(SYSTEM_DIRECTORY), &own] {
        for file in key_files(directory)? {
            let bytes = std::fs::read(&file).map_err(|error| error.to_string());
            let keys = bytes.and_then(signature::keyring);
            keyring.extend(keys.map_err(|error| format!("cannot read {}: {error}", file.display()))?);
        }
    }
    match keyring.is_empty() {
        true => Err(format!(
            "no signing key is trusted: {SYSTEM_DIRECTORY} and {} have no .asc or .gpg file",
            own.display()
        )),
        false => Ok(keyring),
    }
}

fn key_files(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let is_key = |file: &PathBuf| file.extension().is_some_and(|suffix| suffix == "asc" || suffix == "gpg");
    match std::fs::read_dir(directory) {
        Ok(entries) => Ok(entries.flatten().map(|entry| entry.path()).filter(is_key).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(format!("cannot read {}: {error}", directory.display())),
    }
}

/// Decodes a signature from a request or an event.
pub fn decode(signature: &str) -> Result<Vec<u8>, ApiError> {
    match hex::decode(signature) {
        Ok(bytes) if bytes.is_empty() => Err(untrusted("the package is not signed")),
        Ok(bytes) if bytes.len() <= MAX_SIGNATURE_BYTES => Ok(bytes),
        _ => Err(untrusted("the signature must be hexadecimal and at most 2 KiB")),
    }
}

/// Verifies a file with this node's keys. Blocks.
pub fn verify(data: &Path, what: &str, file: &Path, signature: &[u8]) -> Result<(), ApiError> {
    let (keyring, scratch) = (keyring(data).map_err(untrusted)?, file.parent().unwrap_or(data));
    signature::verify(&keyring, file, signature, scratch).map_err(|error| match error {
        signature::Error::Program(_) => {
            untrusted(error.to_string()).next("install the package gpgv on every node")
        }
        _ => untrusted(format!("cannot verify {what}: {error}")),
    })
}
