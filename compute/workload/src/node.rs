//! Node information for the planner.

use crate::{Kind, Lease, choice, record};
use std::collections::{BTreeMap, BTreeSet};

choice! {
    /// The state of an instance on its node.
    #[schemars(rename = "InstanceState")]
    pub enum State {
        /// Its image, network or volumes are being prepared.
        Preparing,
        /// Its process runs, but is not ready yet.
        Starting,
        /// It can serve requests.
        Ready,
        /// Its health check fails.
        Unhealthy,
        /// It has failed, and starts again after a delay.
        Restarting,
        /// It is being stopped.
        Stopping,
        /// It was stopped, and has released its volumes.
        Stopped,
        /// It has ended by itself, and has released its volumes.
        Exited,
    }
}

record! {
    /// A node's report about an instance.
    pub struct Observed {
        /// The state.
        state: State,
        /// Restarts since the node started.
        restarts: u32,
        /// The last exit code.
        exit: Option<i32>,
        /// The latest problem.
        message: String,
    }

    /// The capacity and capabilities of a node.
    #[schemars(rename = "NodeCapacity")]
    pub struct Capacity {
        /// The architecture, as images name it.
        architecture: String,
        /// CPU, in thousandths of a core.
        cpu_millis: u64,
        /// Memory.
        memory_bytes: u64,
        /// The power budget for workloads.
        watts: Option<u64>,
        /// The estimated draw of one busy core.
        watts_per_cpu: u64,
        /// The paths that exist, among those that services need.
        paths: BTreeSet<String>,
        /// For each enabled module, what it lacks. An empty text means that it works.
        engines: BTreeMap<String, String>,
    }

    /// A member of the cluster.
    #[schemars(rename = "ComputeNode")]
    pub struct Node {
        /// The node id.
        id: String,
        /// Its name and failure domains.
        labels: BTreeMap<String, String>,
        /// Whether its workloads should move away.
        draining: bool,
        /// `None` while it is offline.
        capacity: Option<Capacity>,
        /// The modules that have been unavailable for so long that their instances count as lost.
        #[serde(skip)]
        lost: BTreeSet<&'static str>,
        /// Its instances, by id.
        #[serde(skip)]
        instances: BTreeMap<String, Observed>,
        /// The leases whose devices it can attach.
        #[serde(skip)]
        devices: BTreeMap<Lease, DeviceAccess>,
    }
}

/// How a node reaches a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeviceAccess {
    /// The device is plugged into the node.
    Local,
    /// The node can import the device over USB/IP.
    Remote,
}

impl Node {
    /// The display name.
    pub fn name(&self) -> &str {
        self.labels.get("name").unwrap_or(&self.id)
    }

    /// Its capacity, or the reason that it accepts no workloads of this kind.
    pub fn offer(&self, kind: Kind) -> Result<&Capacity, String> {
        let capacity = self.capacity.as_ref().ok_or("is offline")?;
        match capacity.engines.get(kind.module()) {
            None => Err(format!("does not run with `--enable {}`", kind.module())),
            Some(problem) if !problem.is_empty() => Err(problem.clone()),
            Some(_) if self.draining => Err("is draining".into()),
            Some(_) => Ok(capacity),
        }
    }
}
