//! Handles a missing tool or privilege: its tests are reported as not run, except in CI, where they fail.

use crate::{Failure, Outcome, process};
use std::fmt;
use std::process::Command;

/// Starts a line in a step's log that gives the reason for leaving out some or all of its tests.
pub const NOT_RUN: &str = "not run, ";
const NEEDS_ROOT: &str = "needs root: `sudo -E env \"PATH=$PATH\" cargo xtask test`";

/// The reason why a step cannot run here, with the command that enables it. It has one line.
#[derive(Debug)]
pub struct Unavailable(pub String);

impl fmt::Display for Unavailable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for Unavailable {}

fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|value| !["", "0", "false"].contains(&value.as_str()))
}

/// The error for a missing prerequisite.
pub fn missing(reason: impl Into<String>) -> Failure {
    match is_ci() {
        true => reason.into().into(),
        false => Box::new(Unavailable(reason.into())),
    }
}

/// Returns whether a prerequisite is met, and reports it if not. The step then continues without it.
pub fn optional<T>(outcome: Outcome<T>) -> Outcome<bool> {
    match outcome {
        Ok(_) => Ok(true),
        Err(error) if error.is::<Unavailable>() => {
            println!("{NOT_RUN}{error}");
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

fn root() -> Outcome {
    match rustix::process::geteuid().is_root() {
        true => Ok(()),
        false => Err(missing(NEEDS_ROOT)),
    }
}

/// Requires the right to mount file systems. In a container, root may lack it, along with the right to namespaces.
pub fn mounts() -> Outcome {
    root()?;
    namespaces()
}

/// Requires the right to mount the simulated disk.
pub fn fuse() -> Outcome {
    mounts()?;
    match std::path::Path::new("/dev/fuse").exists() {
        true => Ok(()),
        false => Err(missing("needs /dev/fuse: `modprobe fuse`")),
    }
}

/// Requires private network and mount namespaces. An ordinary user gets them inside a user namespace.
pub fn namespaces() -> Outcome {
    let mut probe = Command::new("unshare");
    probe.args(root().is_err().then_some("--map-root-user"));
    if let Err(error) = process::output(probe.args(["--net", "--mount", "true"])) {
        println!("{error}");
        root()?;
        return Err(missing("needs the right to create namespaces, as in `docker run --privileged`"));
    }
    Ok(())
}

/// Requires a Cargo command that a minimal installation of Rust lacks.
pub fn rust_component(command: &str, component: &str) -> Outcome {
    match process::output(process::cargo().args([command, "--version"])) {
        Ok(_) => Ok(()),
        Err(_) => Err(missing(format!("needs `rustup component add {component}`"))),
    }
}
