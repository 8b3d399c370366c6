//! The route that lists devices.

use crate::service::Devices;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::api::{ApiError, Endpoint, Json, Service, get};
use stead_workload::{DeviceKind, Inventory, Kind, Workload};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceHolder {
    pub kind: Kind,
    pub name: String,
    pub service: String,
    /// The name of the node that runs the service. It is null if the service is stopped, or that node is
    /// offline.
    pub node: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ListedDevice {
    /// The name for Compose files and `--usb`.
    pub id: String,
    /// The id that depends on its node and port, instead of its serial number.
    pub location: String,
    pub kind: DeviceKind,
    /// The text that the device reports.
    pub description: String,
    /// The name of the node that it is plugged into.
    pub node: String,
    /// The kernel's name for its port or slot.
    pub port: String,
    /// Its device files on that node.
    pub files: Vec<String>,
    /// Whether several services can use it together.
    pub shared: bool,
    pub holder: Option<DeviceHolder>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MissingDevice {
    pub id: String,
    pub holder: DeviceHolder,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeviceList {
    pub devices: Vec<ListedDevice>,
    /// Devices that have a lease, and that no online node has.
    pub missing: Vec<MissingDevice>,
    /// The names of the nodes that did not respond.
    pub unavailable_nodes: Vec<String>,
    /// Why nodes cannot export or import USB devices. It is empty for a single node.
    pub usbip_problems: Vec<String>,
}

pub fn route() -> Endpoint {
    get("/api/v1/devices", "compute", "Lists the devices of all nodes, with their holders", list)
        .json::<DeviceList>()
}

fn describe(inventory: &Inventory, workload: &Workload, service: &str) -> DeviceHolder {
    let mut live = workload.instances.iter().filter(|one| one.is_live());
    let instance = live.find(|one| one.service == service);
    let node = instance.and_then(|one| inventory.nodes.iter().find(|node| node.node == one.node));
    DeviceHolder {
        kind: workload.kind,
        name: workload.name.clone(),
        service: service.to_owned(),
        node: node.map(|node| node.name.clone()),
    }
}

async fn list(Service(devices): Service<Devices>) -> Result<Json<DeviceList>, ApiError> {
    let state = devices.scheduler.snapshot()?;
    let inventory = devices.inventory(state.unleased_paths()).await;
    let (workloads, leases) = (Vec::from_iter(state.active()), state.leases());
    let listed = inventory.devices().map(|(node, device)| ListedDevice {
        id: inventory.unique_id(device).to_owned(),
        location: device.location.clone(),
        kind: device.kind,
        description: device.description.clone(),
        node: node.name.clone(),
        port: device.port.clone(),
        files: device.files.clone(),
        shared: !stead_workload::is_exclusive_device(&device.id),
        holder: inventory
            .holder(device, &workloads)
            .map(|(workload, service)| describe(&inventory, workload, service)),
    });
    let mut missing = Vec::new();
    for workload in &workloads {
        for (name, service) in workload.services() {
            let lost = service.needs.leases.iter().filter(|lease| inventory.find(lease, &leases).is_err());
            missing.extend(lost.map(|lease| MissingDevice {
                id: lease.id.clone(),
                holder: describe(&inventory, workload, name),
            }));
        }
    }
    Ok(Json(DeviceList {
        devices: listed.collect(),
        missing,
        unavailable_nodes: inventory.unavailable.clone(),
        usbip_problems: inventory.usbip_problems().filter(|_| inventory.nodes.len() > 1).collect(),
    }))
}
