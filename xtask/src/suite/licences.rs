//! Checks dependencies against `deny.toml`, installing cargo-deny if necessary.

use super::prerequisites::Unavailable;
use super::steps::logged;
use super::{Session, tools};
use crate::Outcome;
use std::path::PathBuf;
use std::process::Command;

const VERSION: &str = "0.19.0";

/// Checks licences, bans and sources.
pub fn check(session: &Session) -> Outcome {
    let arguments = ["--locked", "--workspace", "check", "licenses", "bans", "sources"];
    logged(session, Command::new(install()?).args(arguments))
}

/// Checks the dependencies against RustSec's database. Without access to that, the step is not run, even in CI.
pub fn advisories(session: &Session) -> Outcome {
    let program = install()?;
    if logged(session, Command::new(&program).args(["fetch", "db"])).is_err() {
        return Err(Unavailable("cannot download the RustSec advisory database".into()).into());
    }
    let arguments = ["--locked", "--workspace", "check", "--disable-fetch", "advisories"];
    logged(session, Command::new(program).args(arguments))
}

fn install() -> Outcome<PathBuf> {
    tools::conda("cargo-deny", &format!("cargo-deny={VERSION}"))
}
