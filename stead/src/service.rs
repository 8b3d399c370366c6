//! Running under systemd: readiness, keeping secrets out of logs, and finding the service's data directory.

pub mod standard_ports;
pub mod unit;

use crate::codes::{Code, Page};
use crate::directory;
use crate::failure::Failure;
use rustix::process::geteuid;
use sd_notify::NotifyState;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The error page of `stead service`.
pub const ERROR: Page = Page {
    code: Code(440),
    title: "The system service cannot be set up",
    meaning: "`stead service` could not install, start or remove the systemd unit. It requires root and systemd.",
    next: "Check `systemctl status stead` and `journalctl -u stead`, then repeat the command.",
};

/// The service's status text while it waits to join; the approval code follows.
pub const WAITING: &str = "Waiting for approval: stead approve ";

/// Sends a state change to the service manager, if there is one.
pub fn notify(state: &[NotifyState]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

/// Whether systemd is shutting the machine down, or is stopping this service without a restart.
pub async fn is_final_stop() -> bool {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
    if !sd_notify::booted().unwrap_or(false) {
        return false;
    }
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let own = groups.split(['/', '\n']).rfind(|name| name.ends_with(".service"));
    let mut list = stead_engine::programs::command("systemctl", ["list-jobs", "--no-legend", "--full"]);
    match tokio::time::timeout(TIMEOUT, list.output()).await {
        Ok(Ok(jobs)) if jobs.status.success() => String::from_utf8_lossy(&jobs.stdout).lines().any(|job| {
            match job.split_whitespace().collect::<Vec<_>>()[..] {
                [_, "shutdown.target", "start", ..] => true,
                [_, unit, "stop", ..] => Some(unit) == own,
                _ => false,
            }
        }),
        // D-Bus may have stopped already. Stopping workloads without need loses no data.
        _ => true,
    }
}

/// Whether standard output goes to a log, which must not receive the root secret or a sign-in link.
pub fn hides_secrets() -> bool {
    // Child processes inherit JOURNAL_STREAM, so it counts only if it identifies this process's output.
    let journal = std::env::var("JOURNAL_STREAM").is_ok_and(|stream| {
        rustix::fs::fstat(std::io::stdout())
            .is_ok_and(|stat| stream == format!("{}:{}", stat.st_dev, stat.st_ino))
    });
    journal || std::env::var_os("STEAD_HIDE_SECRETS").is_some_and(|value| !value.is_empty() && value != "0")
}

/// The data directory without `--data`: the service's for root and for the service's user, else the user's own.
pub fn default_directory() -> PathBuf {
    unit::data_directory()
        .filter(|data| geteuid().is_root() || directory::is_own(data))
        .unwrap_or_else(directory::default_path)
}

/// The file that exists once the service that runs the node in `data` has had a cluster. `None` without a service.
pub fn cluster_record(data: &Path) -> Option<PathBuf> {
    if let Some(file) = std::env::var_os(unit::RECORD_VARIABLE).filter(|file| !file.is_empty()) {
        return Some(file.into());
    }

    let is_service = unit::data_directory().is_some_and(|service| service == data);
    (is_service && unit::predates_record()).then(|| unit::PATH.into())
}

/// Restarts the command as the service's user if root is about to open the service's directory.
/// The service could not read files that root creates there.
pub fn run_as_owner(data: &Path) -> Result<(), Failure> {
    let is_service = geteuid().is_root() && unit::data_directory().is_some_and(|service| service == data);
    let Some(owner) = data.metadata().ok().filter(|owner| is_service && owner.uid() != 0) else {
        return Ok(());
    };
    let kept = ["STEAD_DATA", "SUDO_USER", "RUST_LOG", "PATH", "TERM", "TZ", "NO_COLOR"];
    let error = Command::new("/proc/self/exe")
        .arg0("stead")
        .args(std::env::args_os().skip(1))
        .env_clear()
        .envs(std::env::vars_os().filter(|(name, _)| kept.iter().any(|kept| name == kept)))
        .uid(owner.uid())
        .gid(owner.gid())
        .exec();
    Err(Failure::io("cannot switch to the service's user", &error))
}

/// Replaces the next step of a failure to find a node in `data`, if this machine runs Stead as a service.
pub fn suggest(failure: Failure, data: &Path) -> Failure {
    match unit::data_directory().filter(|service| service.exists()) {
        Some(service) if service == data => failure.next("start it with `sudo systemctl start stead`"),
        Some(_) if !geteuid().is_root() && data == directory::default_path() => {
            failure.next("to use this machine's Stead service, run the command with sudo")
        }
        _ => failure,
    }
}

/// Replaces the advice to change the owner of the service's directory, which would break the service.
pub fn explain_owner(failure: Failure) -> Failure {
    let names = |data: PathBuf| failure.message.starts_with(&format!("{} ", data.display()));
    if failure.is(crate::codes::OWNER) && geteuid().is_root() && unit::data_directory().is_some_and(names) {
        return failure.next(
            "start the service with `systemctl start stead`, or run this command with `sudo -u stead`",
        );
    }
    failure
}
