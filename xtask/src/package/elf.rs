//! Reads a binary's architecture and runtime requirements without running it.

use crate::Outcome;
use crate::process::output;
use std::path::Path;
use std::process::Command;

/// A supported architecture.
pub struct Arch {
    /// Its name in Debian and OCI.
    pub name: &'static str,
    /// Its name in target triples.
    pub cpu: &'static str,
    /// The dynamic loader, relative to the root directory.
    pub loader: &'static str,
    /// The largest page size of its Linux kernels.
    max_page_bytes: u64,
}

/// All supported architectures.
pub const ARCHES: &[Arch] = &[
    Arch { name: "amd64", cpu: "x86_64", loader: "lib64/ld-linux-x86-64.so.2", max_page_bytes: 4 << 10 },
    Arch { name: "arm64", cpu: "aarch64", loader: "lib/ld-linux-aarch64.so.1", max_page_bytes: 64 << 10 },
];
const SUPPORTED: &str = "the supported targets are x86_64-unknown-linux-gnu and aarch64-unknown-linux-gnu";

impl Arch {
    /// The architecture of a Rust target.
    pub fn of_target(target: &str) -> Outcome<&'static Self> {
        let found = ARCHES.iter().find(|arch| arch.target() == target);
        Ok(found.ok_or(SUPPORTED)?)
    }

    /// Its Rust target.
    pub fn target(&self) -> String {
        format!("{}-unknown-linux-gnu", self.cpu)
    }

    /// Whether this machine can run its binaries.
    pub fn is_native(&self) -> bool {
        self.cpu == std::env::consts::ARCH
    }

    /// Debian's name for a toolchain program, native or cross.
    pub fn tool(&self, name: &str) -> String {
        format!("{}-linux-gnu-{name}", self.cpu)
    }
}

/// What a binary needs at run time.
pub struct Elf {
    /// Its architecture.
    pub arch: &'static Arch,
    /// File names of its shared libraries.
    pub libraries: Vec<String>,
    /// It requires glibc 2.N or later.
    pub glibc_minor: u32,
}

impl Elf {
    /// Runs `readelf` on a binary.
    pub fn read(binary: &Path) -> Outcome<Self> {
        let sections = ["--wide", "--program-headers", "--dynamic", "--version-info"];
        let text = output(Command::new("readelf").env("LC_ALL", "C").args(sections).arg(binary))?;
        let values = |prefix| text.split(prefix).skip(1).filter_map(|rest| rest.split([']', ' ']).next());
        let arch = ARCHES.iter().find(|arch| text.contains(arch.loader));
        let arch = arch.ok_or(SUPPORTED)?;
        if segment_alignment(&text).is_none_or(|bytes| bytes < arch.max_page_bytes) {
            let (binary, bytes) = (binary.display(), arch.max_page_bytes);
            return Err(format!(
                "{binary} would not load on kernels with {} KiB pages; link it with -z max-page-size={bytes}",
                bytes >> 10
            )
            .into());
        }
        Ok(Self {
            arch,
            libraries: values("Shared library: [").map(str::to_owned).collect(),
            glibc_minor: values("Name: GLIBC_2.")
                .filter_map(|minor| minor.parse().ok())
                .max()
                .ok_or(SUPPORTED)?,
        })
    }
}

/// The smallest alignment of the loadable segments that `readelf` lists.
fn segment_alignment(headers: &str) -> Option<u64> {
    let segments = headers.lines().filter(|line| line.trim_start().starts_with("LOAD "));
    segments.filter_map(|line| u64::from_str_radix(line.rsplit_once("0x")?.1.trim(), 16).ok()).min()
}
