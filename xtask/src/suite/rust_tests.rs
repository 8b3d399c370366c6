//! Builds and runs the Rust tests of the selected crates.

use super::steps::logged;
use super::{Session, prerequisites, tools};
use crate::tidy::{self, Package};
use crate::{Outcome, paths, process};
use serde_json::Value;
use std::process::Command;

/// Builds the programs, and the test executables of the session's crates.
pub fn build(session: &Session) -> Outcome {
    if !session.packages.is_empty() {
        logged(session, &mut build_tests(session))?;
    }
    logged(session, process::cargo().args(["build", "--locked", "--workspace", "--bins"]))
}

fn build_tests(session: &Session) -> Command {
    let mut command = process::cargo();
    command.current_dir(paths::root());
    // The program enables all features of the dependencies. Without it, Cargo would compile them again with fewer.
    command.args(["build", "--locked", "--tests", "--package=stead"]);
    for package in session.packages {
        // A patched crate shares its name with another version.
        command.arg(format!("--package={}", package.id));
    }
    command
}

/// Runs the tests of the session's crates, except those of [`run_cli`].
pub fn run(session: &Session) -> Outcome {
    run_executables(session, session.packages, |package, kind| package.name != "stead" || kind != "test")
}

/// Runs the program's integration tests. As a separate step, they depend only on the modules that they use.
pub fn run_cli(session: &Session) -> Outcome {
    let workspace = tidy::packages(&paths::root())?;
    let program = Vec::from_iter(workspace.iter().filter(|package| package.name == "stead"));
    run_executables(session, &program, |_, kind| kind == "test")
}

/// Starts each executable itself, because `cargo test` would always include those of the program.
fn run_executables(
    session: &Session,
    packages: &[&Package],
    is_selected: fn(&Package, &Value) -> bool,
) -> Outcome {
    let messages = process::output(build_tests(session).arg("--message-format=json-render-diagnostics"))?;
    let mut has_run = false;
    let mut failed = Vec::new();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        let Some(executable) = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)
        else {
            continue;
        };
        let package = packages.iter().find(|package| message["package_id"] == package.id);
        let Some(package) = package.filter(|package| is_selected(package, &message["target"]["kind"][0]))
        else {
            continue;
        };
        has_run = true;
        println!("{}: {executable}", package.dir);
        let directory = paths::root().join(&package.dir);
        let mut command = if package.name == "xtask" && prerequisites::fuse().is_ok() {
            crate::powercut::isolated(executable.as_ref())
        } else {
            Command::new(executable)
        };
        command.current_dir(&directory).env("CARGO_MANIFEST_DIR", &directory);
        command.arg("--quiet");
        if session.full {
            command.env("STEAD_TEST_FULL", "1").arg("--include-ignored");
        }
        if package.name == "xtask" {
            for (module, prerequisite) in
                [("powercut::tests", prerequisites::fuse()), ("suite::tree", tools::programs(&["git"]))]
            {
                if !prerequisites::optional(prerequisite)? {
                    command.args(["--skip", module]);
                }
            }
        }
        if !process::run_logged(&mut command, &session.log)?.success() {
            failed.push(package.name.as_str());
        }
    }
    if !has_run {
        println!("{}the selected crates have no Rust tests", prerequisites::NOT_RUN);
    }
    match failed.is_empty() {
        true => Ok(()),
        false => Err(format!("tests failed in {}", failed.join(", ")).into()),
    }
}
