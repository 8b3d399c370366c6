//! The tarball, which unpacks into a prefix such as `/usr/local`.

use super::elf::Arch;
use super::{Format, Package, VERSION};
use crate::Outcome;
use crate::process::output;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The tarball of `cargo xtask package`, whose name scripts may rely on.
pub const GZIP: Format =
    Format { id: "tar", name: |arch| format!("{}.tar.gz", top_directory(arch)), build: build_gzip };

/// The tarball of a release, which is a smaller download.
pub const XZ: Format =
    Format { id: "tar", name: |arch| format!("{}.tar.xz", top_directory(arch)), build: build_xz };

fn top_directory(arch: &Arch) -> String {
    format!("stead-{VERSION}-linux-{}", arch.name)
}

fn archive(package: &Package) -> Outcome<PathBuf> {
    let top = top_directory(package.elf.arch);
    let archive = package.work.join("prefix.tar");
    package.link_prefix(&package.work.join(&top))?;
    package.tar(&archive, &package.work, &[&top], 0)?;
    Ok(archive)
}

fn build_gzip(package: &Package, file: &Path) -> Outcome {
    fs::copy(package.gzip(&archive(package)?)?, file)?;
    Ok(())
}

fn build_xz(package: &Package, file: &Path) -> Outcome {
    let archive = archive(package)?;
    let level = if package.fast { "-0" } else { "-6" };
    // The bytes are the same for any number of threads above one.
    output(Command::new("xz").args([level, "--threads=2"]).arg(&archive))?;
    fs::copy(archive.with_added_extension("xz"), file)?;
    Ok(())
}
