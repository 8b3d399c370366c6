//! Starts, restarts and stops one instance. Every step can be repeated, so a restarted node simply continues.

use super::Agent;
use super::devices::DISCONNECTED;
use super::gang::host_name;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_engine::{Container, logs};
use stead_module::Failure;
use stead_runtime::Backoff;
use stead_workload::{Image, Instance, Restart, State, Task, Workload};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

const RETRY: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// The time for every node to stop sending requests to an instance, and for those in flight to finish.
const DRAIN: Duration = Duration::from_secs(2);
const DEFAULT_STOP_MILLIS: u64 = 10_000;
/// A job whose container cannot be created this often ends with [`CANNOT_START`], which is Docker's code for it.
const MAX_JOB_ATTEMPTS: u32 = 3;
pub(super) const CANNOT_START: i32 = 125;

/// The state of an instance according to the event log.
#[derive(Clone, Copy, PartialEq)]
pub enum Wanted {
    Running,
    Stopped,
    /// It has ended or was given up, so it gets no grace period.
    Gone,
}

pub(super) enum StartError {
    /// Something that is not the instance's fault, such as a volume that another node still has.
    Waiting(String),
    Failed(io::Error),
}

impl From<io::Error> for StartError {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

impl From<Failure> for StartError {
    fn from(failure: Failure) -> Self {
        Self::Waiting(failure.message)
    }
}

pub struct Supervisor {
    pub(super) agent: Arc<Agent>,
    pub(super) id: String,
    pub(super) container: Container,
}

/// An instance with its decrypted task.
pub struct Assignment {
    pub workload: Workload,
    pub instance: Instance,
    pub task: Task,
    pub image: Image,
}

impl Supervisor {
    pub fn new(agent: Arc<Agent>, id: String) -> Self {
        Self { container: agent.engine.container(&id), agent, id }
    }

    /// The exit code, from the removal of the container until the log has it.
    fn result_file(&self) -> PathBuf {
        self.agent.root.join("results").join(&self.id)
    }

    pub(super) fn report(&self, state: State, message: impl Into<String>) {
        self.agent.observe(&self.id, |observed| (observed.state, observed.message) = (state, message.into()));
    }

    pub async fn supervise(
        self,
        assignment: Option<(Workload, Instance)>,
        mut wanted: watch::Receiver<Wanted>,
    ) {
        if let Some((workload, instance)) = assignment {
            let mut gone = wanted.clone();
            tokio::select! {
                () = Box::pin(self.live(workload, instance, &mut wanted)) => {}
                _ = gone.wait_for(|wanted| *wanted == Wanted::Gone) => {}
            }
        }
        self.clean_up().await;
        let _ = std::fs::remove_file(self.result_file());
    }

    /// Retries a failed read until the instance is stopped, because a finished job would otherwise run again.
    async fn stored_exit_code(&self, wanted: &watch::Receiver<Wanted>) -> Option<i32> {
        loop {
            match stead_engine::if_present(std::fs::read(self.result_file())) {
                Ok(bytes) => return String::from_utf8(bytes?).ok()?.parse().ok(),
                Err(error) => tracing::warn!(%error, instance = self.id, "cannot read an exit code"),
            }
            if *wanted.borrow() != Wanted::Running {
                return None;
            }
            sleep(RETRY).await;
        }
    }

