//! The health check and the metrics.

use crate::service::Devices;
use crate::{NAME, UNAVAILABLE};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stead_metrics::prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use stead_module::health::{self, Check};
use stead_module::text::count;
use stead_scheduler::Snapshot;
use tokio::time::timeout;

const POLL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Monitor {
    checks: Mutex<Vec<Check>>,
    leased: Gauge,
    missing: Gauge,
    exported: Gauge,
    imported: Gauge,
    pub disconnects: Counter,
    pub sent_bytes: Counter,
    pub received_bytes: Counter,
}

pub fn start(devices: &Arc<Devices>) {
    let (host, monitor) = (&devices.host, &devices.monitor);
    host.context().metrics.register(NAME, |registry| {
        for (name, help, gauge) in [
            ("leased", "Devices in the cluster that have a lease", &monitor.leased),
            ("missing", "Devices that a service needs and no online node has", &monitor.missing),
            ("exported", "USB devices that this node serves to others", &monitor.exported),
            ("imported", "USB devices that this node uses from others", &monitor.imported),
        ] {
            registry.register(name, help, gauge.clone());
        }
        for (name, help, counter) in [
            ("disconnects", "Imported USB devices that were lost", &monitor.disconnects),
            ("sent_bytes", "USB/IP bytes sent to other nodes", &monitor.sent_bytes),
            ("received_bytes", "USB/IP bytes received from other nodes", &monitor.received_bytes),
        ] {
            registry.register(name, help, counter.clone());
        }
    });
    let this = devices.clone();
    host.health_check(move || {
        let checks = this.monitor.checks.lock().clone();
        checks.into_iter().map(|check| (UNAVAILABLE, check)).collect()
    });
    host.spawn("monitor", run(devices.clone()));
}

async fn run(devices: Arc<Devices>) {
    loop {
        let Ok(state) = devices.scheduler.snapshot() else {
            tokio::time::sleep(POLL).await;
            continue;
        };
        update(&devices, &state).await;
        let is_idle =
            state.leases().is_empty() && devices.monitor.exported.get() + devices.monitor.imported.get() == 0;
        let changed = devices.scheduler.changed(state.revision);
        match is_idle {
            true => changed.await,
            false => drop(timeout(POLL, changed).await),
        }
    }
}

/// Describes each device that a service with replicas needs, and that no online node has.
async fn missing(devices: &Devices, state: &Snapshot) -> BTreeSet<String> {
    let (inventory, leases) = (devices.inventory(BTreeSet::new()).await, state.leases());
    let mut missing = BTreeSet::new();
    for workload in state.active() {
        let wanted = workload.services().filter(|(_, service)| service.replicas > 0);
        for lease in wanted.flat_map(|(_, service)| &service.needs.leases) {
            if let Err(reason) = inventory.find(lease, &leases) {
                let reason = match inventory.slow.first() {
                    Some(node) => format!("was not found, but node {node} did not respond in time"),
                    None => reason.to_owned(),
                };
                missing
                    .insert(format!("device {} of {} {} {reason}", lease.id, workload.kind, workload.name));
            }
        }
    }
    missing
}

async fn update(devices: &Devices, state: &Snapshot) {
    let leased = BTreeSet::from_iter(state.leases().into_iter().map(|lease| lease.id)).len();
    let mut problems = match leased {
        0 => BTreeSet::new(),
        _ => missing(devices, state).await,
    };
    let monitor = &devices.monitor;
    let imported = devices.imports.lock().values().flatten().filter(|one| one.is_connected()).count();
    monitor.leased.set(leased as i64);
    monitor.missing.set(problems.len() as i64);
    monitor.exported.set(devices.exports.lock().len() as i64);
    monitor.imported.set(imported as i64);
    if problems.is_empty() {
        problems.extend(devices.failures.lock().values().cloned());
    }
    let warn = |problem| health::warn(NAME, problem, "run `stead device list`");
    let mut checks = Vec::from_iter(problems.into_iter().map(warn));
    if checks.is_empty() && leased > 0 {
        let summary = format!("{} leased; no service lacks one", count(leased as u64, "device"));
        checks.push(health::ok(NAME, summary));
    }
    *monitor.checks.lock() = checks;
}
