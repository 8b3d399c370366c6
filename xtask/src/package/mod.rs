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
pub mod tarball;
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

/// A kind of package.
pub struct Format {
    /// Its name in `--only` and in the channel file.
    pub id: &'static str,
    /// Its file name for an architecture.
    pub name: fn(&Arch) -> String,
    /// Writes it to a path.
    pub build: fn(&Package, &Path) -> Outcome,
}

const FORMATS: [Format; 3] = [tarball::GZIP, deb::FORMAT, oci::FORMAT];

/// The inputs that all formats share.
pub struct Package {
    elf: Elf,
    /// A scratch directory. Its `prefix` holds `bin` and `share`.
    work: PathBuf,
    epoch: String,
    fast: bool,
}

/// Runs the command.
pub fn run(mut args: Args) -> Outcome {
    let (binary, target) = (args.value("--binary")?, args.value("--target")?);
    let out = args.value("--out")?.map_or_else(|| paths::target().join("packages"), PathBuf::from);
    let (only, fast) = (args.values("--only")?, args.flag("--fast"));
    let key = args.value("--sign")?;
    args.done()?;
    if let Some(unknown) = only.iter().find(|name| FORMATS.iter().all(|format| format.id != *name)) {
        return Err(format!("unknown format {unknown:?}; choose tar, deb or oci").into());
    }
    let binary = match (binary, target) {
        (Some(_), Some(_)) => return Err("--binary determines the architecture; omit --target".into()),
        (Some(binary), None) => binary.into(),
        (None, target) => compile(target.as_deref())?,
    };
    let package = Package::new(&binary, fast)?;
    fs::create_dir_all(&out)?;
    let mut checksums = String::new();
    for format in FORMATS {
        if only.is_empty() || only.iter().any(|name| name == format.id) {
            let name = (format.name)(package.elf.arch);
            let file = out.join(&name);
            (format.build)(&package, &file)?;
            sign::sign(&file, key.as_deref())?;
            checksums += &format!("{}  {name}\n", sha256(&file)?);
            println!("{} ({} MiB)", file.display(), file.metadata()?.len() >> 20);
        }
    }
    Ok(fs::write(out.join(format!("SHA256SUMS-{}", package.elf.arch.name)), checksums)?)
}

fn compile(target: Option<&str>) -> Outcome<PathBuf> {
    let mut cargo = toolchain::cargo("build", target)?;
    cargo.args(["--locked", "--profile", "dist", "--package", "stead"]);
    if !cargo.current_dir(paths::root()).status()?.success() {
        return Err("the build failed".into());
    }
    Ok(paths::target().join(target.unwrap_or_default()).join("dist/stead"))
}

/// The date of every file in a package, in Unix seconds.
fn epoch() -> Outcome<String> {
    let epoch = std::env::var("SOURCE_DATE_EPOCH").or_else(|_| {
        output(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(paths::root()))
            .map_err(|error| format!("set SOURCE_DATE_EPOCH outside a Git checkout: {error}"))
    })?;
    Ok(epoch.trim().to_owned())
}

/// The version in deb and rpm packages, where a tilde sorts a prerelease before its release.
fn package_version() -> String {
    VERSION.replace('-', "~")
}

impl Package {
    /// Stages a binary.
    pub fn new(binary: &Path, fast: bool) -> Outcome<Self> {
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        let elf = Elf::read(binary)?;
        let package = Self {
            epoch: epoch()?,
            work: paths::scratch(&format!("package-{}-{}", std::process::id(), elf.arch.name))?,
            elf,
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
        output(Command::new(self.elf.arch.tool("strip")).arg("-o").arg(&program).arg(binary))?;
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
        let files = ["README.md", "CHANGELOG.md", "LICENSE-APACHE", "LICENSE-MIT", "docs"];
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
        output(Command::new("cp").arg("-alT").arg(self.work.join("prefix")).arg(to)).map(drop)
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
        output(tar.arg("--file").arg(archive).arg("--directory").arg(directory).args(entries)).map(drop)
    }

    /// Replaces a file with its compressed form.
    fn gzip(&self, file: &Path) -> Outcome<PathBuf> {
        output(Command::new("gzip").arg(if self.fast { "-1n" } else { "-9n" }).arg(file))?;
        Ok(file.with_added_extension("gz"))
    }
}

impl Drop for Package {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.work);
    }
}

/// Writes a file, and creates its directory.
pub fn write(path: &Path, content: impl AsRef<[u8]>) -> Outcome {
    fs::create_dir_all(path.parent().ok_or("the path has no parent")?)?;
    Ok(fs::write(path, content)?)
}

fn install(from: &Path, to: &Path, mode: u32) -> Outcome {
    write(to, fs::read(from).map_err(|error| format!("{}: {error}", from.display()))?)?;
    Ok(fs::set_permissions(to, Permissions::from_mode(mode))?)
}

/// The digest of a file, in hexadecimal.
pub fn sha256(file: &Path) -> Outcome<String> {
    Ok(hex::encode(Sha256::digest(fs::read(file)?)))
}
