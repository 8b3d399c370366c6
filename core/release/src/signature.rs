//! OpenPGP verification with the system's `gpgv`.

use base64::prelude::{BASE64_STANDARD, Engine};
use std::path::Path;
use std::process::Command;
use std::{fmt, fs, io};

/// The reason that a file was not verified.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// A temporary file cannot be written.
    Io(io::Error),
    /// `gpgv` cannot be run.
    Program(io::Error),
    /// The key is newer than this machine's clock.
    KeyFromFuture,
    /// No trusted key has signed the file.
    Rejected(String),
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => error.fmt(formatter),
            Self::Program(error) => write!(formatter, "cannot run gpgv: {error}"),
            Self::KeyFromFuture => {
                formatter.write_str("the signing key was created after this node's current date")
            }
            Self::Rejected(reason) => formatter.write_str(reason),
        }
    }
}

impl std::error::Error for Error {}

/// Verifies a detached signature of `file` against a binary [`keyring`]. Temporary files go into `scratch`.
///
/// One good signature is enough. Expired and revoked keys do not count.
pub fn verify(keyring: &[u8], file: &Path, signature: &[u8], scratch: &Path) -> Result<(), Error> {
    let home = tempfile::tempdir_in(scratch).map_err(Error::Io)?;
    fs::write(home.path().join("trustedkeys.gpg"), keyring).map_err(Error::Io)?;
    fs::write(home.path().join("signature"), signature).map_err(Error::Io)?;
    let output = Command::new("gpgv")
        .env("LC_ALL", "C")
        .args(["--status-fd=1", "--weak-digest=SHA1", "--keyring=trustedkeys.gpg", "--homedir"])
        .args([home.path(), &home.path().join("signature"), file])
        .output()
        .map_err(Error::Program)?;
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
            return Err(Error::Rejected(format!("{reason} {key}")));
        }
    }
    let details = String::from_utf8_lossy(&output.stderr);
    Err(match details.contains("in the future") {
        true => Error::KeyFromFuture,
        false => Error::Rejected(format!("no valid signature: {}", details.trim())),
    })
}

/// Returns armored or binary public keys in binary form, which is all that gpgv reads.
pub fn keyring(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    let Ok(text) = str::from_utf8(&bytes) else {
        return Ok(bytes);
    };
    let mut binary = Vec::new();
    for block in text.split("-----BEGIN PGP PUBLIC KEY BLOCK-----").skip(1) {
        let lines = block.lines().map(str::trim).take_while(|line| !line.starts_with(['=', '-']));
        let encoded: String = lines.filter(|line| !line.contains(':')).collect();
        BASE64_STANDARD.decode_vec(encoded, &mut binary).map_err(|error| error.to_string())?;
    }
    if binary.is_empty() {
        return Err("it contains no OpenPGP public key".into());
    }
    Ok(binary)
}
