//! Chooses between the installed executable and the release that `stead cluster upgrade` has staged.
//!
//! A staged release belongs to the executable that was installed at the time. Any other executable ignores
//! it, and discards it when it starts the node.

use crate::directory::FORMAT;
use crate::service;
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use stead_module::files::write_private;
use stead_release::{Releases, State, Upgrade};
use stead_runtime::Mirror;
use stead_upgrade::Build;

/// Holds the [`identity`] of the installed executable.
const BASE_FILE: &str = "base";
/// Holds the id of a process that has already switched to the staged release.
const SWITCHED_VARIABLE: &str = "_STEAD_SWITCHED";

/// Describes this executable.
pub fn build() -> Build {
    let commit_time = option_env!("STEAD_COMMIT_TIME").and_then(|time| time.parse().ok());
    Build::new(env!("CARGO_PKG_VERSION"), option_env!("STEAD_COMMIT"), commit_time, FORMAT)
}

/// Tells builds apart without reading them. A copy of the executable has the same identity.
fn identity() -> String {
    let size = std::fs::metadata("/proc/self/exe").map_or(0, |file| file.len());
    format!("{} {} {size}\n", env!("CARGO_PKG_VERSION"), option_env!("STEAD_COMMIT").unwrap_or("unknown"))
}

fn is_base(releases: &Releases) -> io::Result<bool> {
    match std::fs::read(releases.path().join(BASE_FILE)) {
        Ok(base) => Ok(base == identity().as_bytes()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Records this executable as the installed one.
pub fn record_base(releases: &Releases) {
    if let Err(error) = write_private(&Mirror::NONE, &releases.path().join(BASE_FILE), identity().as_bytes())
    {
        tracing::warn!(%error, "cannot record the installed release");
    }
}

/// Whether only this process's user can write to a path. Root must not run a file of the service's user.
pub fn is_own(path: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    path.symlink_metadata().is_ok_and(|file| file.uid() == user && file.mode() & 0o022 == 0)
}

/// Discards the staged releases if another executable was installed since. Returns whether one remains.
pub fn reconcile(releases: &Releases) -> bool {
    let old = releases.load();
    let is_staged = old.candidate.is_some() || !old.installed.is_empty();
    if !is_staged {
        return false;
    }
    match is_base(releases) {
        Ok(true) => return true,
        Ok(false) => {}
        Err(error) => {
            // The staged release may be the only one that can read the data.
            tracing::warn!(%error, "cannot identify the installed release; keeping the staged one");
            return true;
        }
    }
    tracing::warn!("the installed executable has changed; discarding the staged release");
    if let Err(error) = stead_release::forget_build(releases) {
        tracing::warn!(%error, "cannot delete the description of the staged release");
    }
    let mut state = State::default();
    let reason = "not installed: the restart was interrupted, or the installed executable has changed";
    state.last = old.candidate.map_or(old.last, |candidate| candidate.upgrade.failed(reason.into()));
    if releases.save_or_warn(&state) {
        releases.remove_unused(&state);
    }
    false
}

/// A release that supersedes this executable.
pub struct Staged {
    releases: Releases,
    release: Upgrade,
}

impl Staged {
    /// Looks in the command's data directory. It reads the arguments itself, because they may be too new to
    /// parse.
    pub fn find() -> Option<Self> {
        let data =
            data_option(std::env::args_os()).or_else(|| std::env::var_os("STEAD_DATA").map(Into::into));
        let releases = Releases::of(&data.unwrap_or_else(service::default_directory));
        let has_switched =
            std::env::var(SWITCHED_VARIABLE).is_ok_and(|id| id == std::process::id().to_string());
        if has_switched || !is_base(&releases).unwrap_or(false) {
            return None;
        }
        let release = releases.load().installed.pop()?;
        // A staged copy of the installed executable has the same identity.
        let is_staged =
            std::env::current_exe().ok()?.parent() == releases.path().canonicalize().ok().as_deref();
        (!is_staged).then_some(Self { releases, release })
    }

    /// Continues the command in the staged executable. Returns if this user must not run it, or cannot.
    pub fn switch(&self) {
        let executable = self.releases.executable(&self.release);
        let directory = self.releases.path();
        // The data directory's owner could replace `releases`.
        if is_own(&directory.join("..")) && is_own(directory) && is_own(&executable) {
            let mut arguments = std::env::args_os();
            let _ = std::process::Command::new(executable)
                .arg0(arguments.next().unwrap_or_default())
                .args(arguments)
                .env(SWITCHED_VARIABLE, std::process::id().to_string())
                .exec();
        }
    }

    /// The staged release's version.
    pub fn build(&self) -> Option<Build> {
        Build::staged(&self.releases)
    }

    /// Tells the user that the command is older than the node.
    pub fn notice(&self) -> String {
        let node = self.build().map_or("a newer release".into(), |build| build.to_string());
        format!(
            "note: this command is {}, but the node was upgraded to {node}; install that package to \
             update the command",
            build()
        )
    }
}

fn data_option(arguments: impl Iterator<Item = OsString>) -> Option<PathBuf> {
    let mut arguments = arguments.take_while(|argument| argument != "--");
    while let Some(argument) = arguments.next() {
        if argument == "--data" {
            return arguments.next().map(Into::into);
        }
        if let Some(path) = argument.to_str().and_then(|text| text.strip_prefix("--data=")) {
            return Some(path.into());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_error_does_not_discard_the_staged_release() {
        let data = tempfile::tempdir().unwrap();
        let releases = Releases::of(data.path());
        let base = releases.path().join(BASE_FILE);
        std::fs::create_dir_all(&base).unwrap();
        let mut state = State::default();
        state.installed.push(Upgrade::default());
        releases.save(&state).unwrap();
        assert!(reconcile(&releases));
        assert_eq!(releases.load().installed.len(), 1);

        std::fs::remove_dir(&base).unwrap();
        std::fs::write(&base, "another executable").unwrap();
        assert!(!reconcile(&releases));
        assert!(releases.load().installed.is_empty());
    }
}
