//! Builds and runs the Rust tests of the selected crates.

use super::steps::logged;
use super::{Session, prerequisites, tools};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::Command;

/// Builds the programs, and the test executables of the session's crates.
pub fn build(session: &Session) -> Outcome {
    if !session.packages.is_empty() {
        logged(session, &mut build_tests(session))?;
    }
    logged(
        session,
        process::cargo().args(["build", "--locked", "--workspace", "--bins"]),
    )
}

fn build_tests(session: &Session) -> Command {
    let mut command = process::cargo();
    command.current_dir(paths::root());
    // The program enables all features of the dependencies. Without it, Cargo would compile them again with fewer.
    command.args(["build", "--locked", "--tests", "--package=stead"]);
    for package in session.packages {
        command.arg(format!("--package={}", package.name));
    }
    command
}

/// Runs each test executable itself, because `cargo test` would also run those of the program.
pub fn run(session: &Session) -> Outcome {
    let messages = process::output(build_tests(session).arg("--message-format=json-render-diagnostics"))?;
    let mut failed = Vec::new();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        let Some(executable) = message["executable"]
            .as_str()
            .filter(|_| message["profile"]["test"] == true)
        else {
            continue;
        };
        let manifest = message["manifest_path"]
            .as_str()
            .ok_or("Cargo named no manifest")?;
        let mut packages = session.packages.iter();
        let Some(package) =
            packages.find(|package| paths::root().join(&package.dir).join("Cargo.toml") == *manifest)
        else {
            continue;
        };
        println!("{}: {executable}", package.dir);
        let directory = paths::root().join(&package.dir);
        let mut command = Command::new(executable);
        command
            .current_dir(&directory)
            .env("CARGO_MANIFEST_DIR", &directory);
        command.arg("--quiet");
        if session.full {
            command.env("STEAD_TEST_FULL", "1").arg("--include-ignored");
        }
        if package.name == "xtask" {
            for (module, prerequisite) in [
                ("powercut::tests", prerequisites::fuse()),
                ("suite::tree", tools::programs(&["git"])),
            ] {
                if !prerequisites::optional(prerequisite)? {
                    command.args(["--skip", module]);
                }
            }
        }
        if !process::run_logged(&mut command, &session.log)?.success() {
            failed.push(package.name.as_str());
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(format!("tests failed in {}", failed.join(", ")).into()),
    }
}
