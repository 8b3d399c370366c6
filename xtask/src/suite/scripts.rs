//! Lints Python and JavaScript, and type-checks them outside the tests.

use super::steps::logged;
use super::{Session, clients, tools};
use crate::{Outcome, paths, tidy};
use std::path::Path;
use std::process::Command;

/// Opts one file into type checking, so that the exempt files it imports stay unchecked.
const TS_CHECK: &str = "// @ts-check";

/// Checks every script that is not listed in `tests/lint/exempt.txt`.
pub fn check(session: &Session) -> Outcome {
    let root = paths::root();
    let exempt = std::fs::read_to_string(root.join("tests/lint/exempt.txt"))?;
    let mut files = tidy::sources(&root)?;
    files.retain(|file| !exempt.lines().any(|line| line == file));
    let ending = |suffixes: &[&str]| -> Vec<&String> {
        files.iter().filter(|file| suffixes.iter().any(|suffix| file.ends_with(suffix))).collect()
    };
    // Without file arguments, each tool would check the whole tree.
    let run = |program: &Path, options: &str, files: &[&String]| match files {
        [] => Ok(()),
        _ => logged(session, Command::new(program).args(options.split(' ')).args(files)),
    };
    run(&clients::python()?, "-m ruff check --no-cache", &ending(&[".py"]))?;

    let mut sources = ending(&[".py"]);
    sources.retain(|file| file.starts_with("integrations/"));
    run(
        &clients::python()?,
        "-m mypy --disallow-untyped-defs --ignore-missing-imports --explicit-package-bases --cache-dir=/dev/null",
        &sources,
    )?;

    let bin = tools::npm_below("lint-js", &root.join("tests/lint"))?.join("node_modules/.bin");
    let mut scripts = ending(&[".js", ".mjs"]);
    run(&bin.join("oxlint"), "--deny-warnings", &scripts)?;
    scripts.retain(|file| !file.starts_with("tests/"));
    for file in &scripts {
        if !std::fs::read_to_string(root.join(file))?.starts_with(TS_CHECK) {
            return Err(format!("{file} must begin with `{TS_CHECK}`").into());
        }
    }
    let options = "--allowJs --noEmit --strict --target es2022 --module es2022 --moduleResolution bundler";
    run(&bin.join("tsc"), options, &scripts)
}
