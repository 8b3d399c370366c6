//! The web console in a real browser: Debian's Chromium, driven over its own protocol by `playwright-core`.
//!
//! Pictures of every page are left in `target/console-shots`.

use super::{Session, clients, tools};
use crate::server::{Build, binary};
use crate::{Outcome, paths, process};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The scripts of `tests/web`, with what they need.
pub fn scripts() -> Outcome<PathBuf> {
    tools::programs(&["chromium", "node", "npm"])?;
    tools::npm_below("web-js", &paths::root().join("tests/web"))
}

/// Sign-in to sign-out, beside the AWS command line as another client.
pub fn console(session: &Session) -> Outcome {
    tools::programs(&["aws", "rsync"])?;
    let scripts = scripts()?;
    std::fs::create_dir_all(paths::target().join("console-shots"))?;
    let script = scripts.join("console.mjs");
    clients::against(session, Path::new("node"), &[&script.to_string_lossy()])
}

/// The planner's pictures and its page to print, of every lab that `lab/plan` is tested with. Needs no node.
pub fn pictures(session: &Session) -> Outcome {
    let script = scripts()?.join("pictures.mjs");
    let (work, shots) = (paths::scratch("pictures")?, paths::target().join("plan-shots"));
    std::fs::create_dir_all(&shots)?;
    let mut command = Command::new("node");
    command
        .arg(script)
        .env("STEAD_BIN", binary(Build::Test)?)
        .env("LABS", paths::root().join("lab/plan/tests/labs"))
        .env("WORK", &work)
        .env("SHOTS", &shots);
    let status = process::run_logged(&mut command, &session.log)?;
    if !status.success() {
        return Err(format!("ended with {status}; the pictures are in {}", shots.display()).into());
    }
    std::fs::remove_dir_all(&work)?;
    Ok(())
}
