//! Derives a workload's phase, and ends a failed rollout.

use super::{Planner, is_done};
use crate::update::Recovery;
use crate::{Instance, Phase, Service, State};

/// A rollout fails when a new instance has restarted this often.
const MAX_ROLLOUT_RESTARTS: u32 = 2;
/// The limit while a database may be initializing. With the restart backoff, it allows about two minutes.
const MAX_WAITING_RESTARTS: u32 = 8;

impl Planner<'_> {
    /// Whether an instance may be exiting only because another service of this rollout cannot serve yet.
    /// Many files omit `depends_on`, and a database without a health check is ready before it listens.
    fn may_await_service(&self, instance: &Instance) -> bool {
        let status = &self.before.status;
        let may_retry = self.observed(instance).is_some_and(|observed| {
            observed.exit.is_some_and(|code| code != 0) && observed.restarts < MAX_WAITING_RESTARTS
        });
        let is_old_or_failing = |other: &Instance| {
            let restarts = self.observed(other).map_or(0, |observed| observed.restarts);
            other.revision != status.current || restarts >= MAX_ROLLOUT_RESTARTS
        };
        let may_be_starting = |(name, service): (&String, &Service)| {
            *name != instance.service
                && !service.depends_on.contains_key(&instance.service)
                && !self.all_replicas(name, service, is_old_or_failing)
        };
        status.phase == Phase::Pending
            && instance.is_live()
            && may_retry
            && self.before.services().any(may_be_starting)
    }

    /// Whether an instance may be migrating data, so that only the rollout's time limit may interrupt it.
    fn may_migrate(&self, instance: &Instance) -> bool {
        let workload = self.before;
        workload.status.phase == Phase::Pending
            && workload
                .service_of(instance)
                .is_some_and(|own: &Service| workload.changes(&instance.service, own))
            && self.data.is_some_and(|data| data.reaches_data(workload, &instance.service))
    }

    /// Returns to the stable revision if that is safe.
    fn fail_rollout(&mut self) -> Phase {
        let recovery = self.data.map_or(Recovery::RollBack, |data| {
            let mut data = data.clone();
            data.observe(&self.after);
            data.recovery(&self.after)
        });
        let status = &mut self.after.status;
        if status.message.is_empty() {
            status.message = "the instances were not ready within the time limit".into();
        }
        let stable = status.stable.filter(|stable| *stable != status.current);
        let Some(stable) = stable.filter(|_| !matches!(recovery, Recovery::Hold(_))) else {
            return Phase::Failed;
        };
        let mut reason = format!("revision {} failed: {}", status.current, status.message);
        if let Recovery::Restore(snapshot) = recovery {
            reason += "; its volumes return to their state before the update";
            self.decision.restore = Some(snapshot);
        }
        (status.rollback, status.current) = (Some(reason), stable);
        self.decision.is_data_step_due = false;
        Phase::Pending
    }

    /// The problem of an instance that will probably not become ready.
    pub(super) fn problem(&self, instance: &Instance) -> Option<String> {
        let problem = match (instance.exit, self.observed(instance)) {
            (Some(0), _) => return None,
            (Some(_), Some(observed)) if !observed.message.is_empty() => observed.message.clone(),
            (Some(code), _) => format!("exited with code {code}"),
            _ if instance.ready || instance.stopping => return None,
            _ if self.is_lost(instance) => {
                let reason = self.node(instance).and_then(|node| node.offer(self.before.kind).err());
                format!("its node {}, and no other node fits", reason.as_deref().unwrap_or("is unavailable"))
            }
            (_, Some(observed))
                if (observed.state == State::Unhealthy && !self.may_migrate(instance))
                    || observed.restarts >= MAX_ROLLOUT_RESTARTS =>
            {
                observed.message.clone()
            }
            _ => return None,
        };
        Some(format!("{}: {problem}", instance.label()))
    }

    pub(super) fn update_status(&mut self, overdue: bool) {
        let (workload, instances) = (self.before, &self.after.instances);
        let all = |test: fn(&Instance) -> bool| {
            workload.services().all(|(name, service)| self.all_replicas(name, service, test))
        };
        let (is_complete, has_ended) = (all(is_done), all(|instance| !instance.is_live()));
        let is_settled = is_complete && !instances.iter().any(|instance| instance.stopping);
        let is_current = |instance: &&Instance| {
            workload
                .services()
                .any(|(name, service)| *name == instance.service && self.is_current(instance, service))
        };
        let problem = instances
            .iter()
            .filter(is_current)
            .filter(|instance| overdue || !self.may_await_service(instance))
            .find_map(|instance| self.problem(instance));
        let (has_started, status) =
            (instances.iter().any(|instance| instance.started), &mut self.after.status);
        let has_failed = problem.is_some() || (overdue && !is_complete);
        status.message = problem.or(self.waiting.take()).unwrap_or_default();
        self.after.status.phase = match status.phase {
            _ if workload.kind.is_batch() => match (has_ended, is_complete) {
                (true, true) => Phase::Succeeded,
                (true, false) => Phase::Failed,
                _ if has_started => Phase::Running,
                _ => Phase::Pending,
            },
            _ if is_settled => {
                // Stopping an app does not complete its update.
                let is_stopped = workload
                    .services()
                    .any(|(name, service)| service.replicas == 0 && workload.changes(name, service));
                if !is_stopped || self.data.is_none_or(|data| data.update.is_none()) {
                    status.stable = Some(status.current);
                }
                if has_ended { Phase::Stopped } else { Phase::Running }
            }
            Phase::Pending if has_failed => self.fail_rollout(),
            // A crash loop has no problem to report while its process runs.
            Phase::Failed if status.message.is_empty() => {
                status.message.clone_from(&workload.status.message);
                Phase::Failed
            }
            Phase::Running | Phase::Stopped if !is_complete => Phase::Degraded,
            phase => phase,
        };
    }
}
