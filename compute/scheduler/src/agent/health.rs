//! Decides whether a running instance is ready for traffic.

use super::supervisor::{Assignment, Supervisor};
use std::time::Duration;
use stead_engine::{probe, wait_until_started};
use stead_workload::{Condition, Phase, State};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// Without a health check, an instance must run this long, so that a rollout notices an immediate crash.
const MIN_UPTIME: Duration = Duration::from_secs(2);
/// The interval until the first success, if no other service waits for it.
const STARTUP_INTERVAL: Duration = Duration::from_secs(1);
/// Docker's default interval and timeout.
const DEFAULT_DURATION: Duration = Duration::from_secs(30);
const DEFAULT_START_INTERVAL: Duration = Duration::from_secs(5);
const MIN_MILLIS: u64 = 100;

/// As in Docker, zero selects the default.
fn duration(millis: Option<u64>) -> Option<Duration> {
    let millis = millis.filter(|millis| *millis > 0)?;
    Some(Duration::from_millis(millis.max(MIN_MILLIS)))
}

impl Assignment {
    /// The delay before each check until the first success.
    fn startup_delay(&self, interval: Duration, of_image: Option<u64>, in_start_period: bool) -> Duration {
        let start_interval = duration(self.task.options.health_start_interval_millis.or(of_image));
        let mut services = self.workload.services();
        let name = &self.instance.service;
        let is_awaited = services.any(|(_, other)| other.depends_on.get(name) == Some(&Condition::Healthy));
        // A check can pass too early, as `pg_isready` does against the temporary server that initializes a
        // database. Dependents therefore need Docker's schedule in a rollout, but not in a failover.
        let follows_docker = is_awaited && self.workload.status.phase == Phase::Pending;
        let delay = match start_interval {
            Some(delay) if in_start_period => return delay,
            _ if !follows_docker => return interval.min(STARTUP_INTERVAL),
            _ if in_start_period => DEFAULT_START_INTERVAL,
            _ => DEFAULT_DURATION,
        };
        // A chain of dependencies must fit into the rollout's time limit.
        let rollout_secs = self.workload.current().map_or(0, |revision| revision.timeout_secs);
        let limit = Duration::from_secs(rollout_secs / 10).max(STARTUP_INTERVAL);
        interval.min(delay).min(limit)
    }
}

impl Supervisor {
    async fn image_start_interval(&self, assignment: &Assignment) -> Option<u64> {
        let images = self.agent.host().require::<stead_images::Images>().ok()?;
        let read = images.start_interval_millis(&self.agent.scheduler.system, &assignment.image);
        // A slow registry must not delay a failover.
        let Ok(Ok(millis)) = timeout(DEFAULT_START_INTERVAL, Box::pin(read)).await else {
            tracing::warn!(instance = self.id, "cannot read the image's StartInterval");
            return None;
        };
        Some(millis)
    }

    /// Whether it accepts connections on the ports that the ingress uses.
    async fn is_listening(&self, Assignment { workload, instance, .. }: &Assignment) -> bool {
        // The listener may be a service that joins its network, and waits for it to be ready.
        let mut services = workload.services();
        if services.any(|(_, other)| other.network_owner() == Some(&instance.service)) {
            return true;
        }
        // The assignment does not follow a replacement of the instance whose network it has joined.
        let snapshot = self.agent.scheduler.snapshot().unwrap_or_default();
        let current = snapshot.active().find(|other| other.id == workload.id);
        let addresses = self.agent.scheduler.addresses;
        let address = addresses.instance(current.unwrap_or(workload), instance);
        for route in workload.service_of(instance).map_or(&[][..], |service| &service.routes) {
            if !matches!(
                timeout(STARTUP_INTERVAL, TcpStream::connect((address, route.port))).await,
                Ok(Ok(_))
            ) {
                self.report(State::Starting, format!("nothing listens on port {}", route.port));
                return false;
            }
        }
        true
    }

    /// Keeps the instance's state current. Never returns.
    pub(super) async fn check_health(&self, assignment: &Assignment) {
        let mut is_ready = self
            .agent
            .instances
            .lock()
            .get(&self.id)
            .is_some_and(|(_, observed)| observed.state == State::Ready);
        if !is_ready {
            self.agent.observe(&self.id, |observed| observed.state = State::Starting);
        }
        wait_until_started(&self.container).await;
        let Some(check) = assignment.task.health_check(&assignment.image) else {
            sleep(MIN_UPTIME).await;
            // Nothing waits for a job's readiness, so it would only add events.
            while !is_ready && !assignment.workload.kind.is_batch() {
                is_ready = self.is_listening(assignment).await;
                match is_ready {
                    true => self.report(State::Ready, ""),
                    false => sleep(STARTUP_INTERVAL / 2).await,
                }
            }
            return std::future::pending().await;
        };
        let interval = duration(check.interval_millis).unwrap_or(DEFAULT_DURATION);
        let limit = duration(check.timeout_millis).unwrap_or(DEFAULT_DURATION);
        let start_period_end = Instant::now() + duration(check.start_millis).unwrap_or_default();
        let command = check.command.unwrap_or_default();
        // Failures count once per interval, however often the check runs during startup.
        let mut counts_at = start_period_end + interval;
        let mut failures = 0;
        let of_image = match (check.start_millis, &assignment.image.health.command) {
            (Some(_), Some(_)) if !is_ready => self.image_start_interval(assignment).await,
            _ => None,
        };
        loop {
            let delay = match is_ready {
                true => interval,
                false => assignment.startup_delay(interval, of_image, Instant::now() < start_period_end),
            };
            sleep(delay).await;
            let result = probe(&self.container, &command, limit).await;
            let has_passed = result.unwrap_or_else(|error| {
                tracing::warn!(%error, instance = self.id, "cannot run or stop a health check");
                false
            });
            if has_passed && (is_ready || self.is_listening(assignment).await) {
                (is_ready, failures) = (true, 0);
                self.report(State::Ready, "");
            } else if is_ready || Instant::now() >= counts_at {
                (failures, counts_at) = (failures + 1, Instant::now() + interval);
                if failures >= check.retries.unwrap_or(3) {
                    self.report(State::Unhealthy, "its health check fails, or its ingress port is closed");
                }
            }
        }
    }
}
