//! The Debian package. Its unit and maintainer scripts are in `packaging`.

use super::elf::Arch;
use super::{Format, Package, SUMMARY, install, package_version, write};
use crate::process::output;
use crate::{Outcome, paths};
use std::path::Path;
use std::process::Command;

/// The format.
pub const FORMAT: Format = Format { id: "deb", name, build };

/// The package's file name.
pub fn name(arch: &Arch) -> String {
    format!("stead_{}_{}.deb", package_version(), arch.name)
}

fn build(package: &Package, file: &Path) -> Outcome {
    let (root, sources) = (package.work.join("deb"), paths::root().join("packaging"));
    package.link_prefix(&root.join("usr"))?;
    let share = root.join("usr/share");
    std::fs::rename(share.join("zsh/site-functions"), share.join("zsh/vendor-completions"))?;
    write(
        &share.join("doc/stead/copyright"),
        format!(
            "License: {}\nSee LICENSE-APACHE, LICENSE-MIT and THIRD-PARTY-NOTICES.txt in this directory.\n",
            env!("CARGO_PKG_LICENSE")
        ),
    )?;
    install(&sources.join("stead.service"), &root.join("lib/systemd/system/stead.service"), 0o644)?;
    install(&sources.join("compute.conf"), &share.join("stead/compute.conf"), 0o644)?;
    let usage = output(Command::new("du").args(["-sk", "--apparent-size"]).arg(&root))?;
    let size_kib = usage.split_whitespace().next().unwrap_or_default();
    for script in ["postinst", "prerm", "postrm"] {
        install(&sources.join("debian").join(script), &root.join("DEBIAN").join(script), 0o755)?;
    }
    let version = package_version();
    let (arch, glibc) = (package.elf.arch.name, package.elf.glibc_minor);
    let control = format!(
        "\
Package: stead
Version: {version}
Architecture: {arch}
Maintainer: The Stead project
Installed-Size: {size_kib}
Depends: libc6 (>= 2.{glibc}), libgcc-s1, passwd
Recommends: ca-certificates, gpgv
Suggests: ffmpeg, heif-thumbnailer, rsync, smartmontools
Section: net
Priority: optional
Description: {SUMMARY}
 Stead replicates objects across a cluster and records every change in a
 verifiable log. One binary contains the server, the command line and the
 web console.
"
    );
    write(&root.join("DEBIAN/control"), control)?;
    let mut dpkg = Command::new("dpkg-deb");
    dpkg.env("SOURCE_DATE_EPOCH", &package.epoch);
    dpkg.args([if package.fast { "-Znone" } else { "-Zxz" }, "--root-owner-group", "--build"]);
    output(dpkg.arg(root).arg(file)).map(drop)
}
