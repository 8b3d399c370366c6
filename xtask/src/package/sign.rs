//! Detached OpenPGP signatures, which `stead cluster upgrade` requires.

use crate::Outcome;
use crate::process::output;
use std::path::Path;
use std::process::Command;

/// Writes `FILE.sig` with a key of the user's GnuPG keyring. Without a key, removes an earlier build's
/// signature.
pub fn sign(file: &Path, key: Option<&str>) -> Outcome {
    let signature = file.with_added_extension("sig");
    let _ = std::fs::remove_file(&signature);
    if let Some(key) = key {
        let mut gpg = Command::new("gpg");
        gpg.args(["--batch", "--local-user", key, "--detach-sign", "--output"]);
        output(gpg.arg(signature).arg(file))?;
    }
    Ok(())
}
