//! The RPM package. Its specification is `packaging/stead.spec`.

use super::elf::Arch;
use super::{Format, Package, SUMMARY, package_version};
use crate::process::output;
use crate::{Outcome, paths};
use std::path::Path;
use std::process::Command;

/// The format.
pub const FORMAT: Format = Format { id: "rpm", name, build };

fn name(arch: &Arch) -> String {
    format!("stead-{}-1.{}.rpm", package_version(), arch.cpu)
}

fn build(package: &Package, file: &Path) -> Outcome {
    let work = std::path::absolute(&package.work)?;
    let sources = paths::root().join("packaging");
    let arch = package.elf.arch;
    let mut rpmbuild = Command::new("rpmbuild");
    for (name, value) in [
        ("_topdir", work.join("rpm").display().to_string()),
        ("_sourcedir", sources.display().to_string()),
        ("_binary_payload", if package.fast { "w1.gzdio" } else { "w6.xzdio" }.into()),
        ("stead_prefix", work.join("prefix").display().to_string()),
        ("stead_version", package_version()),
        ("stead_summary", SUMMARY.into()),
        ("stead_licence", env!("CARGO_PKG_LICENSE").into()),
        ("stead_glibc", format!("2.{}", package.elf.glibc_minor)),
    ] {
        rpmbuild.args(["--define", &format!("{name} {value}")]);
    }
    rpmbuild.env("SOURCE_DATE_EPOCH", &package.epoch);
    output(
        rpmbuild.args(["-bb", "--target", &format!("{}-linux", arch.cpu)]).arg(sources.join("stead.spec")),
    )?;
    std::fs::copy(work.join("rpm/RPMS").join(arch.cpu).join(name(arch)), file)?;
    Ok(())
}
