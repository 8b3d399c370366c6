//! Checks dependencies against `deny.toml`, installing cargo-deny if necessary.

use super::steps::logged;
use super::{Session, tools};
use crate::{Outcome, paths, process};
use std::path::PathBuf;
use std::process::Command;

const VERSION: &str = "0.19.0";

/// Checks licences, bans and sources. Advisories are left out because they need an online database.
pub fn check(session: &Session) -> Outcome {
    let arguments = ["--locked", "--workspace", "check", "licenses", "bans", "sources"];
    logged(session, Command::new(install(session)?).args(arguments))
}

/// Uses cargo-deny from `PATH`, else from conda-forge, else builds it.
fn install(session: &Session) -> Outcome<PathBuf> {
    match tools::conda("cargo-deny", &format!("cargo-deny={VERSION}")) {
        Ok(program) => return Ok(program),
        Err(error) => println!("{error}; building cargo-deny from source"),
    }
    let _lock = tools::lock("cargo-deny")?;
    let prefix = paths::target().join(format!("cargo-deny-{VERSION}"));
    let program = prefix.join("bin/cargo-deny");
    if !program.is_file() {
        let mut command = process::cargo();
        // Sharing the target directory would block the workspace build.
        command.env_remove("CARGO_TARGET_DIR");
        command.args([
            "install",
            "cargo-deny",
            "--locked",
            "--debug",
            "--version",
            VERSION,
            "--root",
        ]);
        logged(session, command.arg(&prefix))?;
    }
    Ok(program)
}
