//! The route that creates a machine.

use crate::qemu::SEED;
use crate::{SERVICE, disk_of};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use stead_module::api::{ApiError, Endpoint, Json, JsonBody, Path, Service, put};
use stead_module::auth::Caller;
use stead_scheduler::api::{WorkloadInfo, refusal};
use stead_scheduler::{Scheduler, Submission, invalid};
use stead_workload::{Definition, File, Kind, Machine, Mount, Needs, Port, Restart, Route, Spec, Task};

/// Memory that QEMU itself needs.
const OVERHEAD_BYTES: u64 = 128 << 20;
/// Virtual CPUs are mostly idle, so each reserves a quarter of a core.
const MILLIS_PER_CPU: u64 = 250;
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
}

pub fn route() -> Endpoint {
    put(
        "/api/v1/vms/{name}",
        "vms",
        "Creates and starts a machine on the volume vm-NAME",
        create,
    )
    .takes::<NewMachine>()
    .json::<WorkloadInfo>()
}

async fn create(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(new): JsonBody<NewMachine>,
) -> Result<Json<WorkloadInfo>, ApiError> {
    if !(1..=128).contains(&new.cpus)
        || !(32 << 20..1 << 44).contains(&new.memory_bytes)
        || new.user_data.len() > 256 << 10
    {
        return Err(invalid(
            "a machine has 1 to 128 CPUs, at least 32 MiB of memory, and at most 256 KiB of user data",
        )
        .into());
    }
    // cloud-init runs again for a new instance id, which gives a clone its own identity.
    let metadata =
        json!({ "instance-id": name, "local-hostname": name.replace('_', "-"), "public-keys": new.ssh_keys });
    let files =
        [("meta-data", metadata.to_string()), ("user-data", new.user_data)].map(|(file, content)| File {
            target: format!("{SEED}/{file}"),
            content,
            mode: 0o444,
            ..File::default()
        });
    let ports = new
        .ports
        .iter()
        .map(|port| (port.protocol.to_string(), port.target))
        .chain(new.routes.iter().map(|route| ("tcp".to_owned(), route.port)));
    let task = Task {
        machine: Some(Machine {
            cpus: new.cpus,
            memory_bytes: new.memory_bytes,
            ports: Vec::from_iter(ports.collect::<std::collections::BTreeSet<_>>()),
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
    let needs = Needs {
        cpu_millis: u64::from(new.cpus) * MILLIS_PER_CPU,
        memory_bytes: new.memory_bytes + OVERHEAD_BYTES,
        architectures: [new.architecture].into(),
        ..Needs::default()
    };
    let service = stead_workload::Service {
        replicas: 1,
        needs,
        ports: new.ports,
        routes: new.routes,
        ..Default::default()
    };
    let (spec, summary) = (
        Spec {
            services: [(SERVICE.into(), Definition { service, task })].into(),
            ..Spec::default()
        },
        format!("{} CPU, {} MiB", new.cpus, new.memory_bytes >> 20),
    );
    scheduler
        .submit(
            &caller,
            Submission {
                kind: Kind::Vm,
                name: name.clone(),
                spec,
                summary: Some(summary),
                queue: None,
                dry_run: false,
            },
        )
        .await
        .map_err(refusal)?;
    scheduler.info(Kind::Vm, &name).await
}
