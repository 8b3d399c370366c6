//! The devices of all nodes, and the workloads that hold them.

mod resolve;

pub use resolve::LeaseError;

use crate::lease::overlap;
use crate::{
    DeviceAccess, Lease, Node, PORT_SUFFIX, Service, Workload, choice, is_exclusive_device, leases_of, record,
};
use std::collections::{BTreeMap, BTreeSet};

choice! {
    /// The main function of a device.
    pub enum DeviceKind {
        /// A USB device of no other kind.
        Usb,
        /// A serial port, on USB or built in.
        Serial,
        /// A graphics card.
        Gpu,
        /// A sound card.
        Audio,
    }
}

record! {
    /// A device of a node.
    #[schemars(rename = "NodeDevice")]
    pub struct Device {
        /// Derived from its vendor, product and serial number. Without a serial number, it equals `location`.
        id: String,
        /// An id that is derived from its node and port.
        location: String,
        /// Its main function.
        kind: DeviceKind,
        /// Its manufacturer and product, as it reports them.
        description: String,
        /// The kernel's name for its port or slot, such as `1-2.3`.
        port: String,
        /// Its device files.
        files: Vec<String>,
    }

    /// A node's report about its devices.
    pub struct NodeDevices {
        /// The node id.
        node: String,
        /// The node's name.
        name: String,
        /// The devices that are plugged into it.
        devices: Vec<Device>,
        /// For each requested path that leads to an exclusive device: its location, and the role of that
        /// file.
        paths: BTreeMap<String, (String, String)>,
        /// Why it cannot export USB devices to other nodes.
        export_problem: Option<String>,
        /// Why it cannot import USB devices from other nodes.
        import_problem: Option<String>,
    }

    /// The reports of all nodes.
    pub struct Inventory {
        /// The nodes that responded.
        nodes: Vec<NodeDevices>,
        /// The names of the other nodes.
        unavailable: Vec<String>,
        /// Those of the other nodes that are online, but did not respond in time.
        slow: Vec<String>,
    }
}

impl Device {
    /// Whether USB/IP can carry it. USB/IP exports only whole devices.
    pub fn is_exportable(&self) -> bool {
        self.id.starts_with("usb-") && !self.id.contains(PORT_SUFFIX)
    }

    /// Whether it is the device at `location`, one of its ports, or the device that has that port.
    pub fn overlaps(&self, location: &str) -> bool {
        overlap(&self.location, location)
    }

    /// Each of its files, with a name that survives renumbering.
    pub fn roles(&self) -> impl Iterator<Item = (String, &String)> {
        crate::lease::roles(&self.files)
    }
}

/// The paths that a service opens without a lease, and that may lead to a device.
pub fn unleased_paths(service: &Service) -> impl Iterator<Item = &String> {
    service.needs.paths.iter().filter(|path| path.starts_with("/dev/"))
}

impl Inventory {
    /// Each device with its node.
    pub fn devices(&self) -> impl Iterator<Item = (&NodeDevices, &Device)> {
        let nodes = self.nodes.iter();
        nodes.flat_map(|node| node.devices.iter().map(move |device| (node, device)))
    }

    /// The id that names only this device: its location if another device has the same serial number.
    pub fn unique_id<'a>(&self, device: &'a Device) -> &'a str {
        match self.devices().filter(|(_, other)| other.id == device.id).count() {
            0 | 1 => &device.id,
            _ => &device.location,
        }
    }

    /// The device of a lease. `leases` has all leases of the cluster. The error completes "device ID ...".
    pub fn find(&self, lease: &Lease, leases: &[Lease]) -> Result<(&NodeDevices, &Device), &'static str> {
        let is_reserved = |device: &Device| leases.iter().any(|other| device.overlaps(&other.id));
        let found = Vec::from_iter(self.devices().filter(|(_, device)| {
            device.location == lease.id || (device.id == lease.id && !is_reserved(device))
        }));
        match found[..] {
            [] => Err("is not connected to any online node"),
            [only] => Ok(only),
            _ => found
                .into_iter()
                .find(|(_, device)| device.location == lease.location)
                .ok_or("matches several devices"),
        }
    }

    /// The workload and the service that have a lease on the device, or open it by a path without one.
    pub fn holder<'a>(
        &self,
        device: &Device,
        workloads: &[&'a Workload],
    ) -> Option<(&'a Workload, &'a String)> {
        let leases = leases_of(workloads.iter().copied());
        let holds = |workload: &Workload, name: &String, service: &Service| {
            let live = workload.instances.iter().filter(|one| one.is_live());
            let used = Vec::from_iter(live.filter(|one| one.service == *name).map(|one| &one.node));
            let nodes = self.nodes.iter().filter(|node| used.is_empty() || used.contains(&&node.node));
            let by_path =
                nodes.flat_map(|node| unleased_paths(service).filter_map(|path| node.paths.get(path)));
            let by_lease = service.needs.leases.iter().filter_map(|one| self.find(one, &leases).ok());
            by_lease
                .map(|(_, found)| &found.location)
                .chain(by_path.map(|(location, _)| location))
                .any(|location| device.overlaps(location))
        };
        let mut services = workloads.iter().flat_map(|workload| {
            let services = workload.services_in_use();
            services.map(move |(name, service)| (*workload, name, service))
        });
        let found = services.find(|(workload, name, service)| holds(workload, name, service));
        found.filter(|_| is_exclusive_device(&device.id)).map(|(workload, name, _)| (workload, name))
    }

    /// For each `wanted` lease, tells the planner which node has the device, and which nodes can import it.
    pub fn annotate(&self, nodes: &mut [Node], wanted: &BTreeSet<Lease>, leases: &[Lease]) {
        for lease in wanted {
            // No node can attach a missing device, which the planner reports.
            let Ok((owner, device)) = self.find(lease, leases) else {
                continue;
            };
            let is_exported = device.is_exportable() && owner.export_problem.is_none();

            for node in nodes.iter_mut().filter(|node| node.capacity.is_some()) {
                let imports =
                    |report: &NodeDevices| report.node == node.id && report.import_problem.is_none();
                if node.id == owner.node {
                    node.devices.insert(lease.clone(), DeviceAccess::Local);
                } else if is_exported && self.nodes.iter().any(imports) {
                    node.devices.insert(lease.clone(), DeviceAccess::Remote);
                }
            }
        }
    }

    /// Why nodes cannot export or import USB devices.
    pub fn usbip_problems(&self) -> impl Iterator<Item = String> {
        self.nodes.iter().flat_map(|node| {
            let problems = BTreeSet::from_iter(node.export_problem.iter().chain(&node.import_problem));
            problems.into_iter().map(|problem| format!("node {} {problem}", node.name))
        })
    }
}
