//! The directory of staged executables, and the state that the launcher and its child share.

use crate::{Upgrade, UpgradeReport, UpgradeState};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use stead_runtime::{Mirror, durable};

const STATE_FILE: &str = "state.json";
/// Describes the current release. A cluster member writes it after the state.
pub const BUILD_FILE: &str = "build.json";
/// The length of a SHA-256 digest in hexadecimal.
const DIGEST_LENGTH: usize = 64;

/// Written by the child while it runs, and otherwise by the launcher. Old launchers must be able to read it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct State {
    /// The previous and the current release.
    pub installed: Vec<Upgrade>,
    /// A verified release for the launcher to try.
    pub candidate: Option<Candidate>,
    /// The outcome of the latest upgrade.
    pub last: UpgradeReport,
}

impl State {
    /// Makes a release that has passed its trial the current one.
    pub fn accept(&mut self, upgrade: Upgrade) {
        self.last = upgrade.progress(UpgradeState::Installed);
        self.installed = self.installed.pop().into_iter().chain([upgrade]).collect();
    }
}

/// A release that has not passed its trial yet.
#[derive(Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Candidate {
    /// The release.
    pub upgrade: Upgrade,
    /// The number of errors before the upgrade, which do not count against it.
    pub known_errors: usize,
}

impl Candidate {
    /// Describes a verified release.
    pub fn new(upgrade: Upgrade, known_errors: usize) -> Self {
        Self { upgrade, known_errors }
    }
}

/// `releases/` in a data directory. It holds the state, and the executables by digest. All methods block.
#[derive(Clone)]
pub struct Releases(PathBuf);

impl Releases {
    /// The releases of a data directory. The directory may not exist yet.
    pub fn of(data: &Path) -> Self {
        Self(data.join("releases"))
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The executable of a release.
    pub fn executable(&self, release: &Upgrade) -> PathBuf {
        self.0.join(&release.sha256)
    }

    /// Reads the state. A damaged file counts as absent, so that the original executable can still run.
    pub fn load(&self) -> State {
        read_state(self).unwrap_or_else(|error| {
            tracing::warn!("{error}; ignoring it");
            State::default()
        })
    }

    /// Replaces the state atomically and durably.
    pub fn save(&self, state: &State) -> io::Result<()> {
        let path = self.0.join(STATE_FILE);
        let json = serde_json::to_vec(state)?;
        let written = durable::replace(&Mirror::NONE, &path, durable::PRIVATE, &json);
        let explain = |error| format!("cannot write {}: {error}", path.display());
        written.map_err(|error: io::Error| io::Error::new(error.kind(), explain(error)))
    }

    /// Logs a failure instead of returning it, because a node must keep serving on a full disk.
    pub fn save_or_warn(&self, state: &State) -> bool {
        let result = self.save(state);
        result.inspect_err(|error| tracing::warn!("{error}")).is_ok()
    }

    /// Deletes the executables that are not installed.
    pub fn remove_unused(&self, state: &State) {
        // An empty state that replaces a damaged one would make every executable look unused.
        if let Err(error) = check_state(self) {
            tracing::warn!("{error}; keeping all executables");
            return;
        }
        for entry in fs::read_dir(&self.0).into_iter().flatten().flatten() {
            let name = entry.file_name();
            if name.len() == DIGEST_LENGTH && !state.installed.iter().any(|release| name == *release.sha256) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

/// Fails if the state is unreadable, or has lost the release that passed its trial. A failed upgrade rewrites a
/// damaged file without that release, so only a successful one ends this error.
pub fn check_state(releases: &Releases) -> io::Result<()> {
    if read_state(releases)?.installed.is_empty() && releases.0.join(BUILD_FILE).exists() {
        let path = releases.0.join(STATE_FILE);
        return Err(io::Error::other(format!("{} no longer lists the upgraded release", path.display())));
    }
    Ok(())
}

/// Records that the upgraded release is given up on purpose. It must precede saving an empty state.
pub fn forget_build(releases: &Releases) -> io::Result<()> {
    durable::remove_if_present(&Mirror::NONE, &releases.0.join(BUILD_FILE))
}

/// Reads the state. A missing file is an empty state, and a damaged one is an error.
fn read_state(releases: &Releases) -> io::Result<State> {
    let path = releases.0.join(STATE_FILE);
    let state = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(State::default()),
        json => json.and_then(|json| parse_state(&json)),
    };
    state.map_err(|error| io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display())))
}

fn parse_state(json: &[u8]) -> io::Result<State> {
    let value: serde_json::Value = serde_json::from_slice(json)?;
    // Every field has a default, so `{}` or a damaged key would otherwise mean that nothing is installed.
    if value.get("installed").is_none() {
        return Err(io::Error::other("it does not list the installed releases"));
    }
    Ok(serde_json::from_value(value)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executables_are_kept_while_the_state_is_unreadable() {
        let data = tempfile::tempdir().unwrap();
        let releases = Releases::of(data.path());
        let state = releases.path().join(STATE_FILE);
        fs::create_dir_all(&state).unwrap();
        let executable = releases.path().join("a".repeat(DIGEST_LENGTH));
        fs::write(&executable, "").unwrap();
        releases.remove_unused(&releases.load());
        assert!(executable.exists());

        fs::remove_dir(&state).unwrap();
        for damaged in ["", "{}", "[]", r#"{"installed": [{"sha"#, r#"{"installed": 7}"#] {
            fs::write(&state, damaged).unwrap();
            assert!(read_state(&releases).is_err(), "{damaged}");
            releases.remove_unused(&releases.load());
            assert!(executable.exists(), "{damaged}");
        }

        fs::remove_file(&state).unwrap();
        assert!(check_state(&releases).is_ok());
        fs::write(releases.path().join(BUILD_FILE), "{}").unwrap();
        assert!(check_state(&releases).is_err());

        // A failed upgrade saves the empty state that it has loaded.
        releases.save(&releases.load()).unwrap();
        assert!(check_state(&releases).is_err());
        releases.remove_unused(&releases.load());
        assert!(executable.exists());

        forget_build(&releases).unwrap();
        releases.remove_unused(&releases.load());
        assert!(!executable.exists());
    }
}
