//! The disk images that install a first node: a USB installer for amd64, and a system for the Raspberry Pi.

use super::directory::Directory;
use super::{Options, Program};
use crate::package::{VERSION, deb};
use crate::process::output;
use crate::suite::tools;
use crate::{Outcome, paths};
use std::path::{Path, PathBuf};
use std::process::Command;

const SUITE: &str = "trixie";

/// Holds the base systems.
fn cache() -> PathBuf {
    paths::target().join("appliance")
}

/// Adds the image of each program's architecture.
pub fn add(directory: &Directory, programs: &[Program], options: &Options, url: &str) -> Outcome {
    let channel = format!("{}/{}.json", url.trim_end_matches('/'), options.channel);
    for program in programs {
        let is_usb = program.arch.name == "amd64";
        let kind = if is_usb { "usb-amd64" } else { "raspberry-pi" };
        directory.add(&format!("stead-{VERSION}-{kind}.img.xz"), |file| {
            tools::programs(&tools::APPLIANCE.map(|(program, _)| program))?;
            let sources = directory.work().join("sources.list");
            std::fs::write(&sources, apt_sources(!is_usb)?)?;
            let package = directory.file(&deb::name(program.arch));
            let image = file.with_extension("");
            let mut command = match is_usb {
                true => usb_command(directory, &package, &image, &sources, &channel)?,
                false => {
                    tools::programs(&["arch-test", "qemu-aarch64-static"])?;
                    let mut script = Command::new(paths::root().join("packaging/raspberry-pi/build.sh"));
                    script
                        .args([&package, &image, &sources, &directory.public_key()])
                        .args([&channel, SUITE])
                        .arg(cache());
                    script
                }
            };
            output(&mut command)?;
            // Most of the installer is compressed already.
            let level = if options.fast || is_usb { "-0" } else { "-3" };
            output(Command::new("xz").args([level, "--threads=0"]).arg(image)).map(drop)
        })?;
    }
    Ok(())
}

fn usb_command(
    directory: &Directory,
    package: &Path,
    image: &Path,
    sources: &Path,
    channel: &str,
) -> Outcome<Command> {
    tools::programs(&["cpio", "mksquashfs"])?;
    // The package's executable is the stripped one, and the command puts itself into the image.
    let unpacked = directory.work().join("unpacked");
    output(Command::new("dpkg-deb").arg("--extract").args([package, &unpacked]))?;
    let mut stead = Command::new(unpacked.join("usr/bin/stead"));
    stead.args(["netboot", "image", "--first-node", "--suite", SUITE, "--channel", channel]);
    stead.arg("--usb").arg(image);
    stead.arg("--sources").arg(sources);
    stead.arg("--upgrade-key").arg(directory.public_key());
    stead.arg("--cache").arg(cache());
    Ok(stead)
}

/// The images use the Debian mirrors of this host, also for their own updates.
fn apt_sources(with_backports: bool) -> Outcome<String> {
    let mirror = |label: &str| -> Outcome<String> {
        let found = output(Command::new("apt-get").args([
            "indextargets",
            "--format=$(REPO_URI)",
            &format!("Label: {label}"),
        ]))?;
        let first = found.split_whitespace().next().map(str::to_owned);
        Ok(first.ok_or("the disk images need a Debian host; run `apt-get update`, or use --no-images")?)
    };
    let (main, security) = (mirror("Debian")?, mirror("Debian-Security")?);
    let mut suites = vec![(&main, ""), (&main, "-updates"), (&security, "-security")];
    suites.extend(with_backports.then_some((&main, "-backports")));
    let line = |(mirror, suffix)| format!("deb {mirror} {SUITE}{suffix} main non-free-firmware\n");
    Ok(suites.into_iter().map(line).collect())
}
