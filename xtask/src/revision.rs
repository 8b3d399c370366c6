//! Builds the `stead` binary of another commit. The result is cached below the target directory.

use crate::server::Build;
use crate::{Outcome, paths, process};
use std::path::PathBuf;
use std::process::Command;

/// The first released commit, which benchmarks compare with.
pub const FIRST_RELEASE: &str = "3c48d1b";

/// The latest release whose clusters must upgrade with all nodes stopped.
pub const OLDER_RELEASE: &str = "2bb81c58";

/// The latest released commit, and the only one from which a rolling upgrade works.
pub const LATEST_RELEASE: &str = "1d823f41";

/// Returns the binary of `revision`, building it if necessary.
pub fn binary(revision: &str, build: Build) -> Outcome<PathBuf> {
    let git = |words: &[&str]| process::output(Command::new("git").args(words).current_dir(paths::root()));
    let commit = git(&["rev-parse", "--verify", &format!("{revision}^{{commit}}")])?;
    let commit = &commit[..12];
    let dir = paths::target().join("revisions").join(commit);
    let cached = dir.join(format!("stead-{}", build.directory()));
    if cached.is_file() {
        return Ok(cached);
    }
    let (tree, log) = (dir.join("tree"), dir.join("build.log"));
    println!("building {revision} ({commit}); output is in {}", log.display());
    let place = tree.to_string_lossy();
    if !tree.is_dir() {
        git(&["worktree", "add", "--detach", &place, commit])?;
    }
    // Revisions share their dependencies. This tree's directory is not used, because its crates would be replaced.
    let target = paths::target().join("revisions/build");
    let mut command = process::cargo();
    command
        .args(["build", "--locked", "--package", "stead"])
        .args((build == Build::Release).then_some("--release"))
        .current_dir(&tree)
        .env("CARGO_TARGET_DIR", &target)
        .env("CARGO_BUILD_BUILD_DIR", &target);
    let built = process::run_timed(&mut command, &log);
    git(&["worktree", "remove", "--force", &place])?;
    let (status, cpu) = built?;
    if !status.success() {
        return Err(format!("{revision} does not build:\n{}", process::tail(&log, 30)).into());
    }
    println!("built in {:.1} CPU minutes", cpu.as_secs_f64() / 60.0);
    std::fs::copy(target.join(build.directory()).join("stead"), &cached)?;
    Ok(cached)
}
