//! `package`: builds a tarball, a Debian package and an OCI image from one binary.
//!
//! The same inputs give the same bytes: entries are sorted, and dated by `SOURCE_DATE_EPOCH` or the last commit.

pub mod deb;
pub mod dependencies;
pub mod elf;
pub mod oci;
pub mod portable;
pub mod rpm;
pub mod sign;
pub mod toolchain;

use crate::args::Args;
use crate::process::{self, output};
use crate::{Outcome, paths};
use elf::{Arch, Elf};
use sha2::{Digest, Sha256};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
const SUMMARY: &str = "S3 storage and cluster services for a few small machines";

/// Builds one format and returns its file name.
pub type Builder = fn(&Package) -> Outcome<String>;
const FORMATS: [(&str, Builder); 3] = [("tar", tarball), ("deb", deb::build), ("oci", oci::build)];

/// The inputs that all formats share.
pub struct Package {
    elf: Elf,
    /// A scratch directory. Its `prefix` holds `bin` and `share`.
    work: PathBuf,
    out: PathBuf,
    epoch: String,
    fast: bool,
}

/// Runs the command.
pub fn run(mut args: Args) -> Outcome {
    let (binary, target) = (args.value("--binary")?, args.value("--target")?);
    let out = args
        .value("--out")?
        .map_or_else(|| paths::target().join("packages"), PathBuf::from);
    let (only, fast) = (args.values("--only")?, args.flag("--fast"));
    let key = args.value("--sign")?;
    args.done()?;
    if let Some(unknown) = only
        .iter()
        .find(|name| FORMATS.iter().all(|(known, _)| known != name))
    {
        return Err(format!("unknown format {unknown:?}; choose tar, deb or oci").into());
    }
    let binary = match (binary, target) {
        (Some(_), Some(_)) => return Err("--binary determines the architecture; omit --target".into()),
        (Some(binary), None) => binary.into(),
        (None, target) => compile(target.as_deref())?,
    };
    let package = Package::new(&binary, &out, fast)?;
    fs::create_dir_all(&package.out)?;
    let mut checksums = String::new();
    for (format, build) in FORMATS {
        if only.is_empty() || only.iter().any(|name| name == format) {
            let name = build(&package)?;
            let file = package.out.join(&name);
            sign::sign(&file, key.as_deref())?;
            checksums += &format!("{}  {name}\n", sha256(&file)?);
            println!("{} ({} MiB)", file.display(), file.metadata()?.len() >> 20);
        }
    }
    Ok(fs::write(
        package.out.join(format!("SHA256SUMS-{}", package.elf.arch.name)),
        checksums,
    )?)
}

fn compile(target: Option<&str>) -> Outcome<PathBuf> {
    let mut cargo = toolchain::cargo("build", target)?;
    cargo.args(["--locked", "--profile", "dist", "--package", "stead"]);
    if !cargo.current_dir(paths::root()).status()?.success() {
        return Err("the build failed".into());
    }
    Ok(paths::target()
        .join(target.unwrap_or_default())
        .join("dist/stead"))
}

/// The date of every file in a package, in Unix seconds.
pub fn epoch() -> Outcome<String> {
    let epoch = std::env::var("SOURCE_DATE_EPOCH").or_else(|_| {
        output(
            Command::new("git")
                .args(["log", "-1", "--format=%ct"])
                .current_dir(paths::root()),
        )
        .map_err(|error| format!("set SOURCE_DATE_EPOCH outside a Git checkout: {error}"))
    })?;
    Ok(epoch.trim().to_owned())
}

/// The version in deb and rpm packages, where a tilde sorts a prerelease before its release.
fn package_version() -> String {
    VERSION.replace('-', "~")
}

impl Package {
    /// Stages a binary. The builders write to `out`.
    pub fn new(binary: &Path, out: &Path, fast: bool) -> Outcome<Self> {
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        let elf = Elf::read(binary)?;
        let package = Self {
            epoch: epoch()?,
            work: paths::scratch(&format!("package-{}-{}", std::process::id(), elf.arch.name))?,
            elf,
            out: out.to_owned(),
            fast,
        };
        package.stage(binary)?;
        Ok(package)
    }

