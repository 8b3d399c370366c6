//! The stored state of a workload, and the changes to it. Changing these functions changes the fold.

use crate::{Kind, Service, choice, record};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Revisions that are kept for rollbacks, besides those in use.
const KEPT_REVISIONS: usize = 5;
/// Higher than the index of any replica.
pub(crate) const ONE_OFF_INDEX: u32 = 1000;
/// In a workload's /24, the addresses below this belong to services, and the others to instances.
pub const FIRST_INSTANCE_ADDRESS: u8 = 64;

choice! {
    /// The overall state of a workload.
    #[schemars(rename = "WorkloadPhase")]
    pub enum Phase {
        /// A rollout is in progress, or a job is waiting.
        Pending,
        /// All instances are ready, or a job runs.
        Running,
        /// Some instances are not ready.
        Degraded,
        /// Nothing runs, as requested.
        Stopped,
        /// A job has succeeded.
        Succeeded,
        /// A job has failed, or a rollout with nothing to roll back to.
        Failed,
        /// It is deleted once its instances have stopped.
        Removing,
    }
}

record! {
    /// An app, a job, a virtual machine or a pipeline run.
    pub struct Workload {
        /// Its kind.
        kind: Kind,
        /// Its name, which is unique within the kind.
        name: String,
        /// The log position of its creation.
        id: u64,
        /// The third byte of its addresses.
        network: u8,
        /// The last byte of each service's address.
        addresses: BTreeMap<String, u8>,
        /// The retained revisions, oldest first.
        revisions: Vec<Revision>,
        /// Its instances.
        instances: Vec<Instance>,
        /// The highest serial number that an instance has had.
        last_serial: u32,
        /// The planner's state.
        status: Status,
    }

    /// One deployment.
    pub struct Revision {
        /// Counts from 1.
        number: u32,
        /// The services.
        services: BTreeMap<String, Service>,
        /// The time limit of its rollout.
        timeout_secs: u64,
        /// Only an administrator may change or enter it.
        privileged: bool,
        /// Workloads with the same queue run one after another.
        queue: Option<String>,
        /// A description for lists, such as the images.
        summary: String,
        /// Its rollout has completed at least once.
        completed: bool,
        /// Submission time.
        at: String,
        /// The submitting user.
        actor: String,
    }

    /// The planner's state of a workload.
    pub struct Status {
        /// The phase.
        phase: Phase,
        /// The revision that should run.
        current: u32,
        /// The last revision that was rolled out completely.
        stable: Option<u32>,
        /// The reason for a pending or failed state.
        message: String,
        /// The reason for the latest rollback.
        rollback: Option<String>,
        /// The nodes that services are tied to.
        #[serde(rename = "homes")]
        #[schemars(with = "BTreeMap<String, String>")]
        affinity: Affinity,
        /// The writable layers that nodes keep, oldest first.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        layers: Vec<crate::WritableLayer>,
    }

    /// A replica of a service. It never moves: a replacement has a new serial number.
    pub struct Instance {
        /// Unique within the workload.
        serial: u32,
        /// Its service.
        service: String,
        /// Which replica it is, from 0.
        index: u32,
        /// The revision that has its task.
        revision: u32,
        /// Its node.
        node: String,
        /// The reason for the placement.
        reason: String,
        /// The last byte of its address.
        address: u8,
        /// For each volume, the serial number of the instance that brought it to this node. A node may attach a volume
        /// only under a lease that an instance still has, which fences the previous node.
        leases: BTreeMap<String, u32>,
        /// Its process has started.
        started: bool,
        /// It receives traffic.
        ready: bool,
        /// Its node is stopping it.
        stopping: bool,
        /// Its final exit code.
        exit: Option<i32>,
    }

    /// A decision of the planner.
    pub struct Change {
        /// New and changed instances.
        put: Vec<Instance>,
        /// The serial numbers of removed instances.
        remove: Vec<u32>,
        /// The new status.
        status: Status,
    }
}

/// Node ids, by service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "BTreeMap<String, String>", into = "BTreeMap<String, String>")]
pub struct Affinity {
    /// The nodes that have the host data of pinned services.
    pub homes: BTreeMap<String, String>,
    /// The nodes that the user has moved services to.
    pub destinations: BTreeMap<String, String>,
}

impl Instance {
    /// Whether it holds resources on its node.
    pub fn is_live(&self) -> bool {
        self.exit.is_none()
    }

