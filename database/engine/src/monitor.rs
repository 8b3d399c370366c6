//! Metrics and the health check.

use crate::Databases;
use crate::error::DEGRADED;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use stead_metrics::prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use stead_module::Host;
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use tokio::time::Instant;

/// How long health reports that history was dropped for lack of space.
const SHORTENED_WARNING: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub struct Monitor {
    pub requests: Counter,
    pub inline_requests: Counter,
    pub commits: Counter,
    pub checkpoints: Counter,
    pub memtable_writes: Counter,
    pub memtable_merges: Counter,
    primaries: Gauge,
    sessions: Gauge,
    /// The failures in the worker's last pass.
    pub problems: Mutex<Vec<String>>,
    /// When each database last lost history for lack of space.
    pub shortened: Mutex<BTreeMap<String, Instant>>,
}

impl Monitor {
    /// Adds to the same counters.
    pub fn for_tenant(&self) -> Self {
        Self {
            requests: self.requests.clone(),
            inline_requests: self.inline_requests.clone(),
            commits: self.commits.clone(),
            checkpoints: self.checkpoints.clone(),
            memtable_writes: self.memtable_writes.clone(),
            memtable_merges: self.memtable_merges.clone(),
            ..Self::default()
        }
    }

    pub fn new(host: &Host) -> Self {
        let monitor = Self::default();
        host.context().metrics.register(host.name(), |registry| {
            for (name, help, counter) in [
                ("requests", "Requests that this node ran as a primary", &monitor.requests),
                (
                    "inline_requests",
                    "Queries that were short enough to run without a switch to another thread",
                    &monitor.inline_requests,
                ),
                ("commits", "Transactions that changed a database", &monitor.commits),
                ("checkpoints", "Checkpoints of databases", &monitor.checkpoints),
                (
                    "memtable_writes",
                    "Redis strings that were journaled as a key and a value",
                    &monitor.memtable_writes,
                ),
                (
                    "memtable_merges",
                    "Merges of such strings into a database's tables",
                    &monitor.memtable_merges,
                ),
            ] {
                registry.register(name, help, counter.clone());
            }
            registry.register("primaries", "Databases whose primary is this node", monitor.primaries.clone());
            registry.register("sessions", "Open sessions on this node", monitor.sessions.clone());
        });
        monitor
    }
}

impl Databases {
    /// Also refreshes the gauges.
    pub(crate) fn checks(&self, max_sessions: usize) -> Vec<(Code, Check)> {
        let primaries: Vec<_> = self.claims.lock().values().flatten().cloned().collect();
        self.monitor.primaries.set(primaries.len() as i64);
        self.monitor.sessions.set((max_sessions - self.sessions.available_permits()) as i64);
        let mut problems = self.monitor.problems.lock().clone();
        for primary in &primaries {
            let failing = primary.problems.lock();
            problems.extend(
                failing
                    .iter()
                    .map(|(activity, error)| format!("cannot {activity} database {}: {error}", primary.name)),
            );
        }
        let next = "bring offline nodes back, and free disk space; see docs/reference/database.md";
        let mut checks: Vec<_> =
            problems.into_iter().map(|problem| health::warn("databases", problem, next)).collect();
        let mut shortened = self.monitor.shortened.lock();
        shortened.retain(|_, at| at.elapsed() < SHORTENED_WARNING);
        checks.extend(shortened.keys().map(|name| {
            let message =
                format!("the history of database {name} was shortened, because the disk was nearly full");
            health::warn("databases", message, "free or add disk space; this warning ends an hour later")
        }));
        if checks.is_empty() && !primaries.is_empty() {
            checks.push(health::ok(
                "databases",
                format!("primary of {}", stead_module::text::count(primaries.len() as u64, "database")),
            ));
        }
        checks.into_iter().map(|check| (DEGRADED, check)).collect()
    }
}
