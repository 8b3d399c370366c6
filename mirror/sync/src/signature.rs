//! OpenPGP verification with the system's `gpgv`.

use crate::error::{Error, LOCAL, Result, SIGNATURE, bail};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Verifies a detached signature of `file`. `keys` is armored text, or the absolute path of a keyring.
///
/// One good signature is enough, because archives also sign with their previous and next keys. Expired and revoked
/// keys do not count. Temporary files go into `scratch`.
pub fn verify_signature(keys: &str, file: &Path, signature: &[u8], scratch: &Path) -> Result {
    let home = tempfile::tempdir_in(scratch)?;
    fs::write(home.path().join("trustedkeys.gpg"), keyring(keys)?)?;
    fs::write(home.path().join("signature"), signature)?;
    let output = Command::new("gpgv")
        .env("LC_ALL", "C")
        .args([
            "--status-fd=1",
            "--weak-digest=SHA1",
            "--keyring=trustedkeys.gpg",
            "--homedir",
        ])
        .args([home.path(), &home.path().join("signature"), file])
        .output()
        .map_err(|error| Error::new(&LOCAL, format!("cannot run gpgv: {error}")))?;
    let status = String::from_utf8_lossy(&output.stdout);
    let find = |keyword: &str| {
        let prefix = format!("[GNUPG:] {keyword} ");
        status.lines().find_map(|line| line.strip_prefix(&prefix))
    };
    if find("GOODSIG").is_some() && find("VALIDSIG").is_some() && find("BADSIG").is_none() {
        return Ok(());
    }
    for (keyword, reason) in [
        ("BADSIG", "bad signature from key"),
        ("REVKEYSIG", "signature from revoked key"),
        ("EXPKEYSIG", "signature from expired key"),
        ("NO_PUBKEY", "signature from unknown key"),
    ] {
        if let Some(key) = find(keyword) {
            bail!(SIGNATURE, "{reason} {key}");
        }
    }
    let details = String::from_utf8_lossy(&output.stderr);
    if details.contains("in the future") {
        bail!(
            OUTDATED,
            "the signing key was created after this node's current date"
        );
    }
    bail!(SIGNATURE, "no valid signature: {}", details.trim())
}

/// Returns the keys in binary form, which is all that gpgv reads.
fn keyring(keys: &str) -> Result<Vec<u8>> {
    let invalid = |reason: String| Error::new(&SIGNATURE, format!("cannot read the signing key: {reason}"));
    let bytes = if keys.starts_with('/') {
        fs::read(keys).map_err(|error| invalid(format!("{keys}: {error}")))?
    } else {
        keys.into()
    };
    let Ok(text) = str::from_utf8(&bytes) else {
        return Ok(bytes);
    };
    let mut binary = Vec::new();
    for block in text.split("-----BEGIN PGP PUBLIC KEY BLOCK-----").skip(1) {
        let lines = block
            .lines()
            .map(str::trim)
            .take_while(|line| !line.starts_with(['=', '-']));
        let encoded: String = lines.filter(|line| !line.contains(':')).collect();
        BASE64_STANDARD
            .decode_vec(encoded, &mut binary)
            .map_err(|error| invalid(error.to_string()))?;
    }
    if binary.is_empty() {
        return Err(invalid("it contains no OpenPGP public key".into()));
    }
    Ok(binary)
}