    /// `SERVICE.REPLICA`, for people.
    pub fn label(&self) -> String {
        match self.is_one_off() {
            true => format!("{}.run-{}", self.service, self.serial),
            false => format!("{}.{}", self.service, self.index + 1),
        }
    }

    /// Whether it runs one command for a client. It is not a replica, and gets no traffic.
    pub fn is_one_off(&self) -> bool {
        self.index == ONE_OFF_INDEX
    }
}

impl Workload {
    /// An instance's id, which is unique in the cluster.
    pub fn instance_id(&self, instance: &Instance) -> String {
        format!("{}-{}", self.id, instance.serial)
    }

    /// A retained revision.
    pub fn revision(&self, number: u32) -> Option<&Revision> {
        self.revisions.iter().find(|revision| revision.number == number)
    }

    /// The revision that should run.
    pub fn current(&self) -> Option<&Revision> {
        self.revision(self.status.current)
    }

    /// The services of the current revision.
    pub fn services(&self) -> impl Iterator<Item = (&String, &Service)> {
        self.current().into_iter().flat_map(|revision| &revision.services)
    }

    /// The service as an instance was started with it.
    pub fn service_of(&self, instance: &Instance) -> Option<&Service> {
        self.revision(instance.revision)?.services.get(&instance.service)
    }

    /// The services that run now, or would after an automatic rollback.
    pub fn active_services(&self) -> impl Iterator<Item = &Service> {
        let is_active = |revision: &&Revision| {
            revision.number == self.status.current || Some(revision.number) == self.status.stable
        };
        self.revisions.iter().filter(is_active).flat_map(|revision| revision.services.values())
    }

    /// The ready instances of a service.
    pub fn ready(&self, service: &str) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(move |instance| instance.ready && instance.service == service)
    }

    /// Whether it is a job or a run that has ended.
    pub fn is_finished(&self) -> bool {
        self.kind.is_batch() && matches!(self.status.phase, Phase::Succeeded | Phase::Failed)
    }

    /// Adds a revision and starts its rollout.
    pub fn deploy(&mut self, mut revision: Revision) {
        revision.number = self.revisions.last().map_or(0, |last| last.number) + 1;
        let number = revision.number;
        self.revisions.push(revision);
        self.roll_to(number);
        let recent = number.saturating_sub(KEPT_REVISIONS as u32);
        let (status, instances) = (&self.status, &self.instances);
        self.revisions.retain(|one| {
            one.number > recent
                || Some(one.number) == status.stable
                || instances.iter().any(|instance| instance.revision == one.number)
        });
    }

    /// Starts the rollout of a retained revision.
    pub fn roll_to(&mut self, number: u32) {
        let status = &mut self.status;
        (status.phase, status.current, status.rollback) = (Phase::Pending, number, None);
        status.message.clear();
        self.instances.retain(Instance::is_live);
        self.assign_addresses();
    }

    /// Changes a service's replicas in the current revision, and restarts those that have exited.
    pub fn scale(&mut self, name: &str, replicas: u32) {
        let current = self.revisions.iter_mut().find(|revision| revision.number == self.status.current);
        if let Some(service) = current.and_then(|revision| revision.services.get_mut(name)) {
            service.replicas = replicas;
        }
        self.instances.retain(|instance| instance.is_live() || instance.service != name);
        (self.status.phase, self.status.rollback) = (Phase::Pending, None);
    }

    /// Applies a decision of the planner.
    pub fn apply(&mut self, change: Change) {
        let is_replaced =
            |serial| change.remove.contains(&serial) || change.put.iter().any(|one| one.serial == serial);
        self.instances.retain(|instance| !is_replaced(instance.serial));
        self.last_serial = change.put.iter().map(|instance| instance.serial).fold(self.last_serial, u32::max);
        self.instances.extend(change.put);
        self.instances.sort_by_key(|instance| instance.serial);
        self.status = change.status;
        for revision in &mut self.revisions {
            revision.completed |= Some(revision.number) == self.status.stable;
        }
        self.assign_addresses();
    }

    /// A service keeps its address for as long as it exists, because clients cache it.
    fn assign_addresses(&mut self) {
        let names: Vec<_> = self.services().map(|(name, _)| name.clone()).collect();
        self.addresses.retain(|name, _| names.contains(name));
        for name in names {
            let free = (1..FIRST_INSTANCE_ADDRESS)
                .find(|address| !self.addresses.values().any(|used| used == address));
            self.addresses.entry(name).or_insert(free.unwrap_or_default());
        }
    }
}
