//! Tests Stead on the emulated arm64 processors of `tests/arm64/emulate.sh`. The program comes from the release
//! in `STEAD_SITE`, or else from a cross build.

use super::steps::{logged, need};
use super::{Session, clients, tools};
use crate::package::elf::Arch;
use crate::package::{VERSION, deb, toolchain};
use crate::server::{Build, binary};
use crate::{Outcome, paths, process};
use std::path::{Path, PathBuf};
use std::process::Command;

const TARGET: &str = "aarch64-unknown-linux-gnu";
/// The S3 tests whose code depends on the processor: hashes, checksums and ciphers.
const S3_TESTS: [&str; 3] =
    ["tests/s3/test_checksums.py", "tests/s3/test_encryption.py", "tests/s3/test_signatures.py"];

/// Runs every part, also after one has failed, because the build is expensive.
pub fn run(session: &Session) -> Outcome {
    if !cfg!(target_arch = "x86_64") {
        return Err("this step needs an x86-64 machine; on arm64, the other steps cover it".into());
    }
    need(&tools::ARM64.map(|(program, _)| program))?;
    need(&["faketime", "ip", "nbdinfo", "nft", "oathtool", "runc", "skopeo", "umoci", "wg"])?;
    tools::wasm_tools()?;
    let (python, work) = (clients::python()?, paths::scratch("arm64")?);
    let site = std::env::var_os("STEAD_SITE").map(PathBuf::from);
    let directory = match &site {
        Some(site) => unpack(session, site, &work.join("package"))?,
        None => cross_build(session)?,
    };
    let [a72, a76] = install_wrappers(session, &directory)?;

    let rust = || {
        let mut test = cargo("test")?;
        test.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER", directory.join("cortex-a72"));
        test.args(["--package=stead-example-kv", "--package=stead-placement"]);
        test.args(["--test=integration", "--", "format::", "where_a_key_is_placed"]);
        logged(session, &mut test)
    };
    let s3 = |stead: &Path| {
        let suite = [clients::PYTEST.as_slice(), &S3_TESTS].concat();
        clients::against_binary(session, "s3", stead, &python, &suite)
    };
    let clusters = || {
        let mut pytest = clients::command(&python, &a72, &work);
        pytest
            .env("STEAD_NATIVE_BIN", binary(Build::Test)?)
            .env("STEAD_TEST_TIMEOUT", "400")
            .env("STEAD_XTASK", process::own_binary()?);
        logged(session, pytest.args(clients::PYTEST).arg("tests/arm64"))
    };
    let mut results =
        vec![("S3 on cortex-a72", s3(&a72)), ("S3 on cortex-a76", s3(&a76)), ("tests/arm64", clusters())];
    // A release has no test executables.
    if site.is_none() {
        results.push(("Rust tests", rust()));
    }
    let failures =
        results.iter().filter_map(|(part, result)| Some(format!("{part}: {}", result.as_ref().err()?)));
    match Vec::from_iter(failures).join("\n") {
        message if message.is_empty() => Ok(std::fs::remove_dir_all(work)?),
        message => Err(message.into()),
    }
}

/// Returns the directory of the program.
fn cross_build(session: &Session) -> Outcome<PathBuf> {
    if toolchain::compiler(TARGET).is_err() {
        tools::arm64_rust()?;
    }
    logged(session, &mut cargo("build")?)?;
    Ok(paths::target().join(TARGET).join("debug"))
}

/// Unpacks a release's Debian package. Returns the directory of the program.
fn unpack(session: &Session, site: &Path, root: &Path) -> Outcome<PathBuf> {
    let package = site.join(VERSION).join(deb::name(Arch::of_target(TARGET)?));
    let mut dpkg = Command::new("dpkg-deb");
    logged(session, dpkg.arg("--extract").arg(package).arg(root))?;
    Ok(root.join("usr/bin"))
}

/// Always selects `stead`, so that all commands share the features and builds of the dependencies.
fn cargo(subcommand: &str) -> Outcome<Command> {
    let mut cargo = toolchain::cargo(subcommand, Some(TARGET))?;
    cargo.env("CARGO_INCREMENTAL", "0").args(["--locked", "--package=stead"]);
    Ok(cargo)
}

/// Puts the emulator scripts beside the binary. Returns a substitute for `stead` on each processor.
fn install_wrappers(session: &Session, directory: &Path) -> Outcome<[PathBuf; 2]> {
    let sources = paths::root().join("tests/arm64");
    let mut gcc = Command::new("aarch64-linux-gnu-gcc");
    gcc.args(["-shared", "-fPIC", "-o"]).arg(directory.join("no_crypto.so"));
    logged(session, gcc.arg(sources.join("no_crypto.c")))?;
    for name in ["cortex-a72", "stead-cortex-a72", "stead-cortex-a76"] {
        std::fs::copy(sources.join("emulate.sh"), directory.join(name))?;
    }
    Ok(["stead-cortex-a72", "stead-cortex-a76"].map(|name| directory.join(name)))
}
