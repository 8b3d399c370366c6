//! Installs the Debian packages that modules need.

use super::{execute, is_booted};
use crate::output;
use std::process::{Command, Stdio};
use stead_engine::programs;
use stead_setup::Requirements;

/// Packages that start their own servers, which would take the node's ports.
const SERVERS: [(&str, &[&str]); 1] = [("samba", &["smbd.service", "nmbd.service"])];

pub(super) fn missing(required: &Requirements) -> Vec<&'static str> {
    required.missing_packages(programs::find)
}

/// The node also starts without the packages, so a failure is only a warning.
pub(super) fn install(required: &Requirements) {
    let wanted = missing(required);
    if !wanted.is_empty() && programs::find("apt-get").is_some() {
        output::notice(format!("Installing {}", wanted.join(" ")));
        let install = [&["install", "--yes", "--no-install-recommends", "--no-remove"], &wanted[..]].concat();
        // A new system has no package lists.
        if !apt(&install) && apt(&["update"]) {
            apt(&install);
        }
    }

    // A server that was installed before belongs to the operator.
    let still_missing = missing(required);
    for (package, units) in SERVERS {
        if wanted.contains(&package) && !still_missing.contains(&package) {
            disable(units);
        }
    }

    if !still_missing.is_empty() {
        output::notice(format!(
            "warning: some services cannot run on this node until these Debian packages, or their equivalents, are installed: {}",
            still_missing.join(" ")
        ));
    }
}

fn disable(units: &[&str]) {
    let command: &[&str] = if is_booted() { &["disable", "--now"] } else { &["disable"] };
    if let Err(failure) = execute("systemctl", &[command, units].concat()) {
        output::notice(format!("warning: {}", failure.message));
    }
}

fn apt(arguments: &[&str]) -> bool {
    let mut command = Command::new("apt-get");
    command
        .args(["--quiet", "-o", "DPkg::Lock::Timeout=120"])
        .args(arguments)
        .env("DEBIAN_FRONTEND", "noninteractive");
    // Standard output is reserved for the result.
    command.stdin(Stdio::null()).stdout(std::io::stderr()).status().is_ok_and(|status| status.success())
}
