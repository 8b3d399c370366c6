//! Finds the compiler, linker and emulator for a target architecture.

use super::elf::Arch;
use crate::{Outcome, process};
use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::Command;

/// The compiler in `PATH`, which is usually rustup's, and Debian's.
const COMPILERS: [&str; 2] = ["rustc", "/usr/bin/rustc"];

/// A Cargo subcommand that compiles for `target`, or else for this machine.
pub fn cargo(subcommand: &str, target: Option<&str>) -> Outcome<Command> {
    let mut cargo = process::cargo();
    cargo.arg(subcommand);
    if let Some(target) = target {
        let arch = Arch::of_target(target)?;
        cargo.env("RUSTC", compiler(target)?);
        require_c_tools(arch)?;
        let linker = format!("target.{target}.linker={:?}", arch.tool("gcc"));
        cargo.args(["--target", target, "--config", &linker]);
    }
    Ok(cargo)
}

/// The first Rust compiler that has the standard library of `target`. `RUSTC` replaces the search.
pub fn compiler(target: &str) -> Outcome<OsString> {
    let name = Arch::of_target(target)?.name;
    let (candidates, cause) = match std::env::var_os("RUSTC") {
        Some(chosen) => (vec![chosen], "the compiler that RUSTC names has no"),
        None => (COMPILERS.map(OsString::from).into(), "no Rust compiler has the"),
    };
    let found = candidates.into_iter().find(|rustc| has_std(rustc, target));
    Ok(found.ok_or_else(|| {
        format!(
            "{cause} standard library for {target}. With rustup:\n  rustup target add {target}\n\
             On Debian 12, as root:\n  dpkg --add-architecture {name} && apt-get update\n  \
             apt-get install rustc-web libstd-rust-web-dev:{name}"
        )
    })?)
}

fn has_std(rustc: &OsStr, target: &str) -> bool {
    // The compiler prints this path even if it does not exist.
    let printed = process::output(Command::new(rustc).args(["--print=target-libdir", "--target", target]));
    let entries = printed.ok().and_then(|path| std::fs::read_dir(path.trim()).ok());
    let mut files = entries.into_iter().flatten().flatten();
    files.any(|file| file.file_name().to_string_lossy().starts_with("libstd-"))
}

/// Fails unless the C compiler and binutils for `arch` are installed.
pub(super) fn require_c_tools(arch: &Arch) -> Outcome {
    let tools = ["gcc", "strip"].map(|name| arch.tool(name));
    let Some(missing) = tools.iter().find(|tool| !process::installed(tool)) else {
        return Ok(());
    };
    let package = match arch.is_native() {
        true => "build-essential".to_owned(),
        false => format!("crossbuild-essential-{}", arch.name),
    };
    Err(format!("{missing} is not installed. As root:\n  apt-get install {package}").into())
}

/// Runs a program for `arch` directly, or else with `qemu-user` if that is installed.
pub fn command(arch: &Arch, program: &Path) -> Option<Command> {
    if arch.is_native() {
        return Some(Command::new(program));
    }
    let mut qemu = emulator(arch)?;
    qemu.arg(program);
    Some(qemu)
}

/// `qemu-user` with the cross toolchain's C libraries, if it is installed.
fn emulator(arch: &Arch) -> Option<Command> {
    let (program, root) = (format!("qemu-{}", arch.cpu), format!("/usr/{}-linux-gnu", arch.cpu));
    process::installed(&program).then(|| {
        let mut qemu = Command::new(program);
        // Without the path, the loader would prefer a multiarch libc, which can be of another version.
        qemu.args(["-L", &root, "-E", &format!("LD_LIBRARY_PATH={root}/lib")]);
        qemu
    })
}
