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
    let target_directory = std::path::absolute(paths::target())?;
    let mut cargo = cargo_build(&target_directory, &target, &gcc);
    cargo
        .args(["--locked", "--package", "stead"])
        .args(["--config", &format!("target.{target}.rustflags={:?}", rust_flags()?)])
        .env("RUSTC", toolchain::compiler(&target)?)
        .env(variable("CC"), gcc)
        .env(variable("AR"), ar);
    if !cargo.current_dir(paths::root()).status()?.success() {
        return Err(format!("the build for {} failed", arch.name).into());
    }
    Ok(target_directory.join(target).join("release/stead"))
}

fn cargo_build(target_directory: &Path, target: &str, linker: &str) -> Command {
    // Cargo also uses the native target's linker for build scripts and macros. If the architectures shared these,
    // each build would invalidate the other, and a resumed release would compile both again.
    let intermediates = target_directory.join(format!("portable-{target}"));
    let mut cargo = process::cargo();
    cargo
        .args(["build", "--release", "--target", target])
        .args(["--config", &format!("target.{target}.linker={linker:?}")])
        .env("CARGO_TARGET_DIR", target_directory)
        .env("CARGO_BUILD_BUILD_DIR", intermediates);
    cargo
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_with_another_host_linker_does_not_invalidate_the_program() {
        let package = std::path::absolute(paths::scratch("portable-rebuild").unwrap()).unwrap();
        let manifest = "[workspace]\n[package]\nname = 'toy'\nedition = '2024'\n";
        std::fs::create_dir(package.join("src")).unwrap();
        std::fs::write(package.join("Cargo.toml"), manifest).unwrap();
        for file in ["build.rs", "src/main.rs"] {
            std::fs::write(package.join(file), "fn main() {}").unwrap();
        }
        let compiles = |cargo: &mut Command| {
            let result = cargo.current_dir(&package).arg("--message-format=json").output().unwrap();
            assert!(result.status.success(), "{result:?}");
            String::from_utf8_lossy(&result.stdout).contains(r#""fresh":false"#)
        };
        let directory = package.join("target");
        let host = output(Command::new("rustc").arg("--print=host-tuple")).unwrap();
        let portable = || compiles(&mut cargo_build(&directory, host.trim(), "cc"));

        assert!(portable());
        assert!(directory.join(host.trim()).join("release/toy").is_file());
        // Like a cross build, this links the build script with the default linker.
        assert!(compiles(process::cargo().args(["build", "--release"]).env("CARGO_TARGET_DIR", &directory)));
        assert!(!portable());
    }
}
