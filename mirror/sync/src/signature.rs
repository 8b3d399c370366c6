//! OpenPGP verification, with the error codes of a sync.

use crate::error::{Error, LOCAL, OUTDATED, Result, SIGNATURE};
use std::fs;
use std::path::Path;
use stead_release::signature::{self, keyring};

/// Verifies a detached signature of `file`. `keys` is armored text, or the absolute path of a keyring.
///
/// One good signature is enough, because archives also sign with their previous and next keys. Expired and revoked
/// keys do not count. Temporary files go into `scratch`.
pub fn verify_signature(keys: &str, file: &Path, signature: &[u8], scratch: &Path) -> Result {
    let invalid = |reason: String| Error::new(&SIGNATURE, format!("cannot read the signing key: {reason}"));
    let bytes = if keys.starts_with('/') {
        fs::read(keys).map_err(|error| invalid(format!("{keys}: {error}")))?
    } else {
        keys.into()
    };
    let keyring = keyring(bytes).map_err(invalid)?;
    signature::verify(&keyring, file, signature, scratch).map_err(|error| match error {
        signature::Error::Io(error) => error.into(),
        signature::Error::Program(_) => Error::new(&LOCAL, error.to_string()),
        signature::Error::KeyFromFuture => Error::new(&OUTDATED, error.to_string()),
        _ => Error::new(&SIGNATURE, error.to_string()),
    })
}
