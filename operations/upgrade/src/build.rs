//! Identifies and orders builds of the program.

use schemars::JsonSchema;
use semver::Version;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::path::PathBuf;
use stead_release::Releases;

/// The output of `stead version --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Build {
    /// The release's version.
    pub version: String,
    /// The Git commit, if known.
    pub commit: Option<String>,
    /// The commit's time in Unix seconds, if known. It orders builds of one version.
    pub commit_time: Option<u64>,
    /// The operating system.
    pub os: String,
    /// The CPU architecture, as Rust names it.
    pub arch: String,
    /// The newest format of data directories that the build opens.
    pub max_data_format: u32,
    /// Whether the build can run under the launcher, and confirm its trial.
    pub managed_upgrades: bool,
}

impl Build {
    /// Describes a program for this platform.
    pub fn new(version: &str, commit: Option<&str>, commit_time: Option<u64>, max_data_format: u32) -> Self {
        Self {
            version: version.into(),
            commit: commit.map(Into::into),
            commit_time,
            os: std::env::consts::OS.into(),
            arch: std::env::consts::ARCH.into(),
            max_data_format,
            managed_upgrades: true,
        }
    }

    /// The build of the current staged release, as recorded when it passed its trial.
    pub fn staged(releases: &Releases) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(Self::staged_path(releases)).ok()?).ok()
    }

    pub(crate) fn staged_path(releases: &Releases) -> PathBuf {
        releases.path().join(stead_release::BUILD_FILE)
    }

    /// The architecture, as packages name it.
    pub(crate) fn architecture(&self) -> &str {
        match self.arch.as_str() {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        }
    }

    /// Orders this build against another, by version and then by commit time. An unknown time counts as equal.
    pub(crate) fn compare_with(&self, version: &str, commit_time: Option<u64>) -> Result<Ordering, String> {
        let times = self.commit_time.zip(commit_time);
        let by_commit = times.map_or(Ordering::Equal, |(own, other)| own.cmp(&other));
        Ok(compare(&self.version, version)?.then(by_commit))
    }

    /// Refuses a downgrade. Another build of the same version is allowed, unless its commit is older.
    pub(crate) fn check_successor(&self, new: &Self) -> Result<(), String> {
        let is_older = self.compare_with(&new.version, new.commit_time)?.is_gt();
        match is_older || !new.managed_upgrades || new.max_data_format < self.max_data_format {
            true => Err(format!("the package's release {new} is older than the running {self}")),
            false => Ok(()),
        }
    }
}

impl std::fmt::Display for Build {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let commit = self.commit.as_deref().unwrap_or("unknown");
        write!(formatter, "{} (commit {commit:.8})", self.version)
    }
}

pub(crate) fn parse_version(text: &str) -> Result<Version, String> {
    Version::parse(text).map_err(|error| format!("invalid version {text:?}: {error}"))
}

/// Orders two semantic versions.
pub(crate) fn compare(left: &str, right: &str) -> Result<Ordering, String> {
    Ok(parse_version(left)?.cmp_precedence(&parse_version(right)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_older_builds_are_refused() {
        let own = Build::new("0.9.0", None, Some(100), 2);
        let accepts =
            |version, time, format| own.check_successor(&Build::new(version, None, time, format)).is_ok();
        assert!(accepts("0.10.0", Some(1), 2) && accepts("0.9.0", Some(100), 2) && accepts("0.9.0", None, 3));
        assert!(!accepts("0.9.0-rc.1", Some(200), 2) && !accepts("0.9.0", Some(99), 2));
        assert!(!accepts("1.0.0", Some(200), 1) && !accepts("latest", None, 2));
        let released = serde_json::from_str(r#"{"version": "0.9.0", "max_data_format": 2}"#).unwrap();
        assert!(own.check_successor(&released).is_err());
    }
}
