//! Metrics and the health check.

use crate::DEGRADED;
use crate::service::Volumes;
use parking_lot::Mutex;
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::Host;
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_module::text::count;

#[derive(Default)]
pub struct Monitor {
    pub read_bytes: Counter,
    pub written_bytes: Counter,
    pub checkpoints: Counter,
    attached: Gauge,
    backlog_bytes: Gauge,
    /// The failures in the worker's last pass.
    problems: Mutex<Vec<String>>,
}

impl Monitor {
    pub fn new(host: &Host) -> Self {
        let monitor = Self::default();
        host.context().metrics.register(host.name(), |registry| {
            registry.register("read_bytes", "Bytes that clients read", monitor.read_bytes.clone());
            registry.register("written_bytes", "Bytes that clients wrote", monitor.written_bytes.clone());
            registry.register("checkpoints", "Checkpoints of attached volumes", monitor.checkpoints.clone());
            registry.register("attached", "Volumes attached to this node", monitor.attached.clone());
            registry.register(
                "backlog_bytes",
                "Writes that await a checkpoint",
                monitor.backlog_bytes.clone(),
            );
        });
        monitor
    }

    /// Replaces the worker's failures, and logs the new ones.
    pub fn report(&self, problems: Vec<String>) {
        let mut known = self.problems.lock();
        for problem in problems.iter().filter(|problem| !known.contains(problem)) {
            tracing::warn!("{problem}");
        }
        *known = problems;
    }
}

impl Volumes {
    /// Also refreshes the gauges.
    pub(crate) fn checks(&self) -> Vec<(Code, Check)> {
        let disks = self.claims.disks();
        let mut problems = self.monitor.problems.lock().clone();
        self.monitor.attached.set(disks.len() as i64);
        self.monitor.backlog_bytes.set(disks.iter().map(|disk| disk.journal.backlog() as i64).sum());
        for disk in &disks {
            let state = disk.state.lock();
            for (failure, action) in
                [(&state.failure, "checkpoint"), (&state.degraded, "add journal replicas to")]
            {
                problems.extend(
                    failure
                        .iter()
                        .map(|failure| format!("cannot {action} volume {}: {}", disk.name, failure.message)),
                );
            }
        }
        let next = "bring offline nodes back, and free disk space; see docs/reference/volumes.md";
        let warn = |problem| health::warn("volumes", problem, next);
        let mut checks: Vec<_> = problems.into_iter().map(warn).collect();
        if checks.is_empty() && !disks.is_empty() {
            checks.push(health::ok("volumes", format!("{} attached", count(disks.len() as u64, "volume"))));
        }
        checks.into_iter().map(|check| (DEGRADED, check)).collect()
    }
}