    /// Collects the program, man pages, completions, documentation and licence notices.
    fn stage(&self, binary: &Path) -> Outcome {
        let prefix = self.work.join("prefix");
        let (program, share) = (prefix.join("bin/stead"), prefix.join("share"));
        fs::create_dir_all(prefix.join("bin"))?;
        toolchain::require_c_tools(self.elf.arch)?;
        output(
            Command::new(self.elf.arch.tool("strip"))
                .arg("-o")
                .arg(&program)
                .arg(binary),
        )?;
        fs::set_permissions(&program, Permissions::from_mode(0o755))?;
        let stead = || {
            toolchain::command(self.elf.arch, &program).unwrap_or_else(|| {
                let mut native = process::cargo();
                native.args(["run", "--quiet", "--locked", "--package", "stead", "--"]);
                native
            })
        };
        if output(stead().arg("--version"))?.trim() != format!("stead {VERSION}") {
            return Err(format!("{} is not stead {VERSION}", binary.display()).into());
        }
        output(stead().args(["man", "--dir"]).arg(share.join("man/man1")))?;
        output(Command::new("gzip").arg("-9nr").arg(share.join("man")))?;
        for (shell, path) in [
            ("bash", "bash-completion/completions/stead"),
            ("fish", "fish/vendor_completions.d/stead.fish"),
            ("zsh", "zsh/site-functions/_stead"),
        ] {
            write(&share.join(path), output(stead().args(["completions", shell]))?)?;
        }
        let doc = share.join("doc/stead");
        fs::create_dir_all(&doc)?;
        fs::write(doc.join(dependencies::NOTICES), dependencies::notices()?)?;
        let files = [
            "README.md",
            "CHANGELOG.md",
            "LICENSE-APACHE",
            "LICENSE-MIT",
            "docs",
        ];
        output(
            Command::new("cp")
                .args(["-r", "--no-preserve=mode"])
                .args(files.map(|name| paths::root().join(name)))
                .arg(doc),
        )?;
        Ok(())
    }

    /// Hard-links the staged files into the new directory `to`.
    fn link_prefix(&self, to: &Path) -> Outcome {
        fs::create_dir_all(to)?;
        output(
            Command::new("cp")
                .arg("-alT")
                .arg(self.work.join("prefix"))
                .arg(to),
        )
        .map(drop)
    }

    /// Appends entries of `directory` to a tar archive, owned by user and group `owner`.
    fn tar(&self, archive: &Path, directory: &Path, entries: &[&str], owner: u32) -> Outcome {
        let mut tar = Command::new("tar");
        tar.args(["--append", "--format=gnu", "--sort=name", "--numeric-owner"]);
        tar.args([
            format!("--mtime=@{}", self.epoch),
            format!("--owner={owner}"),
            format!("--group={owner}"),
        ]);
        output(
            tar.arg("--file")
                .arg(archive)
                .arg("--directory")
                .arg(directory)
                .args(entries),
        )
        .map(drop)
    }

    /// Replaces a file with its compressed form.
    fn gzip(&self, file: &Path) -> Outcome<PathBuf> {
        output(
            Command::new("gzip")
                .arg(if self.fast { "-1n" } else { "-9n" })
                .arg(file),
        )?;
        Ok(file.with_added_extension("gz"))
    }
}

impl Drop for Package {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.work);
    }
}

/// The file name of the tarball.
pub fn tarball_name(arch: &Arch) -> String {
    format!("stead-{VERSION}-linux-{}.tar.gz", arch.name)
}

/// Builds the tarball.
pub fn tarball(package: &Package) -> Outcome<String> {
    let name = tarball_name(package.elf.arch);
    let top = name.trim_end_matches(".tar.gz").to_owned();
    let archive = package.work.join("prefix.tar");
    package.link_prefix(&package.work.join(&top))?;
    package.tar(&archive, &package.work, &[&top], 0)?;
    fs::copy(package.gzip(&archive)?, package.out.join(&name))?;
    Ok(name)
}

/// Writes a file, and creates its directory.
pub fn write(path: &Path, content: impl AsRef<[u8]>) -> Outcome {
    fs::create_dir_all(path.parent().ok_or("the path has no parent")?)?;
    Ok(fs::write(path, content)?)
}

fn install(from: &Path, to: &Path, mode: u32) -> Outcome {
    write(
        to,
        fs::read(from).map_err(|error| format!("{}: {error}", from.display()))?,
    )?;
    Ok(fs::set_permissions(to, Permissions::from_mode(mode))?)
}

/// The digest of a file, in hexadecimal.
pub fn sha256(file: &Path) -> Outcome<String> {
    Ok(hex::encode(Sha256::digest(fs::read(file)?)))
}
