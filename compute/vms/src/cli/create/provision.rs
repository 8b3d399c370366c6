//! The routes that run `stead vm create` and `stead vm rm` on the node, for the console.

use super::download::{self, Source};
use super::{CreateOptions, describe, launch};
use crate::cli::{remove, volumes};
use crate::disk_of;
use schemars::JsonSchema;
use serde::Deserialize;
use stead_module::api::{ApiError, Endpoint, JsonBody, Path, Response, Service, post};
use stead_module::auth::Caller;
use stead_module::{Failure, codes};
use stead_scheduler::api::WorkloadInfo;
use stead_scheduler::cli::Remote;
use stead_scheduler::{Scheduler, invalid};
use stead_workload::Kind;

/// A machine and its disk. Without `image` and `from`, the disk is the existing volume `vm-NAME`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ProvisionMachine {
    cpus: u32,
    memory_bytes: u64,
    /// A raw, qcow2 or ISO image.
    image: Option<Source>,
    /// The image is an installer for the CD-ROM.
    #[serde(default)]
    iso: bool,
    /// `NAME@SNAPSHOT` of a machine or a volume to clone.
    from: Option<String>,
    /// The size to grow the disk to. An installer gets an empty disk of this size.
    disk_bytes: Option<u64>,
    #[serde(default)]
    uefi: bool,
    /// For cloud-init.
    #[serde(default)]
    user_data: String,
    /// SSH public keys, one on each line.
    #[serde(default)]
    ssh_keys: String,
    /// Each is `PUBLISHED:GUEST[/udp]`.
    #[serde(default)]
    publish: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct DeprovisionMachine {
    /// Also delete its disk, snapshots, UEFI variables and ISO image.
    #[serde(default)]
    disk: bool,
}

#[rustfmt::skip]
pub fn routes() -> [Endpoint; 2] {
    [
        // The node fetches the URL, and converts the image as root.
        post("/api/v1/vms/{name}/provision", "vms", "Creates a machine and its disk", provision)
            .reserved().takes::<ProvisionMachine>().steps::<Vec<WorkloadInfo>>(),
        post("/api/v1/vms/{name}/deprovision", "vms", "Removes a machine, optionally with its disk", deprovision)
            .takes::<DeprovisionMachine>().steps::<Vec<String>>(),
    ]
}

/// Fails before a download that could not be used.
async fn check_image(remote: &Remote<'_>, name: &str, request: &ProvisionMachine) -> Result<(), Failure> {
    let disk = disk_of(name);
    match (request.iso, volumes::exists(remote, &disk).await?) {
        (false, true) => Err(Failure::new(codes::CONFLICT, format!("volume {disk} already exists"))
            .next("choose another name, or use that volume as the disk")),
        (true, false) if request.disk_bytes.is_none() => {
            Err(invalid("an installer needs the size of a disk"))
        }
        _ => Ok(()),
    }
}

async fn create(
    remote: &Remote<'_>,
    name: String,
    request: ProvisionMachine,
) -> Result<Vec<WorkloadInfo>, Failure> {
    let mut options = CreateOptions {
        name,
        from: request.from.clone(),
        disk: request.disk_bytes,
        cpus: request.cpus,
        memory: request.memory_bytes,
        architecture: stead_engine::architecture().into(),
        publish: request.publish.clone(),
        uefi: request.uefi,
        ..CreateOptions::default()
    };
    let mut machine = describe(&options, &request.user_data, &request.ssh_keys)?;
    let Some(source) = &request.image else {
        return launch(remote, &options, machine).await;
    };
    check_image(remote, &options.name, &request).await?;
    let file = download::fetch(remote, source).await?;
    let path = file.path().to_owned();
    let hide_path = |mut failure: Failure| {
        failure.message = failure.message.replace(&*path.to_string_lossy(), "the image");
        failure
    };
    if request.iso {
        volumes::check_iso(&path).map_err(hide_path)?;
        (options.iso, machine.hardware.cdrom) = (Some(path.clone()), true);
    } else {
        options.image = Some(path.clone());
    }
    remote.note("importing the image");
    launch(remote, &options, machine).await.map_err(hide_path)
}

async fn provision(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<ProvisionMachine>,
) -> Result<Response, ApiError> {
    if request.image.is_some() && request.from.is_some() {
        return Err(invalid("give either an image or a snapshot").into());
    }
    if scheduler.snapshot()?.find(Kind::Vm, &name).is_ok() {
        let conflict = Failure::new(codes::CONFLICT, format!("vm {name} already exists"));
        return Err(conflict.next("choose another name").into());
    }
    let own = name.clone();
    scheduler.run_procedure(&caller, Kind::Vm, &name, async move |remote| create(remote, own, request).await)
}

async fn deprovision(
    Service(scheduler): Service<Scheduler>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(request): JsonBody<DeprovisionMachine>,
) -> Result<Response, ApiError> {
    let own = name.clone();
    scheduler
        .run_procedure(&caller, Kind::Vm, &name, async move |remote| remove(remote, &own, request.disk).await)
}
