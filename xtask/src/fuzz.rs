//! `cargo xtask fuzz`: builds the targets in `fuzz/` with coverage counters, and runs them with libFuzzer.

use crate::args::Args;
use crate::{Outcome, paths, process};
use std::fs;
use std::process::Command;

/// An input that takes longer counts as a finding.
const TIMEOUT_SECONDS: u64 = 20;

/// `cargo xtask fuzz [TARGET]... [--seconds N]`
pub fn run(mut args: Args) -> Outcome {
    // To libFuzzer, zero means no limit.
    let seconds = args.number("--seconds", 60)?;
    let wanted: Vec<_> = std::iter::from_fn(|| args.positional()).collect();
    args.done()?;
    let mut targets = Vec::new();
    for entry in fs::read_dir(paths::root().join("fuzz/corpus"))? {
        targets.push(entry?.file_name().to_string_lossy().into_owned());
    }
    targets.sort();
    if let Some(name) = wanted.iter().find(|name| !targets.contains(name)) {
        return Err(format!("unknown target {name:?}; choose from {}", targets.join(", ")).into());
    }
    targets.retain(|name| wanted.is_empty() || wanted.contains(name));
    build()?;
    let mut failed = Vec::new();
    for target in targets {
        if !fuzz(&target, seconds)? {
            failed.push(target);
        }
    }
    match failed.is_empty() {
        true => Ok(()),
        false => {
            Err(format!("findings in {}; fix them, and add the inputs to fuzz/corpus", failed.join(", "))
                .into())
        }
    }
}

fn build() -> Outcome {
    let status = process::cargo()
        .args("build --locked --workspace --example libfuzzer --features stead-fuzz/link".split(' '))
        .env("RUSTC_WORKSPACE_WRAPPER", paths::root().join("fuzz/instrument.sh"))
        .current_dir(paths::root())
        .status()?;
    Ok(status.success().then_some(()).ok_or("the fuzz targets do not build")?)
}

/// Returns whether the target passed. New inputs stay in the target directory, where the next run finds them.
fn fuzz(target: &str, seconds: u64) -> Outcome<bool> {
    let dir = paths::target().join("fuzz").join(target);
    let (corpus, log) = (dir.join("corpus"), dir.join("log"));
    fs::create_dir_all(&corpus)?;
    fs::write(&log, "")?;
    let mut command = Command::new(paths::target().join("debug/examples/libfuzzer"));
    command
        .env("STEAD_FUZZ_TARGET", target)
        .arg(format!("-max_total_time={seconds}"))
        .arg(format!("-timeout={TIMEOUT_SECONDS}"))
        .arg(format!("-artifact_prefix={}/", dir.display()))
        .args([corpus, paths::root().join("fuzz/corpus").join(target)]);
    let passed = process::run_logged(&mut command, &log)?.success();
    match passed {
        true => println!("{target}: {}", process::tail(&log, 1)),
        false => println!("{target}: FAILED, see {}\n{}", log.display(), process::tail(&log, 40)),
    }
    Ok(passed)
}
