//! The routes that create and change a machine.

use crate::devices::SEED;
use crate::{SERVICE, disk_of};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use stead_module::Host;
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Path, Service, get, put};
use stead_module::auth::Caller;
use stead_scheduler::api::{WorkloadInfo, refusal};
use stead_scheduler::{Scheduler, Submission, invalid};
use stead_workload::{
    Definition, Deployment, File, Hardware, Kind, Machine, Mount, Needs, Port, Restart, Route, Task,
};

/// Memory that QEMU itself needs.
const OVERHEAD_BYTES: u64 = 128 << 20;
/// Virtual CPUs are mostly idle, so each reserves a quarter of a core.
const MILLIS_PER_CPU: u64 = 250;
const MIN_UEFI_BYTES: u64 = 128 << 20;
const SHUTDOWN_MILLIS: u64 = 60_000;

/// A machine whose disk, the volume `vm-NAME`, already exists.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewMachine {
    pub cpus: u32,
    pub memory_bytes: u64,
    /// The architecture of the disk's software: `amd64` or `arm64`.
    pub architecture: String,
    /// For cloud-init.
    #[serde(default)]
    pub user_data: String,
    #[serde(default)]
    pub ssh_keys: Vec<String>,
    #[serde(default)]
    pub ports: Vec<Port>,
    #[serde(default)]
    pub routes: Vec<Route>,
    /// On a bridge, the MAC address defaults to one that depends on the cluster and the name.
    #[serde(default, skip_serializing_if = "stead_workload::is_default")]
    pub hardware: Hardware,
}

/// The settings that can change while a machine is stopped.
#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MachineSettings {
    pub cpus: u32,
    pub memory_bytes: u64,
    pub hardware: Hardware,
}

impl std::fmt::Display for MachineSettings {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let hardware = &self.hardware;
        let parts = [
            Some(format!("{} CPU, {} MiB", self.cpus, self.memory_bytes >> 20)),
            hardware.uefi.then(|| "UEFI".into()),
            hardware.cdrom.then(|| "CD-ROM".into()),
            hardware.bridge.as_ref().map(|bridge| format!("bridge {bridge}")),
            hardware.mac.as_ref().map(|mac| format!("MAC {mac}")),
            (!hardware.usb.is_empty())
                .then(|| format!("USB {}", Vec::from_iter(hardware.usb.clone()).join(" "))),
        ];
        formatter.write_str(&Vec::from_iter(parts.into_iter().flatten()).join(", "))
    }
}

pub fn routes() -> [Endpoint; 3] {
    let (machine, settings) = ("/api/v1/vms/{name}", "/api/v1/vms/{name}/settings");
    [
        put(machine, "vms", "Creates and starts a machine on the volume vm-NAME", create)
            .takes::<NewMachine>()
            .json::<WorkloadInfo>(),
        get(settings, "vms", "Describes a machine's CPUs, memory and hardware", show)
            .json::<MachineSettings>(),
        put(settings, "vms", "Changes a stopped machine", change)
            .takes::<MachineSettings>()
            .json::<WorkloadInfo>(),
    ]
}

/// The scheduler, and the cluster's keys.
pub struct Machines {
    pub scheduler: Arc<Scheduler>,
    pub host: Host,
}

/// A locally administered address that differs between machines and between clusters.
fn default_mac(host: &Host, name: &str) -> String {
    let hash = host.context().secrets.sign("MAC address", name.as_bytes());
    hash[..5].iter().fold("02".into(), |mac, byte| format!("{mac}:{byte:02x}"))
}

