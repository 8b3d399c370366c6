//! The leader's loop: it polls the nodes, runs the planner and commits its decisions.
//!
//! Timeouts are measured in its own memory, so no clock matters and a new leader starts them afresh.

use crate::rpc::{ComputeDataStep, Survey};
use crate::state::{Deleted, PeersChanged, Planned, RestoreRequested, SUBJECT, UpdateBegun, key};
use crate::{Scheduler, Settings, Snapshot};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_module::state::{EventKind, Position};
use stead_module::{Failure, codes};
use stead_runtime::TaskKind;
use stead_workload::{
    DataSnapshot, Decision, Kind, Node, Phase, Usage, Workload, database_of, plan, plan_gang,
};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

const POLL: Duration = Duration::from_secs(1);
/// Finished jobs, and finished pipeline runs, that are kept with their logs.
const HISTORY: usize = 100;
const DATA_STEP_TIMEOUT: Duration = Duration::from_secs(120);

struct Coordinator {
    scheduler: Arc<Scheduler>,
    /// Since when a node has not offered a module.
    absent: HashMap<(String, &'static str), Instant>,
    /// When the rollout of a workload's revision began.
    rollouts: HashMap<(u64, u32), Instant>,
    /// The snapshots and restores in progress, by app. They run apart, so that they delay no failover.
    data_steps: HashMap<u64, AbortOnDropHandle<()>>,
}

pub async fn run(scheduler: Arc<Scheduler>) {
    let mut coordinator = Coordinator {
        scheduler: scheduler.clone(),
        absent: HashMap::new(),
        rollouts: HashMap::new(),
        data_steps: HashMap::new(),
    };
    loop {
        let Ok(snapshot) = scheduler.snapshot() else {
            sleep(POLL).await;
            continue;
        };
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

    /// A node is absent from the first request that it misses, but is not lost while it takes part in consensus.
    fn mark_lost(&mut self, survey: &mut Survey, asked: Instant) -> Result<(), Failure> {
        let limit = Duration::from_secs(self.scheduler.host.settings::<Settings>()?.failover_seconds);
        let before = std::mem::take(&mut self.absent);
        for node in &mut survey.nodes {
            for module in Kind::ALL.map(Kind::module) {
                if !node.capacity.as_ref().is_some_and(|capacity| capacity.engines.contains_key(module)) {
                    let since = before.get(&(node.id.clone(), module)).copied().unwrap_or(asked);
                    self.absent.insert((node.id.clone(), module), since);
                    let is_lost = since.elapsed() >= limit && !survey.slow.contains(&node.id);
                    node.lost.extend(is_lost.then_some(module));
                }
            }
        }
        Ok(())
    }

    fn is_overdue(&mut self, workload: &Workload) -> bool {
        let (rollout, is_pending) =
            ((workload.id, workload.status.current), workload.status.phase == Phase::Pending);
        self.rollouts.retain(|other, _| other.0 != workload.id || (is_pending && *other == rollout));
        let limit = Duration::from_secs(workload.current().map_or(0, |revision| revision.timeout_secs));
        is_pending && self.rollouts.entry(rollout).or_insert_with(Instant::now).elapsed() >= limit
    }

    async fn decide(
        &mut self,
        snapshot: &Snapshot,
        workload: &Workload,
        nodes: &[Node],
        others: &Usage,
    ) -> Decision {
        if let Some(gang) = snapshot.gangs.get(&workload.id) {
            return plan_gang(workload, gang, nodes, others);
        }

        // A database's server stops as for a restore of its own, but the app that asked for it performs the restore.
        let mut data = snapshot.data_of(workload.kind, &workload.name);
        if data.restore.is_none()
            && database_of(&workload.name).is_some_and(|name| snapshot.is_restoring(name))
        {
            data.restore = Some(DataSnapshot::default());
            let decision = plan(workload, nodes, others, false, Some(&data));
            return Decision { is_data_step_due: false, ..decision };
        }

        // An update that stopped its services for a snapshot which cannot be recorded would never restart them.
        let is_protected = workload.kind == Kind::App
            && (!data.needs_snapshot(workload) || self.can_record_snapshots().await);
        plan(workload, nodes, others, self.is_overdue(workload), is_protected.then_some(&data))
    }

    /// False after an upgrade with all nodes stopped, until each member has started and reported its features.
    async fn can_record_snapshots(&self) -> bool {
        let state = self.scheduler.host.state();
        let is_in_use =
            state.read_local(&self.scheduler.system).is_ok_and(|tables| tables.has_kind(UpdateBegun::KIND));
        is_in_use || state.is_supported(UpdateBegun::KIND).await
    }

    /// The leader may be a witness, which has no volumes.
    fn start_data_step(&mut self, workload: &Workload, nodes: &[Node]) {
        self.data_steps.retain(|_, task| !task.is_finished());
        let online = nodes.iter().filter(|node| node.capacity.is_some());
        let node = online.max_by_key(|node| node.id == self.scheduler.node());
        let Some(node) = node.filter(|_| !self.data_steps.contains_key(&workload.id)) else {
            return;
        };
        let (scheduler, node, name) = (self.scheduler.clone(), node.id.clone(), workload.name.clone());
        let task = self.scheduler.host.tasks().spawn(TaskKind::Background, "app snapshot", async move {
            if let Err(failure) =
                scheduler.request(&node, ComputeDataStep(name.clone()), DATA_STEP_TIMEOUT).await
            {
                tracing::warn!(app = name, error = failure.message, "cannot take or restore a snapshot");
                sleep(POLL * 2).await;
            }
        });
        self.data_steps.insert(workload.id, AbortOnDropHandle::new(task));
    }

    async fn step(&mut self, snapshot: &Snapshot) -> Result<(), Failure> {
        let asked = Instant::now();
        let (mut survey, mut revision) = (self.scheduler.survey(snapshot.probes()).await, snapshot.revision);
        self.mark_lost(&mut survey, asked)?;
        let peer = |node: &stead_workload::Node| {
            survey.peers.iter().chain(&snapshot.peers).find(|peer| peer.node == node.id).cloned()
        };
        let peers: Vec<_> = survey.nodes.iter().filter_map(peer).collect();
        if peers != snapshot.peers {
            self.commit(&mut revision, &PeersChanged { peers }).await?;
        }
        if self.scheduler.records_clients() {
            for event in snapshot.unrecorded_clients() {
                self.commit(&mut revision, &event).await?;
            }
        }

        let mut workloads: Vec<_> = snapshot.active().cloned().collect();
        for index in 0..workloads.len() {
            let (workload, queue) =
                (&workloads[index], |workload: &Workload| workload.current()?.queue.clone());
            let (key, is_removing) =
                (key(workload.kind, &workload.name), workload.status.phase == Phase::Removing);
            if is_removing && workload.instances.is_empty() {
                self.commit(&mut revision, &Deleted { key }).await?;
                continue;
            }
            if !is_removing
                && queue(workload).is_some()
                && workloads[..index].iter().any(|earlier| queue(earlier) == queue(workload))
            {
                continue;
            }
            let mut others = Usage::default();
            workloads
                .iter()
                .filter(|other| other.id != workload.id)
                .for_each(|other| others.add(other, &other.instances));
            let Decision { change, restore, is_data_step_due, .. } =
                self.decide(snapshot, workload, &survey.nodes, &others).await;
            if is_data_step_due {
                self.start_data_step(workload, &survey.nodes);
            }
            if let Some(change) = self.scheduler.with_layers(workload, change) {
                let mut transaction = self.scheduler.host.state().transaction(&self.scheduler.system);
                transaction.expect(SUBJECT, revision);
                transaction.append(SUBJECT, &Planned { key: key.clone(), change: change.clone() })?;
                if let Some(snapshot) = restore {
                    transaction.append(
                        SUBJECT,
                        &RestoreRequested { key, snapshot, replaced: workload.status.current },
                    )?;
                }
                revision = transaction.commit().await?;
                for instance in &change.put {
                    if workload.instances.iter().all(|old| old.serial != instance.serial) {
                        tracing::info!(
                            workload = workload.name,
                            node = instance.node,
                            reason = instance.reason,
                            "placed an instance"
                        );
                    }
                }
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
                self.commit(&mut revision, &Deleted { key: key(kind, &workload.name) }).await?;
            }
        }
        Ok(())
    }
}
