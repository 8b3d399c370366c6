//! Each node's worker: stages the package, restarts in its turn, and confirms the new release.

use crate::build::Build;
use crate::service::{Local, POLL_INTERVAL, Upgrades};
use crate::state::{Rollout, Snapshot};
use std::sync::Arc;
use stead_module::Failure;
use stead_module::files::write_private;
use stead_release::{Candidate, State, Upgrade, UpgradeReport, UpgradeState};
use stead_runtime::blocking;
use tokio::time::{Instant, sleep};

struct Agent {
    upgrades: Arc<Upgrades>,
    state: State,
}

pub async fn run(upgrades: Arc<Upgrades>, trial: Option<Candidate>) {
    let state = upgrades.releases.load();
    let mut agent = Agent { upgrades, state };
    if let Some(Candidate { upgrade, .. }) = agent.state.candidate.take() {
        agent.state.last = upgrade.failed("not installed: the launcher did not start the release".into());
        agent.save().await;
    }
    // `stead restart` keeps the launcher's variable after the trial.
    if let Some(Candidate { upgrade, .. }) = trial
        && !agent.state.installed.contains(&upgrade)
    {
        agent.test(upgrade).await;
    }
    agent.reset();
    loop {
        sleep(POLL_INTERVAL).await;
        if let Ok(snapshot) = agent.upgrades.read_local() {
            agent.upgrades.update_metrics(&snapshot);
            if agent.follow(&snapshot).await {
                return agent.upgrades.restart.request();
            }
        }
    }
}

impl Agent {
    async fn save(&self) -> bool {
        let (releases, state) = (self.upgrades.releases.clone(), self.state.clone());
        blocking(move || releases.save_or_warn(&state)).await
    }

    fn publish(&self, report: UpgradeReport, staged: Option<Upgrade>) {
        *self.upgrades.local.lock() = Local { report, staged };
    }

    /// Reports the last outcome, and deletes a staged executable.
    fn reset(&self) {
        self.upgrades.releases.remove_unused(&self.state);
        self.publish(self.state.last.clone(), None);
    }

    async fn finish(&mut self, outcome: UpgradeReport) {
        if let Some(error) = &outcome.error {
            tracing::warn!(error, "cannot upgrade");
        }
        (self.state.candidate, self.state.last) = (None, outcome);
        self.save().await;
        self.reset();
    }

    /// Takes this node's next step in the rollout. Returns whether the node must restart.
    async fn follow(&mut self, snapshot: &Snapshot) -> bool {
        let rollout = snapshot.running().filter(|rollout| rollout.id != self.state.last.rollout);
        let staged = self.upgrades.local.lock().staged.clone();
        match (rollout, staged) {
            (None, None) => {}
            (Some(rollout), None) => self.stage(rollout, snapshot).await,
            (Some(rollout), Some(upgrade)) if upgrade.rollout == rollout.id => {
                if !self.is_own_turn(rollout) {
                    return false;
                }
                let may_restart = self.may_restart(rollout).await.unwrap_or_else(|failure| {
                    tracing::warn!(error = failure.message, "cannot check that a restart is safe; retrying");
                    false
                });
                if !may_restart {
                    return false;
                }
                self.state.candidate = Some(Candidate::new(upgrade.clone(), 0));
                if self.save().await {
                    tracing::info!(version = rollout.version, "restarting to upgrade");
                    return true;
                }
                self.finish(upgrade.failed("not installed: cannot write to releases/".into())).await;
            }
            (_, Some(_)) => self.reset(),
        }
        false
    }

    async fn stage(&mut self, rollout: &Rollout, snapshot: &Snapshot) {
        // A node that is catching up with the log may see a rollout that has ended.
        let current = self.upgrades.read().await;
        if let Err(error) = &current {
            tracing::warn!(%error, "cannot confirm that the upgrade is running; retrying");
        }
        if !current.is_ok_and(|current| current.running().is_some_and(|running| running.id == rollout.id)) {
            return;
        }
        self.publish(rollout.upgrade().progress(UpgradeState::Downloading), None);
        let installed = self.state.installed.last().map(|release| release.sha256.clone());
        match self.upgrades.stage(rollout, &snapshot.packages).await {
            Ok(upgrade) if Some(&upgrade.sha256) == installed.as_ref() => {
                self.finish(upgrade.progress(UpgradeState::Installed)).await;
            }
            Ok(upgrade) => self.publish(upgrade.progress(UpgradeState::Pending), Some(upgrade)),
            Err(Failure { message, .. }) => {
                self.finish(rollout.upgrade().failed(format!("not installed: {message}"))).await;
            }
        }
    }

    fn is_own_turn(&self, rollout: &Rollout) -> bool {
        rollout.current.as_ref() == Some(&self.upgrades.host.context().node.0)
    }

    /// Repeats the leader's checks, because its decision may be old, and then confirms it with a quorum.
    async fn may_restart(&self, rollout: &Rollout) -> Result<bool, Failure> {
        Ok(self.upgrades.survey().await?.blocker(rollout).is_none()
            && self.upgrades.read().await?.running() == Some(rollout))
    }

    /// Accepts the running release once it has stayed healthy. The launcher enforces the deadline.
    async fn test(&mut self, upgrade: Upgrade) {
        self.publish(upgrade.progress(UpgradeState::Testing), None);
        let (mut healthy_since, mut last_problem) = (None, None);
        loop {
            sleep(POLL_INTERVAL).await;
            let problem = self.problem().await.unwrap_or_else(|failure| Some(failure.message));
            if problem.is_some() {
                healthy_since = None;
                if problem != last_problem {
                    tracing::warn!(problem, "the new release is not healthy yet");
                }
            } else if healthy_since.get_or_insert_with(Instant::now).elapsed().as_secs() >= upgrade.soak_secs
            {
                break;
            }
            last_problem = problem;
        }
        self.state.accept(upgrade);
        while !self.save().await {
            sleep(POLL_INTERVAL).await;
        }
        let path = Build::staged_path(&self.upgrades.releases);
        let json = serde_json::json!(self.upgrades.build).to_string();
        if let Err(error) =
            blocking(move || write_private(&stead_module::Mirror::NONE, &path, json.as_bytes())).await
        {
            tracing::warn!(%error, "cannot record the version of the new release");
        }
        tracing::info!("the new release passed its trial");
    }

    /// A healthy node has started all modules, has caught up with a quorum, and has no new finding.
    async fn problem(&self) -> Result<Option<String>, Failure> {
        if !self.upgrades.restart.is_supported() {
            return Ok(Some("the node is starting".into()));
        }
        let snapshot = self.upgrades.read().await?;
        self.upgrades.update_metrics(&snapshot);
        let warnings = self.upgrades.warnings().await?;
        Ok(match &snapshot.rollout {
            Some(rollout) => rollout.new_warning(&warnings).map(|warning| warning.what.clone()),
            None => Some("the log has no record of the upgrade".into()),
        })
    }
}
