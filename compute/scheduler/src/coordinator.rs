//! The leader's loop: it polls the nodes, runs the planner and commits its decisions.
//!
//! Timeouts are measured in its own memory, so no clock matters and a new leader starts them afresh.

use crate::rpc::Survey;
use crate::state::{Deleted, PeersChanged, Planned, SUBJECT, key};
use crate::{Scheduler, Settings, Snapshot};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_module::state::{EventKind, Position};
use stead_module::{Failure, codes};
use stead_workload::{Kind, Phase, Usage, Workload, plan};
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_secs(1);
/// Finished jobs, and finished pipeline runs, that are kept with their logs.
const HISTORY: usize = 100;

struct Coordinator {
    scheduler: Arc<Scheduler>,
    /// Since when a node has not offered a module.
    absent: HashMap<(String, &'static str), Instant>,
    /// When the rollout of a workload's revision began.
    rollouts: HashMap<(u64, u32), Instant>,
}

pub async fn run(scheduler: Arc<Scheduler>) {
    let mut coordinator = Coordinator {
        scheduler: scheduler.clone(),
        absent: HashMap::new(),
        rollouts: HashMap::new(),
    };
    loop {
        let snapshot = scheduler.snapshot().unwrap_or_default();
        if snapshot.active().next().is_none() {
            coordinator.absent.clear();
            scheduler.changed(snapshot.revision).await;
            continue;
        }
        if let Err(failure) = Box::pin(coordinator.step(&snapshot)).await
            && !failure.is(codes::PRECONDITION)
        {
            tracing::warn!(error = failure.message, "cannot schedule workloads");
            sleep(POLL).await;
        }
        tokio::select! {
            () = sleep(POLL) => {}
            () = scheduler.wake.notified() => {}
            () = scheduler.changed(snapshot.revision) => {}
        }
    }
}

impl Coordinator {
    async fn commit(&self, revision: &mut Position, event: &(impl EventKind + Sync)) -> Result<(), Failure> {
        let mut transaction = self.scheduler.host.state().transaction(&self.scheduler.system);
        transaction.expect(SUBJECT, *revision);
        transaction.append(SUBJECT, event)?;
        *revision = transaction.commit().await?;
        Ok(())
    }

    fn mark_lost(&mut self, survey: &mut Survey) -> Result<(), Failure> {
        let limit = Duration::from_secs(self.scheduler.host.settings::<Settings>()?.failover_seconds);
        let before = std::mem::take(&mut self.absent);
        for node in survey
            .nodes
            .iter_mut()
            .filter(|node| !survey.slow.contains(&node.id))
        {
            for module in Kind::ALL.map(Kind::module) {
                if !node
                    .capacity
                    .as_ref()
                    .is_some_and(|capacity| capacity.engines.contains_key(module))
                {
                    let since = before
                        .get(&(node.id.clone(), module))
                        .copied()
                        .unwrap_or_else(Instant::now);
                    self.absent.insert((node.id.clone(), module), since);
                    node.lost.extend((since.elapsed() >= limit).then_some(module));
                }
            }
        }
        Ok(())
    }

    fn is_overdue(&mut self, workload: &Workload) -> bool {
        let (rollout, is_pending) = (
            (workload.id, workload.status.current),
            workload.status.phase == Phase::Pending,
        );
        self.rollouts
            .retain(|other, _| other.0 != workload.id || (is_pending && *other == rollout));
        let limit = Duration::from_secs(workload.current().map_or(0, |revision| revision.timeout_secs));
        is_pending
            && self
                .rollouts
                .entry(rollout)
                .or_insert_with(Instant::now)
                .elapsed()
                >= limit
    }

    async fn step(&mut self, snapshot: &Snapshot) -> Result<(), Failure> {
        let paths = snapshot
            .active()
            .flat_map(|workload| workload.services())
            .flat_map(|(_, service)| service.needs.paths.clone())
            .collect();
        let (mut survey, mut revision) = (self.scheduler.survey(paths).await, snapshot.revision);
        self.mark_lost(&mut survey)?;
        let peer = |node: &stead_workload::Node| {
            survey
                .peers
                .iter()
                .chain(&snapshot.peers)
                .find(|peer| peer.node == node.id)
                .cloned()
        };
        let peers: Vec<_> = survey.nodes.iter().filter_map(peer).collect();
        if peers != snapshot.peers {
            self.commit(&mut revision, &PeersChanged { peers }).await?;
        }
        let mut workloads: Vec<_> = snapshot.active().cloned().collect();
        for index in 0..workloads.len() {
            let (workload, queue) = (&workloads[index], |workload: &Workload| {
                workload.current()?.queue.clone()
            });
            let (key, is_removing) = (
                key(workload.kind, &workload.name),
                workload.status.phase == Phase::Removing,
            );
            if is_removing && workload.instances.is_empty() {
                self.commit(&mut revision, &Deleted { key }).await?;
                continue;
            }
            if !is_removing
                && queue(workload).is_some()
                && workloads[..index]
                    .iter()
                    .any(|earlier| queue(earlier) == queue(workload))
            {
                continue;
            }
            let mut others = Usage::default();
            workloads
                .iter()
                .filter(|other| other.id != workload.id)
                .for_each(|other| others.add(other, &other.instances));
            if let Some(change) = plan(workload, &survey.nodes, &others, self.is_overdue(workload)) {
                self.commit(
                    &mut revision,
                    &Planned {
                        key,
                        change: change.clone(),
                    },
                )
                .await?;
                workloads[index].apply(change);
            }
        }
        for kind in [Kind::Job, Kind::Run] {
            let expired = snapshot
                .workloads
                .iter()
                .rev()
                .filter(|workload| workload.kind == kind && workload.is_finished())
                .nth(HISTORY);
            if let Some(workload) = expired {
                self.commit(
                    &mut revision,
                    &Deleted {
                        key: key(kind, &workload.name),
                    },
                )
                .await?;
            }
        }
        Ok(())
    }
}
