//! Gangs: jobs whose tasks are placed, stopped and restarted together.
//!
//! Each attempt adds one instance for every task, so the serial numbers count the attempts.

use crate::spec::require;
use crate::{
    Definition, Instance, Kind, Node, Placement, Restart, Service, Usage, Workload, place, sparse_record,
};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// PyTorch's default port for the rendezvous.
const MASTER_PORT: &str = "29500";
const MAX_RETRIES: u32 = 1000;

sparse_record! {
    /// The settings of a job whose tasks must all run at the same time.
    #[schemars(rename = "JobGang")]
    pub struct Gang {
        /// The limit on restarts of all tasks, whatever their cause.
        retries: u32,
        /// No two tasks share a node. CDI devices imply it, because they are not reserved.
        one_per_node: bool,
    }
}

impl Gang {
    /// The limit on attempts.
    pub fn max_attempts(&self) -> u32 {
        self.retries.saturating_add(1)
    }

    pub(crate) fn check(&self, definition: &Definition) -> Result<(), String> {
        let Definition { service, task } = definition;
        require(self.retries <= MAX_RETRIES, || format!("the limit is {MAX_RETRIES} retries"))?;
        require(service.replicas > 0 && service.running() == service.replicas, || {
            "a gang needs at least one task, and cannot limit its parallelism".into()
        })?;
        require(task.restart == Restart::Never, || {
            "the tasks of a gang restart together, so `restart` must be `never`".into()
        })?;
        require(service.volumes.is_empty() && !service.pinned, || {
            "a gang cannot use volumes or writable host paths; use a bucket".into()
        })?;
        require(!task.host_network && !task.options.no_network, || "a gang needs the overlay network".into())
    }

    /// Chooses a node for every task, in the order of their indexes. The error says how many fit.
    pub fn place(&self, service: &Service, nodes: &[Node], usage: &Usage) -> Result<Vec<Placement>, String> {
        let (mut nodes, mut usage, mut placements) = (nodes.to_vec(), usage.clone(), Vec::<Placement>::new());
        // The tasks are identical, so no other order could fit more of them.
        for placed in 0..service.replicas {
            let chosen = Vec::from_iter(placements.iter().map(|one| one.node.as_str()));
            let next = place(Kind::Job, &service.needs, &nodes, &usage, &chosen, None).map_err(|reason| {
                let refusals = reason.trim_start_matches("no node fits: ");
                format!("only {placed} of {} tasks fit: {refusals}", service.replicas)
            })?;
            usage.reserve(&next.node, &service.needs);
            let own = nodes.iter_mut().find(|node| node.id == next.node);
            if let Some(capacity) = own.and_then(|node| node.capacity.as_mut())
                && self.one_per_node
            {
                let refusal = "accepts only one task of this job".into();
                capacity.engines.insert(Kind::Job.module().into(), refusal);
            }
            placements.push(next);
        }
        Ok(placements)
    }
}

impl Workload {
    /// For a gang, its latest attempt. The first is 1, and 0 means that it has not been placed yet.
    pub fn gang_attempt(&self) -> u32 {
        let tasks: u32 = self.services().map(|(_, service)| service.replicas).sum();
        self.last_serial / tasks.max(1)
    }
}

/// Adds the variables through which a gang's task finds the others. `addresses` has one entry for each rank.
///
/// PyTorch's `env://` initialization reads the plain names, and `torchrun` reads those that start with
/// `PET_`. Values that the user has set take precedence.
pub fn add_gang_variables(
    environment: &mut BTreeMap<String, String>,
    workload: &Workload,
    instance: &Instance,
    addresses: &[Ipv4Addr],
) {
    let addresses = Vec::from_iter(addresses.iter().map(Ipv4Addr::to_string));
    let (rank, size) = (instance.index.to_string(), addresses.len().to_string());
    let master = addresses.first().cloned().unwrap_or_default();
    let port = environment.get("MASTER_PORT").map_or(MASTER_PORT, String::as_str);
    let port = port.to_owned();
    let variables = [
        ("STEAD_JOB_ATTEMPT", workload.gang_attempt().to_string()),
        ("STEAD_JOB_HOSTS", addresses.join(",")),
        ("MASTER_ADDR", master.clone()),
        ("MASTER_PORT", port.clone()),
        ("RANK", rank.clone()),
        ("WORLD_SIZE", size.clone()),
        // Each task has its own container, which PyTorch sees as a node.
        ("NODE_RANK", rank.clone()),
        ("GROUP_RANK", rank.clone()),
        ("LOCAL_RANK", "0".into()),
        ("LOCAL_WORLD_SIZE", "1".into()),
        ("PET_MASTER_ADDR", master),
        ("PET_MASTER_PORT", port),
        ("PET_NODE_RANK", rank),
        ("PET_NNODES", size),
    ];
    for (name, value) in variables {
        environment.entry(name.into()).or_insert(value);
    }
}
