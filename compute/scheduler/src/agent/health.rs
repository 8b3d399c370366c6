//! Decides whether a running instance is ready for traffic.

use super::supervisor::{Assignment, Supervisor};
use std::process::Stdio;
use std::time::Duration;
use stead_workload::State;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// Without a health check, an instance must run this long, so that a rollout notices an immediate crash.
const MIN_UPTIME: Duration = Duration::from_secs(2);
/// Until its first success, a check runs at least this often.
const STARTUP_INTERVAL: Duration = Duration::from_secs(1);
/// Docker's default interval and timeout.
const DEFAULT_MILLIS: u64 = 30_000;
const MIN_MILLIS: u64 = 100;

impl Supervisor {
    /// Whether it accepts connections on the ports that the ingress uses.
    async fn is_listening(
        &self,
        Assignment {
            workload, instance, ..
        }: &Assignment,
    ) -> bool {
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
        for route in workload
            .service_of(instance)
            .map_or(&[][..], |service| &service.routes)
        {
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
            self.agent
                .observe(&self.id, |observed| observed.state = State::Starting);
        }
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
        let [interval, limit] = [check.interval_millis, check.timeout_millis]
            .map(|millis| Duration::from_millis(millis.unwrap_or(DEFAULT_MILLIS).max(MIN_MILLIS)));
        // Failures count once per interval, however often the check runs during startup.
        let (mut failures, mut counts_at) = (
            0,
            Instant::now() + Duration::from_millis(check.start_millis.unwrap_or(0)) + interval,
        );
        loop {
            sleep(if is_ready {
                interval
            } else {
                interval.min(STARTUP_INTERVAL)
            })
            .await;
            let mut probe = self
                .container
                .exec(check.command.as_deref().unwrap_or_default(), false);
            let status = timeout(limit, probe.stdout(Stdio::null()).stderr(Stdio::null()).status()).await;
            if matches!(status, Ok(Ok(status)) if status.success())
                && (is_ready || self.is_listening(assignment).await)
            {
                (is_ready, failures) = (true, 0);
                self.report(State::Ready, "");
            } else if is_ready || Instant::now() >= counts_at {
                (failures, counts_at) = (failures + 1, Instant::now() + interval);
                if failures >= check.retries.unwrap_or(3) {
                    self.report(
                        State::Unhealthy,
                        "its health check fails, or its ingress port is closed",
                    );
                }
            }
        }
    }
}
