//! Runs the release that `stead cluster upgrade` has staged, as a child of the installed executable.
//!
//! The launcher keeps the process id that the service manager knows. It forwards stop signals to the node,
//! and the node's readiness to systemd.

use crate::failure::{FAILED, Failure, OK};
use crate::restart::{self, Handover};
use crate::{codes, service, staged};
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};
use sd_notify::NotifyState;
use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use stead_cli::signals::StopSignals;
use stead_release::{Candidate, Launcher, Releases, Role};
use tokio::net::UnixDatagram;
use tokio::process::Command;

/// Set for the launcher's child, to a [`Launch`] in JSON. Launchers and children of different releases
/// exchange it.
const VARIABLE: &str = "_STEAD_LAUNCH";
const NOTIFY_VARIABLE: &str = "NOTIFY_SOCKET";
/// The exit code of a child that has stopped on request. With 0, it asks the launcher to try a candidate.
const STOPPED: u8 = 99;

#[derive(Serialize, Deserialize)]
struct Launch {
    /// Grandchildren inherit the variable, so it counts only in a child of this process.
    launcher: u32,
    trial: Option<Candidate>,
}

fn launch() -> Option<Launch> {
    let launch: Launch = serde_json::from_str(&std::env::var(VARIABLE).ok()?).ok()?;
    (launch.launcher == std::os::unix::process::parent_id()).then_some(launch)
}

/// Whether the launcher started this process.
pub fn is_child() -> bool {
    launch().is_some()
}

/// The candidate that this process runs as.
pub fn trial() -> Option<Candidate> {
    launch()?.trial
}

/// The exit code of a node that was asked to stop, and would otherwise exit with `code`.
pub fn stop_code(code: u8) -> u8 {
    if is_child() { STOPPED } else { code }
}

struct Member {
    notify_socket: Option<PathBuf>,
}

impl Role for Member {
    type Guard = ();
    /// The release may have written data that its predecessor cannot read. The service manager restarts it.
    const ROLLS_BACK_AFTER_TRIAL: bool = false;
    const STOPPED: Option<i32> = Some(STOPPED as i32);

    #[allow(unsafe_code)] // only `pre_exec` can set the signal before a broken release runs
    fn configure(&self, command: &mut Command, trial: Option<&Candidate>) -> io::Result<()> {
        let launch = Launch { launcher: std::process::id(), trial: trial.cloned() };
        // In the launcher's process group, the node would receive each Ctrl-C twice.
        command.env(VARIABLE, serde_json::to_string(&launch)?).process_group(0);
        command.envs(self.notify_socket.iter().map(|path| (NOTIFY_VARIABLE, path)));
        let launcher = Pid::from_raw(launch.launcher.cast_signed());
        // Only the node dies with the launcher. Containers and their shims do not inherit the signal.
        let die_with_launcher = move || {
            set_parent_process_death_signal(Some(Signal::KILL))?;
            match getppid() == launcher {
                true => Ok(()),
                false => Err(io::ErrorKind::Interrupted.into()),
            }
        };
        // SAFETY: the closure makes two system calls, and neither allocates nor locks.
        unsafe { command.pre_exec(die_with_launcher) };
        Ok(())
    }
}

/// Becomes the launcher if the data directory has a staged release, and returns the exit code.
///
/// It must run on the main thread, because the kernel kills the child when the thread that started it ends.
pub async fn run_if_needed(data: &Path, signals: &mut StopSignals) -> Result<Option<u8>, Failure> {
    let releases = Releases::of(data);
    if is_child() || !staged::is_own(releases.path()) {
        return Ok(None);
    }
    let next = format!("to run the installed release instead, delete {}", releases.path().display());
    let failed = |error| Failure::io("cannot start the staged release", &error).next(&next);
    let lock = File::create(releases.path().join("lock")).map_err(failed)?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::Error(error) => failed(error),
        TryLockError::WouldBlock => {
            Failure::new(codes::LOCKED, format!("another node is using {}", data.display()))
        }
    })?;
    if !staged::reconcile(&releases) {
        return Ok(None);
    }
    Handover::store(Handover::received(&releases).as_ref(), &releases);
    let notify_socket = std::env::var_os(NOTIFY_VARIABLE).map(|_| releases.path().join("notify"));
    let notifications = notify_socket.as_deref().map(bind).transpose().map_err(failed)?;
    let shims = restart::inherited_children();
    let mut launcher = Launcher::new(releases, Member { notify_socket }).map_err(failed)?;
    let background = async { tokio::join!(restart::reap(shims), forward(notifications)) };
    tokio::select! {
        status = launcher.supervise() => return Ok(Some(exit_code(status.map_err(failed)?))),
        _ = signals.next() => {}
        _ = background => {}
    }
    service::notify(&[NotifyState::Stopping]);
    if launcher.is_testing() {
        launcher.stop().await;
        return Ok(Some(OK));
    }
    loop {
        tokio::select! {
            status = launcher.terminate() => return Ok(Some(status.map_or(OK, exit_code))),
            _ = signals.next() => {}
        }
    }
}

fn exit_code(status: ExitStatus) -> u8 {
    use std::os::unix::process::ExitStatusExt;
    match status.code().map(|code| code as u8) {
        Some(STOPPED) => OK,
        Some(code) => code,
        // The node had not installed its signal handlers yet.
        None if status.signal() == Some(libc::SIGTERM) => OK,
        None => FAILED,
    }
}

fn bind(path: &Path) -> io::Result<UnixDatagram> {
    let _ = std::fs::remove_file(path);
    UnixDatagram::bind(path)
}

/// Passes on the node's notifications, because systemd accepts only those of the main process. Never returns.
async fn forward(socket: Option<UnixDatagram>) {
    let mut buffer = [0; 4096];
    while let Some(socket) = &socket
        && let Ok(length) = socket.recv(&mut buffer).await
    {
        // `STOPPING=1` is omitted: after a rollback, the service continues.
        for line in String::from_utf8_lossy(&buffer[..length]).lines() {
            match line.split_once('=') {
                Some(("READY", "1")) => service::notify(&[NotifyState::Ready]),
                Some(("STATUS", text)) => service::notify(&[NotifyState::Status(text)]),
                _ => {}
            }
        }
    }
    std::future::pending().await
}
