//! Compiles against conda-forge's glibc 2.28, so that the program also runs on distributions older than the build host.

use super::elf::Arch;
use super::toolchain;
use crate::process::{self, output};
use crate::suite::tools;
use crate::{Outcome, paths};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A release requires at most glibc 2.N.
pub const GLIBC_MINOR: u32 = 28;

/// Builds the `release` profile, which is the one that the benchmarks measure. Returns the program's path.
pub fn compile(arch: &Arch) -> Outcome<PathBuf> {
    let target = arch.target();
    let tools = c_tools(arch)?;
    let (gcc, ar) = (format!("{tools}-gcc"), format!("{tools}-ar"));
    let variable = |name| format!("{name}_{}", target.replace('-', "_"));
    let mut cargo = process::cargo();
    cargo
        .args([
            "build",
            "--locked",
            "--release",
            "--package",
            "stead",
            "--target",
            &target,
        ])
        .args(["--config", &format!("target.{target}.linker={gcc:?}")])
        .args([
            "--config",
            &format!("target.{target}.rustflags={:?}", rust_flags()?),
        ])
        .env("RUSTC", toolchain::compiler(&target)?)
        .env(variable("CC"), gcc)
        .env(variable("AR"), ar);
    if !cargo.current_dir(paths::root()).status()?.success() {
        return Err(format!("the build for {} failed", arch.name).into());
    }
    Ok(paths::target().join(target).join("release/stead"))
}

/// Installs GCC with the old C library. Returns the path of its programs, without their suffix.
fn c_tools(arch: &Arch) -> Outcome<String> {
    let prefix = std::path::absolute(paths::target().join(format!("glibc-2.{GLIBC_MINOR}-{}", arch.name)))?;
    let tools = format!("{}/bin/{}-conda-linux-gnu", prefix.display(), arch.cpu);
    let gcc = format!("{tools}-gcc");
    if !Path::new(&gcc).exists() {
        let platform = arch.cpu.trim_start_matches("x86_");
        let compiler = format!("gcc_impl_linux-{platform}=14");
        let library = format!("sysroot_linux-{platform}=2.{GLIBC_MINOR}");
        tools::conda_create(&prefix, &[&compiler, &library])?;
    }
    // This file would add the prefix to the program's library search path.
    let specs = output(Command::new(gcc).arg("-print-file-name=specs"))?;
    if Path::new(specs.trim()).is_absolute() {
        std::fs::remove_file(specs.trim())?;
    }
    Ok(tools)
}

fn rust_flags() -> Outcome<Vec<String>> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let mut flags = Vec::from_iter(home.map(|home| format!("--remap-path-prefix={}=/cargo", home.display())));
    // LLD merges identical functions, which makes the program smaller. Only rustup's toolchains include it.
    let libraries = output(Command::new("rustc").arg("--print=target-libdir"))?;
    let lld = Path::new(libraries.trim()).with_file_name("bin").join("gcc-ld");
    if lld.is_dir() {
        flags.push(format!("-Clink-arg=-B{}", lld.display()));
        flags.push("-Clink-arg=-fuse-ld=lld".into());
    }
    Ok(flags)
}