/// Submits a definition with these settings.
async fn submit(
    Machines { scheduler, host }: &Machines,
    caller: &Caller,
    name: &str,
    mut definition: Definition,
    mut settings: MachineSettings,
) -> Result<Json<WorkloadInfo>, ApiError> {
    let MachineSettings { cpus, memory_bytes, .. } = settings;
    if !(1..=128).contains(&cpus) || !(32 << 20..1 << 44).contains(&memory_bytes) {
        return Err(invalid("a machine has 1 to 128 CPUs, and at least 32 MiB of memory").into());
    }
    if settings.hardware.uefi && memory_bytes < MIN_UEFI_BYTES {
        return Err(invalid(format!("UEFI needs at least {} MiB of memory", MIN_UEFI_BYTES >> 20)).into());
    }
    if settings.hardware.bridge.is_some() {
        settings.hardware.mac.get_or_insert_with(|| default_mac(host, name));
    }
    let (machine, needs) = (definition.task.machine.get_or_insert_default(), &mut definition.service.needs);
    (machine.cpus, machine.memory_bytes) = (cpus, memory_bytes);
    (needs.cpu_millis, needs.memory_bytes) =
        (u64::from(cpus) * MILLIS_PER_CPU, memory_bytes + OVERHEAD_BYTES);
    let summary = settings.to_string();
    definition.task.options.hardware = settings.hardware;

    let submission = Submission {
        kind: Kind::Vm,
        name: name.to_owned(),
        deployment: Deployment { services: [(SERVICE.into(), definition)].into(), ..Deployment::default() },
        summary: Some(summary),
        ..Submission::default()
    };
    scheduler.submit(caller, submission).await.map_err(refusal)?;
    scheduler.info(Kind::Vm, name).await
}

async fn create(
    Service(machines): Service<Machines>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewMachine>,
) -> Result<Json<WorkloadInfo>, ApiError> {
    if new.user_data.len() > 256 << 10 {
        return Err(invalid("a machine has at most 256 KiB of user data").into());
    }
    // cloud-init runs again for a new instance id, which gives a clone its own identity.
    let metadata =
        json!({ "instance-id": name, "local-hostname": name.replace('_', "-"), "public-keys": new.ssh_keys });
    let files = [("meta-data", metadata.to_string()), ("user-data", new.user_data)].map(|(file, content)| {
        File { target: format!("{SEED}/{file}"), content, mode: 0o444, ..File::default() }
    });
    let ports = new
        .ports
        .iter()
        .map(|port| (port.protocol.to_string(), port.target))
        .chain(new.routes.iter().map(|route| ("tcp".to_owned(), route.port)));
    let task = Task {
        machine: Some(Machine {
            ports: Vec::from_iter(ports.collect::<std::collections::BTreeSet<_>>()),
            ..Machine::default()
        }),
        mounts: vec![Mount {
            source: disk_of(&name),
            target: "/disk".into(),
            external: true,
            ..Mount::default()
        }],
        files: files.into(),
        restart: Restart::Failure,
        stop_millis: Some(SHUTDOWN_MILLIS),
        ..Task::default()
    };
    let needs = Needs { architectures: [new.architecture].into(), ..Needs::default() };
    let service = stead_workload::Service {
        replicas: 1,
        needs,
        ports: new.ports,
        routes: new.routes,
        ..Default::default()
    };
    let settings = MachineSettings { cpus: new.cpus, memory_bytes: new.memory_bytes, hardware: new.hardware };
    submit(&machines, &caller, &name, Definition { service, task }, settings).await
}

async fn show(
    Service(scheduler): Service<Scheduler>,
    Path(name): Path<String>,
) -> Result<Json<MachineSettings>, ApiError> {
    let definition = scheduler.machine(&name, SERVICE).await.map_err(refusal)?;
    let machine = definition.task.machine.unwrap_or_default();
    Ok(Json(MachineSettings {
        cpus: machine.cpus,
        memory_bytes: machine.memory_bytes,
        hardware: definition.task.options.hardware,
    }))
}

async fn change(
    Service(machines): Service<Machines>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(settings): JsonBody<MachineSettings>,
) -> Result<Json<WorkloadInfo>, ApiError> {
    let mut definition = machines.scheduler.machine(&name, SERVICE).await.map_err(refusal)?;
    // The hardware adds the other volumes again.
    definition.task.mounts.truncate(1);
    definition.service.replicas = 0;
    submit(&machines, &caller, &name, definition, settings).await
}
