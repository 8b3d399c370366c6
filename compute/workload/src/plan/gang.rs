//! Plans a gang. One change places all of its tasks, and the next attempt starts only after all have stopped.

use super::{Decision, Planner};
use crate::{Gang, Instance, Node, Phase, Service, Usage, Workload};

/// In a status message, starts the cause of the latest restart. The message is the only record of it.
const CAUSE_PREFIX: &str = "attempt ";
/// Separates that cause from the current activity.
const SEPARATOR: &str = "; ";

/// Like [`plan`](crate::plan), for a job that is a gang.
pub fn plan_gang(workload: &Workload, gang: &Gang, nodes: &[Node], others: &Usage) -> Decision {
    let mut planner = Planner::new(workload, nodes, others);
    match (workload.status.phase, workload.services().next()) {
        (Phase::Pending | Phase::Running, Some((name, service))) => planner.step_gang(gang, name, service),
        (Phase::Removing, _) => {
            planner.observe();
            planner.stop_surplus();
        }
        _ => {}
    }
    planner.finish()
}

fn has_failed(instance: &Instance) -> bool {
    instance.exit.is_some_and(|code| code != 0)
}

/// Whether all tasks of the latest attempt are running or have succeeded.
fn is_intact(workload: &Workload, service: &Service) -> bool {
    let mut instances = workload.instances.iter();
    instances.len() == service.replicas as usize && !instances.any(|one| one.stopping || has_failed(one))
}

fn recorded_cause(workload: &Workload) -> Option<String> {
    let first = workload.status.message.split(SEPARATOR).next()?;
    first.starts_with(CAUSE_PREFIX).then(|| first.to_owned())
}

impl<'a> Planner<'a> {
    fn step_gang(&mut self, gang: &Gang, name: &str, service: &Service) {
        let (workload, attempt) = (self.before, self.before.gang_attempt());
        let (was_intact, may_retry) = (is_intact(workload, service), attempt < gang.max_attempts());
        self.observe();
        let draining = self.draining_node();
        let can_move =
            draining.is_some() && may_retry && gang.place(service, self.nodes, self.others).is_ok();
        // The other tasks often fail before a node counts as lost, so a lost node replaces an earlier cause.
        let problem = self.lost_task().or_else(|| {
            let drain = draining.filter(|_| can_move);
            let drain = drain.map(|node| format!("node {} is draining", node.name()));
            self.failed_task().or(drain).filter(|_| was_intact)
        });
        let is_intact = was_intact && problem.is_none();
        let cause = problem.map(|problem| {
            let problem = problem.replace(SEPARATOR, ", ");
            format!("{CAUSE_PREFIX}{attempt} of {} ended: {problem}", gang.max_attempts())
        });
        let mut cause = cause.or_else(|| recorded_cause(workload));
        let live = self.select(Instance::is_live);
        let (phase, activity) = match (is_intact, live.is_empty()) {
            (true, true) => {
                cause = None;
                (Phase::Succeeded, None)
            }
            (true, false) => {
                let has_started = self.after.instances.iter().any(|one| one.started);
                let stay = draining.map(|node| {
                    let obstacle = if may_retry { "it fits nowhere else" } else { "no retries remain" };
                    format!("staying on the draining node {}, because {obstacle}", node.name())
                });
                let phase = if has_started { Phase::Running } else { Phase::Pending };
                (phase, stay.or(restarted(attempt)))
            }
            (false, false) => {
                live.iter().for_each(|instance| self.stop(instance.serial));
                (workload.status.phase, Some("stopping all tasks".into()))
            }
            (false, true) if may_retry => match self.start_gang(gang, name, service) {
                Ok(()) => (Phase::Pending, restarted(attempt + 1)),
                Err(reason) => (Phase::Pending, Some(reason)),
            },
            (false, true) => (Phase::Failed, None),
        };
        self.after.status.phase = phase;
        self.after.status.message = Vec::from_iter(cause.into_iter().chain(activity)).join(SEPARATOR);
    }

    fn lost_task(&self) -> Option<String> {
        let instance = self.before.instances.iter().find(|one| self.is_lost(one))?;
        let node = self.node(instance).map_or("its node was removed".into(), |node| {
            let reason = node.offer(self.before.kind).err();
            format!("its node {} {}", node.name(), reason.as_deref().unwrap_or("is unavailable"))
        });
        Some(format!("{}: {node}", instance.label()))
    }

    fn failed_task(&self) -> Option<String> {
        self.problem(self.after.instances.iter().find(|one| has_failed(one))?)
    }

    /// Replaces the previous attempt's instances, or changes nothing and returns the reason to wait.
    fn start_gang(&mut self, gang: &Gang, name: &str, service: &Service) -> Result<(), String> {
        let placements = gang.place(service, self.nodes, self.others).map_err(|reason| {
            match gang.place(service, self.nodes, &Usage::default()) {
                Ok(_) => format!("waiting for other workloads to end, because {reason}"),
                Err(reason) => format!("waiting for more nodes, because even on idle nodes {reason}"),
            }
        })?;
        let previous = self.after.clone();
        self.after.instances.clear();
        (0..)
            .zip(placements)
            .try_for_each(|(index, placement)| self.add_instance(name, service, index, placement))
            .inspect_err(|_| self.after = previous)
    }

    /// A draining node that still runs a task.
    fn draining_node(&self) -> Option<&'a Node> {
        let live = self.after.instances.iter().filter(|one| one.is_live());
        live.filter_map(|one| self.node(one)).find(|node| node.draining)
    }
}

fn restarted(attempt: u32) -> Option<String> {
    (attempt > 1).then(|| format!("restarted as attempt {attempt}"))
}
