//! Builds and caches the base system.

use crate::{at, check_tools, run, script};
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{Error, Result};
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

const BASE_SCRIPT: &str = include_str!("base.sh");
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
        check_tools(&TOOLS)?;
        let suite = self.suite.map_or_else(host_suite, Ok)?;
        if self.sources.is_empty() {
            host_suite()?;
            self.sources = HOST_SOURCES.iter().map(PathBuf::from).filter(|file| file.exists()).collect();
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
        run(script::shell(BASE_SCRIPT, false)
            .args(self.packages.iter().map(|name| format!("--include={name}")))
            .args(["--", &suite])
            .arg(partial.path())
            .args(self.sources))?;
        partial.as_file().sync_all()?;
        partial.persist(&archive)?;
        Ok(archive)
    }
}

fn host_suite() -> Result<String> {
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let value = |key| release.lines().find_map(|line| line.strip_prefix(key));
    match (value("ID="), value("VERSION_CODENAME=")) {
        (Some("debian"), Some(suite)) => Ok(suite.into()),
        _ => Err(Error::other("this host does not run Debian, so --suite and --sources are required")),
    }
}
