//! Builds a Debian disk image for one edge, in two steps: a cached base system, and the node's own files.

mod network;
mod overlay;

use sha2::{Digest, Sha256};
use std::fs::{self, Permissions};
use std::io::{Error, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf, absolute};
use std::process::Command;
use std::time::Duration;
use stead_mirror_fleet::Node;
use stead_mirror_fleet::options::NodeOptions;
use tempfile::TempDir;

const BASE_SCRIPT: &str = include_str!("base.sh");
const ASSEMBLE_SCRIPT: &str = include_str!("assemble.sh");
/// An older base system is rebuilt, to include security updates.
const MAX_CACHE_AGE: Duration = Duration::from_hours(7 * 24);
const HOST_SOURCES: [&str; 2] = ["/etc/apt/sources.list", "/etc/apt/sources.list.d/debian.sources"];
/// Programs, and their Debian packages.
const TOOLS: [(&str, &str); 5] = [
    ("mmdebstrap", "mmdebstrap"),
    ("fakeroot", "fakeroot"),
    ("sfdisk", "fdisk"),
    ("mke2fs", "e2fsprogs"),
    ("mformat", "mtools"),
];
const ERROR_LINES: usize = 12;

/// The Debian system that all nodes share.
pub struct Base {
    /// The release; the host's by default.
    pub suite: Option<String>,
    /// Files with apt sources; the host's by default.
    pub sources: Vec<PathBuf>,
    /// Additional packages.
    pub packages: Vec<String>,
}

impl Base {
    /// Returns the system's archive in `cache`, and builds it unless a recent one exists.
    pub fn build(mut self, cache: &Path) -> Result<PathBuf> {
        check_tools()?;
        let suite = self.suite.map_or_else(host_suite, Ok)?;
        if self.sources.is_empty() {
            host_suite()?;
            self.sources = HOST_SOURCES
                .iter()
                .map(PathBuf::from)
                .filter(|file| file.exists())
                .collect();
        }
        let mut key = Sha256::new_with_prefix(format!("{BASE_SCRIPT}{suite}{:?}", self.packages));
        for file in &self.sources {
            key.update(fs::read(file).map_err(at(file))?);
        }
        let archive = absolute(cache)?.join(format!("base-{}.tar", hex::encode(&key.finalize()[..8])));
        let modified = archive.metadata().and_then(|metadata| metadata.modified());
        if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < MAX_CACHE_AGE)) {
            return Ok(archive);
        }
        fs::create_dir_all(cache).map_err(at(cache))?;
        let partial = tempfile::Builder::new().suffix(".tar").tempfile_in(cache)?;
        run(shell(BASE_SCRIPT, false)
            .args(self.packages.iter().map(|name| format!("--include={name}")))
            .args(["--", &suite])
            .arg(partial.path())
            .args(self.sources))?;
        partial.as_file().sync_all()?;
        partial.persist(&archive)?;
        Ok(archive)
    }
}

/// The inputs that are specific to one image.
pub struct Appliance {
    /// The node's name.
    pub name: String,
    /// The node's table in the fleet file.
    pub node: Node,
    /// The `stead` executable.
    pub binary: PathBuf,
    /// The `authorized_keys` of root. Without them, SSH is disabled.
    pub ssh_keys: Option<String>,
    /// Armored OpenPGP keys, one of which must sign each upgrade.
    pub upgrade_keys: Option<String>,
}

/// An image whose inputs are valid. Dropping it removes its temporary files.
pub struct Image {
    work: TempDir,
    output: PathBuf,
}

impl Image {
    /// Validates the inputs and writes the node's files, so that mistakes surface before the slow steps.
    pub fn prepare(appliance: &Appliance, output: &Path) -> Result<Self> {
        Self::prepare_with_options(appliance, &NodeOptions::default(), output)
    }

    /// Like [`Self::prepare`], with the node's options from the fleet file.
    pub fn prepare_with_options(appliance: &Appliance, options: &NodeOptions, output: &Path) -> Result<Self> {
        let output = absolute(output)?;
        let (Err(_), Some(parent)) = (output.symlink_metadata(), output.parent()) else {
            return Err(Error::other(format!("{} already exists", output.display())));
        };
        let work = tempfile::Builder::new()
            .prefix("stead-image-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        overlay::write(
            appliance,
            options.network.bond.as_ref(),
            &work.path().join("overlay"),
        )?;
        Ok(Self { work, output })
    }

    /// Writes the image. Only its owner can read it, because it contains the enrolment token.
    pub fn assemble(self, base: &Path, token: &str) -> Result<PathBuf> {
        overlay::write_file(&self.work.path().join("overlay"), "etc/stead/token", token, 0o600)?;
        let fakeroot = !rustix::process::geteuid().is_root();
        run(shell(ASSEMBLE_SCRIPT, fakeroot)
            .arg(base)
            .current_dir(self.work.path()))?;
        let disk = self.work.path().join("disk.img");
        fs::set_permissions(&disk, Permissions::from_mode(0o600))?;
        fs::rename(disk, &self.output)?;
        Ok(self.output)
    }
}

/// Adds a path to an error.
fn at(path: &Path) -> impl Fn(Error) -> Error {
    move |error| Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn host_suite() -> Result<String> {
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let value = |key| release.lines().find_map(|line| line.strip_prefix(key));
    match (value("ID="), value("VERSION_CODENAME=")) {
        (Some("debian"), Some(suite)) => Ok(suite.into()),
        _ => Err(Error::other(
            "this host does not run Debian, so --suite and --sources are required",
        )),
    }
}

fn search_path() -> String {
    format!(
        "{}:/usr/sbin:/sbin",
        std::env::var("PATH").unwrap_or("/usr/bin".into())
    )
}

fn check_tools() -> Result<()> {
    let is_installed = |program| std::env::split_paths(&search_path()).any(|dir| dir.join(program).is_file());
    let missing = TOOLS.iter().filter(|(program, _)| !is_installed(program));
    match missing
        .map(|(_, package)| *package)
        .collect::<Vec<_>>()
        .join(" ")
        .as_str()
    {
        "" => Ok(()),
        packages => Err(Error::other(format!(
            "tools are missing; run `apt-get install {packages}`"
        ))),
    }
}

fn shell(script: &str, fakeroot: bool) -> Command {
    let mut command = Command::new(if fakeroot { "fakeroot" } else { "env" });
    command
        .args(["sh", "-euc", script, "sh"])
        .env("PATH", search_path());
    command
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    let log = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<_> = log.lines().collect();
    let tail = lines[lines.len().saturating_sub(ERROR_LINES)..].join("\n");
    Err(Error::other(format!(
        "a build step failed ({}):\n{tail}",
        output.status
    )))
}