    /// Runs the instance to its end. It never returns, because the result must stay until the log has it.
    async fn live(&self, workload: Workload, instance: Instance, wanted: &mut watch::Receiver<Wanted>) {
        let mut exit = self.stored_exit_code(wanted).await;
        let mut assignment = None;
        if exit.is_none() {
            let run = async {
                let loaded = assignment.insert(self.load(workload, instance).await);
                // A container of an earlier release has not claimed its layer.
                if self.container.directory.exists()
                    && let Err(StartError::Failed(error)) = self.claim_layer(loaded).await
                {
                    tracing::warn!(%error, instance = self.id, "cannot claim a writable layer");
                }
                match loaded.instance.is_one_off() {
                    true => self.run_one_off(loaded).await,
                    false => self.run_unless_suspended(loaded).await,
                }
            };
            let is_stopped = *wanted.borrow() != Wanted::Running;
            // An instance that was already stopping when the node started still gets its grace period.
            let stopped = async {
                sleep(if is_stopped && self.container.is_running() { RETRY } else { Duration::ZERO }).await;
                drop(wanted.wait_for(|wanted| *wanted != Wanted::Running).await);
            };
            exit = tokio::select! {
                code = run => Some(code),
                () = stopped => None,
            };
        }
        match (exit, &assignment) {
            (Some(code), _) => {
                let stored = std::fs::create_dir_all(self.agent.root.join("results"))
                    .and_then(|()| std::fs::write(self.result_file(), code.to_string()));
                stored.unwrap_or_else(|error| tracing::warn!(%error, "cannot store an exit code"));
            }
            (None, Some(assignment)) => self.stop(assignment).await,
            (None, None) => {}
        }
        self.clean_up().await;
        if assignment.is_some_and(|own| own.task.options.gang.is_some()) {
            // Otherwise, the next attempt could be placed on this node just before it shuts down.
            self.agent.suspension.ended().await;
        }
        self.agent.observe(&self.id, |observed| {
            (observed.state, observed.exit) =
                (if exit.is_some() { State::Exited } else { State::Stopped }, exit)
        });
        std::future::pending().await
    }

    async fn load(&self, workload: Workload, instance: Instance) -> Assignment {
        loop {
            match self.agent.scheduler.task(&workload, &instance).await {
                Ok(mut task) => {
                    let image = task.images.remove(stead_engine::architecture()).unwrap_or_default();
                    task.stop_signal = task
                        .stop_signal
                        .or(Some(image.stop_signal.clone()).filter(|signal| !signal.is_empty()));
                    // A service that joins another's network gets that service's name when it starts.
                    if workload.service_of(&instance).is_none_or(|service| service.network_owner().is_none())
                    {
                        task.hostname.get_or_insert_with(|| host_name(&instance));
                    }
                    if task.options.gang.is_some() {
                        self.configure_gang(&workload, &instance, &mut task);
                    }
                    let count = workload.service_of(&instance).map_or(0, |service| service.replicas);
                    let variables = [("STEAD_JOB_INDEX", instance.index), ("STEAD_JOB_COUNT", count)]
                        .into_iter()
                        .filter(|_| workload.kind.is_batch());
                    task.environment
                        .extend(variables.map(|(name, value)| (name.to_owned(), value.to_string())));
                    return Assignment { workload, instance, task, image };
                }
                Err(failure) => self.agent.observe(&self.id, |observed| observed.message = failure.message),
            }
            sleep(RETRY).await;
        }
    }

    async fn run_unless_suspended(&self, assignment: &Assignment) -> i32 {
        loop {
            let deadlines = tokio::select! {
                biased;
                deadlines = self.agent.turn_to_suspend(assignment) => deadlines,
                code = self.run(assignment) => return code,
            };
            // A job that exits with 0 on SIGTERM has not finished.
            if let Err(error) = self.container.discard_exit_code() {
                tracing::warn!(%error, "cannot discard an exit code");
            }
            let _ = timeout_at(deadlines.kill, self.stop(assignment)).await;
            self.clean_up().await;
            self.report(State::Preparing, "its node is shutting down");
            self.agent.suspension.ended().await;
        }
    }

