//! Runs the current release as a child process, and rolls back a release that fails.

use crate::{Candidate, Releases, State, Upgrade, UpgradeState};
use rustix::process::{Pid, Signal, kill_process};
use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

/// An installed release is rolled back after this many consecutive runs shorter than [`STABLE_AFTER`].
const MAX_CRASHES: u32 = 3;
const STABLE_AFTER: Duration = Duration::from_mins(10);
const RESTART_DELAY: Duration = Duration::from_secs(1);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The differences between the programs that a [`Launcher`] runs.
pub trait Role {
    /// Lives as long as the child.
    type Guard;
    /// Whether a release that has passed its trial is restarted when it exits, and rolled back if it keeps
    /// exiting. Otherwise the launcher exits with it.
    const ROLLS_BACK_AFTER_TRIAL: bool;
    /// The exit code of a child that an operator has stopped. It ends the launcher even during a trial.
    const STOPPED: Option<i32>;

    /// Sets up a child. It must tell the child whether it is on `trial`, and ensure that it dies with the
    /// launcher.
    fn configure(&self, command: &mut Command, trial: Option<&Candidate>) -> io::Result<Self::Guard>;
}

/// Runs releases with this process's arguments. The caller must hold a lock on the releases.
pub struct Launcher<R: Role> {
    role: R,
    releases: Releases,
    original: PathBuf,
    child: Option<(Child, R::Guard)>,
    /// The child's release, if it started on trial.
    trial: Option<Upgrade>,
}

impl<R: Role> Launcher<R> {
    /// A launcher that runs this executable while no release is installed.
    pub fn new(releases: Releases, role: R) -> io::Result<Self> {
        Ok(Self { role, releases, original: std::env::current_exe()?, child: None, trial: None })
    }

    /// Runs releases until one exits and is not restarted. After a cancellation, stop the child.
    pub async fn supervise(&mut self) -> io::Result<ExitStatus> {
        let (mut state, mut crashes) = (self.releases.load(), 0);
        loop {
            if let Some(candidate) = state.candidate.take() {
                let upgrade = &candidate.upgrade;
                state.last = upgrade.failed("rolled back: the test was interrupted".into());
                if self.releases.save_or_warn(&state) {
                    let reason = match self.test(&candidate).await {
                        Some(Ok(status)) if R::STOPPED.is_some() && status.code() == R::STOPPED => {
                            return Ok(status);
                        }
                        Some(result) => describe(result),
                        None => format!("did not pass its health checks within {} s", time_limit(upgrade)),
                    };
                    (state, crashes) = (self.releases.load(), 0);
                    if state.last.rollout == upgrade.rollout && state.last.state == UpgradeState::Failed {
                        self.record_rollback(&mut state, upgrade, reason);
                    }
                    continue;
                }
            }
            let (started, current) = (Instant::now(), state.installed.last().cloned());
            let result = self.run(current.as_ref(), None).await;
            self.stop().await;
            state = self.releases.load();
            if state.candidate.is_some() && result.as_ref().is_ok_and(ExitStatus::success) {
                continue;
            }
            let Some(current) = current.filter(|_| R::ROLLS_BACK_AFTER_TRIAL) else {
                return result;
            };
            crashes = if started.elapsed() < STABLE_AFTER { crashes + 1 } else { 0 };
            if crashes == MAX_CRASHES {
                crashes = 0;
                state.installed.pop();
                self.record_rollback(&mut state, &current, describe(result));
            }
            sleep(RESTART_DELAY).await;
        }
    }

    /// Runs a candidate until it exits. Returns `None` if it misses its deadline.
    async fn test(&mut self, candidate: &Candidate) -> Option<io::Result<ExitStatus>> {
        let (releases, upgrade) = (self.releases.clone(), &candidate.upgrade);
        let passed = async {
            sleep(Duration::from_secs(time_limit(upgrade))).await;
            releases.load().installed.contains(upgrade)
        };
        let result = tokio::select! {
            result = self.run(Some(upgrade), Some(candidate)) => Some(result),
            false = passed => None,
        };
        self.stop().await;
        result
    }

    async fn run(&mut self, release: Option<&Upgrade>, trial: Option<&Candidate>) -> io::Result<ExitStatus> {
        let program = release.map_or(self.original.clone(), |release| self.releases.executable(release));
        let mut command = Command::new(&program);
        let guard = self.role.configure(command.args(std::env::args_os().skip(1)), trial)?;
        let child = command.spawn()?;
        self.trial = trial.map(|candidate| candidate.upgrade.clone());
        self.child.insert((child, guard)).0.wait().await
    }

    /// Whether the child is a candidate that has not passed its trial. It may be hanging.
    pub fn is_testing(&self) -> bool {
        let installed = self.releases.load().installed;
        self.trial.as_ref().is_some_and(|trial| !installed.contains(trial))
    }

    /// Sends SIGTERM to the child, and waits for its exit without a timeout. Returns `None` if there is no
    /// child.
    pub async fn terminate(&mut self) -> Option<ExitStatus> {
        let (child, _) = self.child.as_mut()?;
        if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process(pid, Signal::TERM);
        }
        child.wait().await.ok()
    }

    /// Lets the child drain its connections, and kills it after a timeout.
    pub async fn stop(&mut self) {
        let _ = timeout(STOP_TIMEOUT, self.terminate()).await;
        if let Some((mut child, _guard)) = self.child.take() {
            let _ = child.kill().await;
        }
    }

    fn record_rollback(&self, state: &mut State, upgrade: &Upgrade, reason: String) {
        let message = format!("rolled back: the new executable {reason}");
        tracing::error!(sha256 = upgrade.sha256, "{message}");
        state.last = upgrade.failed(message);
        self.releases.save_or_warn(state);
    }
}

fn time_limit(upgrade: &Upgrade) -> u64 {
    upgrade.soak_secs.saturating_add(upgrade.timeout_secs)
}

fn describe(result: io::Result<ExitStatus>) -> String {
    match result {
        Ok(status) => format!("stopped ({status})"),
        Err(error) => format!("cannot start: {error}"),
    }
}
