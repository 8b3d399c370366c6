//! `cargo xtask bench install`: measures a directory that `cargo xtask release` has written.

use super::page::{Row, Section};
use crate::args::Args;
use crate::suite::{clients, tools};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::{Command, Stdio};

const MAX_SECONDS: f64 = 60.0;
const MAX_MEGABYTES: f64 = 60.0;

/// `cargo xtask bench install SITE`
pub fn run(mut args: Args) -> Outcome {
    let site = std::path::absolute(args.positional().ok_or("give the directory of a release")?)?;
    args.done()?;
    tools::programs(&["curl", "ip", "runc", "systemd-analyze"])?;
    let mut command = Command::new(clients::python()?);
    command.arg("-B").arg(paths::root().join("xtask/src/bench/install.py")).arg(&site);
    let seconds: f64 = process::output(command.stderr(Stdio::inherit()))?.trim().parse()?;
    let about = "`cargo xtask bench install SITE`: a container with systemd downloads `install.sh` from a server on the same \
        machine, runs it, creates a bucket and stores a file. The time is the longest of three rounds, and excludes a real download.";
    let mut section = Section::new("Installation", about);
    section.row(&Row {
        what: "from `install.sh` to a stored file".into(),
        bar: format!("≤ {MAX_SECONDS} s"),
        figure: format!("{seconds:.1} s"),
        met: Some(seconds <= MAX_SECONDS),
    });
    let channel: Value = serde_json::from_slice(&std::fs::read(site.join("stable.json"))?)?;
    for package in channel["packages"].as_array().ok_or("the channel file lists no packages")? {
        let text = |name: &str| package[name].as_str().unwrap_or_default();
        let megabytes = package["bytes"].as_f64().ok_or("a package has no size")? / 1e6;
        section.row(&Row {
            what: format!("{} package for {}", text("format"), text("architecture")),
            bar: format!("≤ {MAX_MEGABYTES} MB"),
            figure: format!("{megabytes:.1} MB"),
            met: Some(megabytes <= MAX_MEGABYTES),
        });
    }
    section.write()
}