    /// Returns the final exit code.
    async fn run(&self, assignment: &Assignment) -> i32 {
        let (task, mut restarts, mut failures) = (&assignment.task, 0, 0);
        let mut is_started = self.container.is_running() || self.container.exit_code().is_some();
        loop {
            let began = Instant::now();
            let problem = match if std::mem::take(&mut is_started) {
                Ok(())
            } else if self.was_interrupted(assignment) {
                return self.interrupt(assignment, "its node was shut down or rebooted");
            } else {
                self.start(assignment).await
            } {
                Err(StartError::Waiting(reason)) => {
                    self.report(State::Preparing, reason);
                    sleep(RETRY).await;
                    continue;
                }
                Err(StartError::Failed(error)) => {
                    let _ = logs::Writer::open(&self.agent.log_directory(assignment))
                        .map(|mut log| log.line(&format!("stead: {error}")));
                    if assignment.workload.kind.is_batch() && restarts + 1 >= MAX_JOB_ATTEMPTS {
                        return CANNOT_START;
                    }
                    error.to_string()
                }
                Ok(()) => match self.watch(assignment).await {
                    Err(problem) if assignment.task.options.gang.is_some() => {
                        return self.interrupt(assignment, problem);
                    }
                    Err(problem) => problem.to_owned(),
                    Ok(code) => {
                        let may_restart = task.restart == Restart::Always
                            || (task.restart == Restart::Failure && code != 0);
                        if !may_restart || task.max_restarts.is_some_and(|limit| restarts >= limit) {
                            self.report(State::Stopping, "");
                            return code;
                        }
                        self.agent.observe(&self.id, |observed| observed.exit = Some(code));
                        format!("exited with code {code}")
                    }
                },
            };
            restarts += 1;
            // The problem may quote the task, so only the instance's status has it.
            tracing::info!(instance = self.id, "restarting an instance");
            failures = if began.elapsed() > MAX_BACKOFF { 1 } else { failures + 1 };
            self.agent.observe(&self.id, |observed| {
                (observed.state, observed.restarts, observed.message) = (State::Restarting, restarts, problem)
            });
            sleep(Backoff::new(RETRY, MAX_BACKOFF).delay(failures, &self.agent.host().context().rng)).await;
        }
    }

    /// Returns the exit code, or why the instance was interrupted.
    async fn watch(&self, assignment: &Assignment) -> Result<i32, &'static str> {
        let problem = tokio::select! {
            biased;
            () = self.container.wait() => return match self.has_lost_device(assignment).await {
                true => Err(DISCONNECTED),
                false => self.container.exit_code().ok_or("its shim was killed"),
            },
            () = self.device_failure(assignment) => {
                self.stop(assignment).await;
                DISCONNECTED
            }
            () = self.container.layer_failure() => "its writable layer has failed, because the disk was full",
            () = self.check_health(assignment) => "its health check has ended",
            () = self.agent.volume_failure(&self.id) => "its volume has failed; check the free disk space",
            () = self.bucket_failure() => "the mount of its bucket has ended",
            problem = self.agent.network_failure(assignment, &self.container) => problem,
        };
        self.container.signal("KILL").await;
        self.container.wait().await;
        Err(problem)
    }

    async fn stop(&self, Assignment { workload, instance, task, .. }: &Assignment) {
        self.report(State::Stopping, "");
        if !self.container.is_running() {
            return;
        }
        if let Some(servers) = self.agent.scheduler.model_servers(workload) {
            servers.drain(&self.id).await;
        } else if workload.service_of(instance).is_some_and(|service| !service.stop_first)
            && !workload.kind.is_batch()
        {
            sleep(DRAIN).await;
        }
        match self.agent.driver(workload.kind) {
            Some(driver) => driver.shut_down(&self.container, task).await,
            None => self.container.signal("TERM").await,
        }
        let _ = timeout(
            Duration::from_millis(task.stop_millis.unwrap_or(DEFAULT_STOP_MILLIS)),
            self.container.wait(),
        )
        .await;
    }

    pub(super) async fn remove_children(&self) -> io::Result<()> {
        self.unmount_buckets().await?;
        for child in self.agent.engine.containers()? {
            if child.starts_with(&format!("{}.", self.id)) {
                self.agent.engine.container(&child).remove().await?;
            }
        }
        Ok(())
    }

    /// Removes everything but its log and a claimed layer. The container's directory goes last, because it marks unfinished work.
    async fn clean_up(&self) {
        loop {
            let steps = async {
                self.end_one_off().await;
                if self.container.try_is_running()? {
                    self.container.signal("KILL").await;
                    // A process that waits for a fenced volume cannot die before the volume does.
                    self.agent.abandon_volumes(&self.id).await?;
                    self.container.wait().await;
                }
                self.remove_children().await?;
                self.release_devices().await;
                self.agent.release_volumes(&self.id).await?;
                self.agent.disconnect(&self.container).await?;
                self.container.remove().await
            };
            match steps.await {
                Ok(()) => return,
                Err(error) => {
                    tracing::warn!(%error, instance = self.id, "cannot clean up an instance; retrying");
                    self.report(State::Stopping, error.to_string());
                }
            }
            sleep(RETRY).await;
        }
    }
}
