//! The files through which clients find a release: checksums, the apt repository, `install.sh` and the channel file.

use super::directory::{CHECKSUMS, Directory};
use super::{FORMATS, Options, Program};
use crate::package::{self, VERSION, sha256};
use crate::process::output;
use crate::{Outcome, paths};
use serde_json::json;
use std::process::Command;

/// Exports the signing key's public part. It fails early if GnuPG cannot sign with the key.
pub fn public_key(options: &Options) -> Outcome<String> {
    let gpg =
        |arguments: &[&str]| output(Command::new("gpg").arg("--batch").args(arguments).arg(&options.key));
    let secret = gpg(&["--with-colons", "--list-secret-keys", "--"]).unwrap_or_default();
    if secret.lines().filter(|line| line.starts_with("sec:")).count() != 1 {
        return Err(format!(
            "--sign must name exactly one secret key of your GnuPG keyring, which {:?} does not",
            options.key
        )
        .into());
    }
    gpg(&["--armor", "--export-options=export-minimal", "--export", "--"])
}

/// Writes all of them, and the channel file last.
pub fn write(directory: &Directory, programs: &[Program], options: &Options, key: &str) -> Outcome {
    directory.replace_signed(&directory.file(CHECKSUMS), &directory.checksums()?)?;
    directory.replace(&options.out.join("release.asc"), key)?;
    let script = std::fs::read_to_string(paths::root().join("packaging/install.sh"))?;
    directory.replace_signed(&options.out.join("install.sh"), &script.replace("@PUBLIC_KEY@\n", key))?;
    write_apt(directory, programs, options)?;

    let mut packages = Vec::new();
    for program in programs {
        for format in FORMATS {
            let name = (format.name)(program.arch);
            let file = directory.file(&name);
            packages.push(json!({
                "architecture": program.arch.name,
                "format": format.id,
                "path": format!("{VERSION}/{name}"),
                "bytes": file.metadata()?.len(),
                "sha256": sha256(&file)?,
            }));
        }
    }
    let build = &programs.first().ok_or("there is no binary")?.build;
    let channel = json!({
        "version": VERSION,
        "commit": build["commit"],
        "commit_time": build["commit_time"],
        "packages": packages,
    });
    // `install.sh` reads the version from its own line.
    directory
        .replace_signed(&options.out.join(format!("{}.json", options.channel)), &format!("{channel:#}\n"))
}

/// The channel is a suite of the repository, and lists only its current version.
fn write_apt(directory: &Directory, programs: &[Program], options: &Options) -> Outcome {
    let suite = directory.work().join("suite");
    let ftparchive = || {
        let mut command = Command::new("apt-ftparchive");
        command.current_dir(&options.out);
        command
    };
    let architectures = Vec::from_iter(programs.iter().map(|program| program.arch.name));
    let mut files = Vec::new();
    for architecture in &architectures {
        let name = format!("main/binary-{architecture}/Packages");
        let list = output(ftparchive().args(["--arch", architecture, "packages", VERSION]))?;
        package::write(&suite.join(&name), &list)?;
        files.push((name, list));
    }
    let mut release = ftparchive();
    for (field, value) in [
        ("Origin", "Stead"),
        ("Label", "Stead"),
        ("Suite", &options.channel),
        ("Codename", &options.channel),
        ("Components", "main"),
        ("Architectures", &architectures.join(" ")),
    ] {
        release.args(["-o", &format!("APT::FTPArchive::Release::{field}={value}")]);
    }
    let unsigned = directory.work().join("Release");
    std::fs::write(&unsigned, output(release.arg("release").arg(&suite))?)?;
    let mut gpg = Command::new("gpg");
    gpg.args(["--batch", "--local-user", &options.key, "--output=-", "--clearsign"]);
    files.push(("InRelease".into(), output(gpg.arg(unsigned))?));
    let published = options.out.join("dists").join(&options.channel);
    files.iter().try_for_each(|(name, content)| directory.replace(&published.join(name), content))
}
