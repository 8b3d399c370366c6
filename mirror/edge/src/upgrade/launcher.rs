//! Runs the current release as a child process, and rolls back a release that fails.

use super::{Candidate, STATE_FILE, State, TRIAL_VARIABLE, failed, releases, save};
use crate::store::Store;
use rustix::process::{Pid, Signal, kill_process};
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;
use stead_mirror_fleet::{Upgrade, UpgradeState};
use stead_mirror_sync::ProcessGroup;
use stead_module::failure::{FAILED, Failure, OK};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

/// An installed release is rolled back after this many consecutive runs shorter than [`STABLE_AFTER`].
const MAX_CRASHES: u32 = 3;
const STABLE_AFTER: Duration = Duration::from_mins(10);
const RESTART_DELAY: Duration = Duration::from_secs(1);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether this process is a child of [`launch`].
pub fn is_launched() -> bool {
    std::env::var_os(TRIAL_VARIABLE).is_some()
}

/// Runs releases with this process's arguments until `stop` completes, or the original executable exits.
/// Returns the exit code.
pub async fn launch(data: &Path, stop: impl Future<Output = ()>) -> Result<u8, Failure> {
    // Refuse a directory that is in use or belongs to a member. The child takes this lock.
    drop(Store(data.into()).lock()?);
    let cannot_start = |error| Failure::io("cannot start the edge", &error);
    let mut launcher = Launcher {
        store: releases(data),
        original: std::env::current_exe().map_err(cannot_start)?,
        child: None,
    };
    let _lock = launcher.store.lock()?;
    tokio::select! {
        result = launcher.supervise() => return result.map_err(cannot_start),
        () = stop => {}
    }
    launcher.stop().await;
    Ok(OK)
}

struct Launcher {
    store: Store,
    original: PathBuf,
    child: Option<(Child, ProcessGroup)>,
}

impl Launcher {
    fn load(&self) -> State {
        self.store.load_or_default(STATE_FILE)
    }

    async fn supervise(&mut self) -> io::Result<u8> {
        let (mut state, mut crashes) = (self.load(), 0);
        loop {
            if let Some(candidate) = state.candidate.take() {
                state.last = failed(&candidate.upgrade, "rolled back: the test was interrupted".into());
                if save(&self.store, &state).await {
                    let reason = self.test(&candidate).await;
                    (state, crashes) = (self.load(), 0);
                    if state.last.rollout == candidate.upgrade.rollout
                        && state.last.state == UpgradeState::Failed
                    {
                        self.record_rollback(&mut state, &candidate.upgrade, reason).await;
                    }
                    continue;
                }
            }
            let (started, current) = (Instant::now(), state.installed.last().cloned());
            let result = self.run(current.as_ref(), None).await;
            self.stop().await;
            state = self.load();
            if state.candidate.is_some() && result.as_ref().is_ok_and(ExitStatus::success) {
                continue;
            }
            let Some(current) = current else {
                return Ok(result?.code().map_or(FAILED, |code| code as u8));
            };
            crashes = if started.elapsed() < STABLE_AFTER {
                crashes + 1
            } else {
                0
            };
            if crashes == MAX_CRASHES {
                crashes = 0;
                state.installed.pop();
                self.record_rollback(&mut state, &current, describe(result)).await;
            }
            sleep(RESTART_DELAY).await;
        }
    }

    /// Runs a candidate until it exits or misses its deadline, and returns which of the two happened.
    async fn test(&mut self, candidate: &Candidate) -> String {
        let (store, upgrade) = (self.store.clone(), &candidate.upgrade);
        let limit = upgrade.soak_secs.saturating_add(upgrade.timeout_secs);
        let passed = async {
            sleep(Duration::from_secs(limit)).await;
            store
                .load_or_default::<State>(STATE_FILE)
                .installed
                .contains(upgrade)
        };
        let reason = tokio::select! {
            result = self.run(Some(upgrade), Some(candidate)) => describe(result),
            false = passed => format!("did not pass its health checks within {limit} s"),
        };
        self.stop().await;
        reason
    }

    async fn run(&mut self, release: Option<&Upgrade>, trial: Option<&Candidate>) -> io::Result<ExitStatus> {
        let program = release.map_or(self.original.clone(), |release| {
            self.store.0.join(&release.sha256)
        });
        let group = ProcessGroup::new()?;
        let child = Command::new(program)
            .args(std::env::args_os().skip(1))
            .env(TRIAL_VARIABLE, serde_json::to_string(&trial)?)
            .process_group(group.id())
            .spawn()?;
        self.child.insert((child, group)).0.wait().await
    }

    /// Lets the child drain its connections, and then kills what is left of its process group.
    async fn stop(&mut self) {
        if let Some((mut child, _group)) = self.child.take()
            && let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed()))
        {
            let _ = kill_process(pid, Signal::TERM);
            if timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
                let _ = child.kill().await;
            }
        }
    }

    async fn record_rollback(&self, state: &mut State, upgrade: &Upgrade, reason: String) {
        let message = format!("rolled back: the new executable {reason}");
        tracing::error!(sha256 = upgrade.sha256, "{message}");
        state.last = failed(upgrade, message);
        save(&self.store, state).await;
    }
}

fn describe(result: io::Result<ExitStatus>) -> String {
    match result {
        Ok(status) => format!("stopped ({status})"),
        Err(error) => format!("cannot start: {error}"),
    }
}
