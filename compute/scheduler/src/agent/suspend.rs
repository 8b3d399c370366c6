//! Stops a node's instances for a shutdown. The log does not record this, so they start again with the node.

use super::Agent;
use super::supervisor::Assignment;
use crate::Scheduler;
use crate::rpc::ComputeSuspend;
use std::collections::BTreeSet;
use std::time::Duration;
use stead_module::{MemberError, StopWorkloads};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const POLL: Duration = Duration::from_millis(200);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for volumes to be written back, after the grace period.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(120);
/// Volumes cannot be written without a quorum, so a shutdown waits only this long for one.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(20);
/// A node that is still running resumes its instances this long after the last request's grace period.
const RESUME_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct Deadlines {
    /// Until then, an instance waits for those that depend on it.
    signal: Instant,
    pub kill: Instant,
    resume: Instant,
}

#[derive(Default)]
pub struct Suspension(watch::Sender<Option<Deadlines>>);

impl Suspension {
    pub(super) fn current(&self) -> Option<Deadlines> {
        self.0.borrow().filter(|deadlines| Instant::now() < deadlines.resume)
    }

    /// Begins a suspension, or extends the current one.
    pub fn request(&self, grace: Duration) {
        let kill = Instant::now() + grace;
        let new = Deadlines { signal: kill - grace / 2, kill, resume: kill + RESUME_DELAY };
        let extend = |old: Deadlines| Deadlines { resume: old.resume.max(new.resume), ..old };
        self.0.send_replace(Some(self.current().map_or(new, extend)));
    }

    pub async fn begun(&self) -> Deadlines {
        let mut changes = self.0.subscribe();
        loop {
            if let Some(deadlines) = self.current() {
                return deadlines;
            }
            let _ = changes.changed().await;
        }
    }

    pub async fn ended(&self) {
        while let Some(deadlines) = self.current() {
            sleep_until(deadlines.resume).await;
        }
    }
}

impl Agent {
    /// Whether a suspension has containers left to stop, or volumes to write back.
    pub fn is_suspending(&self) -> bool {
        if self.suspension.current().is_none() {
            return false;
        }
        let Ok(containers) = self.engine.containers() else {
            // A shutdown must wait, because a container may still be running.
            return true;
        };
        let is_active =
            |id: &String| self.instances.lock().contains_key(id) || self.engine.container(id).is_running();
        containers.iter().any(is_active) || self.has_volumes()
    }

    /// Returns when a suspension has begun, and this node runs nothing that depends on the instance.
    pub(super) async fn turn_to_suspend(&self, own: &Assignment) -> Deadlines {
        let deadlines = self.suspension.begun().await;
        while Instant::now() < deadlines.signal && self.runs_dependents(own) {
            sleep(POLL).await;
        }
        deadlines
    }

    fn runs_dependents(&self, own: &Assignment) -> bool {
        self.scheduler.snapshot().is_ok_and(|snapshot| {
            snapshot.instances_on(self.scheduler.node()).any(|(workload, other)| {
                workload.id == own.workload.id
                    && workload
                        .service_of(other)
                        .is_some_and(|service| service.depends_on.contains_key(&own.instance.service))
                    && self.engine.container(&workload.instance_id(other)).is_running()
            })
        })
    }

    /// Ends what a suspension has left, so that it cannot block the machine's shutdown.
    async fn abort_instances(&self) {
        let containers = self.engine.containers().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot list the containers; killing only the known instances");
            self.instances.lock().keys().cloned().collect()
        });
        for id in containers {
            let container = self.engine.container(&id);
            if container.is_running() {
                if let Err(error) = container.discard_exit_code() {
                    tracing::warn!(%error, instance = id, "cannot discard an exit code");
                }
                container.signal("KILL").await;
            }
        }
        self.disconnect_volumes().await;
    }
}

impl Scheduler {
    async fn quorum_lost(&self) {
        let confirm = async || {
            while self.current().await.is_err() {
                sleep(POLL).await;
            }
        };
        while timeout(QUORUM_TIMEOUT, confirm()).await.is_ok() {
            sleep(RPC_TIMEOUT).await;
        }
    }

    /// Repeats the request until no member is still stopping instances.
    async fn suspend_members(&self, request: &ComputeSuspend) {
        loop {
            let responses = self.host.request_members(request, RPC_TIMEOUT).await;
            if !responses.iter().any(|(_, busy)| {
                matches!(busy, Ok(true) | Err(MemberError::Failed(_) | MemberError::Unreachable))
            }) {
                return;
            }
            sleep(POLL).await;
        }
    }
}

#[stead_module::async_trait]
impl StopWorkloads for Scheduler {
    async fn stop(&self, nodes: BTreeSet<String>, grace: Duration) {
        if self.snapshot().is_ok_and(|snapshot| snapshot.revision == 0) {
            return;
        }
        tracing::info!("stopping workloads and writing their volumes back");
        let agent = self.agent.get();
        if let Some(agent) = agent.filter(|_| nodes.contains(self.node())) {
            agent.suspension.request(grace);
        }
        let request = ComputeSuspend { nodes, grace };
        tokio::select! {
            _ = timeout(grace + FLUSH_TIMEOUT, self.suspend_members(&request)) => {}
            () = self.quorum_lost() => tracing::warn!("there is no quorum to write volumes back"),
        }
        if let Some(agent) = agent.filter(|agent| agent.is_suspending()) {
            tracing::warn!("killing the remaining workloads; their volumes keep only synced data");
            let _ = timeout(QUORUM_TIMEOUT, agent.abort_instances()).await;
        }
    }
}
