//! The health check and metrics.

use crate::{FAILED, NO_NODE, Scheduler};
use std::sync::Arc;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_module::machine::SleepInhibitor;
use stead_module::text::count;
use stead_workload::Phase;

pub fn register(scheduler: &Arc<Scheduler>) {
    let (host, gauges) = (&scheduler.host, <[Gauge; 3]>::default());
    host.context().metrics.register(host.name(), |registry| {
        registry.register("instances", "Instances that are assigned to this node", gauges[0].clone());
        registry.register(
            "ready_instances",
            "Instances on this node that receive traffic",
            gauges[1].clone(),
        );
        registry.register(
            "degraded_workloads",
            "Apps and virtual machines in the cluster that are degraded or have failed",
            gauges[2].clone(),
        );
    });
    let this = scheduler.clone();
    host.health_check(move || checks(&this, &gauges));
    let this = scheduler.clone();
    let is_busy = move || {
        this.snapshot()
            .is_ok_and(|snapshot| snapshot.instances_on(this.node()).any(|(_, instance)| instance.is_live()))
    };
    host.provide(Arc::new(SleepInhibitor(Box::new(is_busy))));
}

fn checks(scheduler: &Scheduler, gauges: &[Gauge; 3]) -> Vec<(Code, Check)> {
    // Another check reports unreadable tables.
    let (snapshot, mut checks) = (scheduler.snapshot().unwrap_or_default(), Vec::new());
    for workload in
        snapshot.active().filter(|workload| matches!(workload.status.phase, Phase::Degraded | Phase::Failed))
    {
        let (kind, name, message) = (workload.kind, &workload.name, &workload.status.message);
        let message =
            format!("{kind} {name} is not ready{}{message}", if message.is_empty() { "" } else { ": " });
        checks.push((FAILED, health::warn("workloads", message, format!("run `stead {kind} show {name}`"))));
    }
    let own: Vec<_> =
        snapshot.instances_on(scheduler.node()).filter(|(_, instance)| instance.is_live()).collect();
    let counts = [own.len(), own.iter().filter(|(_, instance)| instance.ready).count(), checks.len()];
    gauges.iter().zip(counts).for_each(|(gauge, count)| _ = gauge.set(count as i64));
    if checks.is_empty() && snapshot.active().next().is_some() {
        checks.push((
            FAILED,
            health::ok(
                "workloads",
                format!("{} active, and none degraded", count(snapshot.active().count() as u64, "workload")),
            ),
        ));
    }
    let pinned = snapshot.active().filter(|workload| workload.services().any(|(_, service)| service.pinned));
    let pinned = Vec::from_iter(pinned.map(|workload| format!("{} {}", workload.kind, workload.name)));
    if !pinned.is_empty() {
        let summary = format!(
            "replicas and backups do not cover the host paths of {}",
            count(pinned.len() as u64, "workload")
        );
        checks.push((
            FAILED,
            health::ok("host-paths", health::with_names(summary, pinned.clone(), pinned.len() as u64)),
        ));
    }
    let held = snapshot.active().filter(|app| snapshot.is_held(app));
    let held = Vec::from_iter(held.map(|app| app.name.clone()));
    if !held.is_empty() {
        let total = held.len() as u64;
        let summary = format!("until `stead app release`, only administrators reach {}", count(total, "app"));
        checks.push((FAILED, health::ok("held-apps", health::with_names(summary, held, total))));
    }
    checks.extend(crate::bypass::health_checks(&snapshot));
    let problems = scheduler.agent.get().into_iter().flat_map(|agent| agent.problems());
    let full = scheduler.agent.get().into_iter().flat_map(|agent| agent.full_volumes());
    let front_ends = scheduler.agent.get().and_then(|agent| agent.front_end_check());
    checks.extend(front_ends.map(|check| (FAILED, check)));
    let next = "delete files in it, or raise its `x-stead.size` and deploy the app again";
    checks.extend(full.map(|warning| (FAILED, health::warn("app-volumes", warning.text, next))));
    checks.extend(
        problems.map(|problem| (NO_NODE, health::warn("compute", problem, "see docs/reference/apps.md"))),
    );
    checks
}
