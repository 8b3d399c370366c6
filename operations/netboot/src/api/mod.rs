//! The routes for the list of machines. Only administrators may call the module's routes.

pub mod approval;
pub mod image;

use crate::boot::refusals::{self, Refusals};
use crate::installers::{self, Installer};
use crate::mac::Mac;
use crate::protocol::{Disk, Encryption, Phase, code, is_host_name};
use crate::state::{MAX_MACHINES, Machine, MachineRemoved, Snapshot, Stage};
use crate::{NOT_LISTED, Netboot};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::Failure;
use stead_module::api::{
    ApiError, Endpoint, Json, JsonBody, Path, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;

const TAG: &str = "cluster";

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NetbootStatus {
    pub machines: Vec<NetbootMachine>,
    /// The size of the installer image, if there is one.
    pub image_bytes: Option<u64>,
    /// This node's key and address, for a USB image. Absent if it listens only on loopback.
    pub server: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NetbootMachine {
    pub name: String,
    pub mac: String,
    /// The modules that the node will run.
    pub enable: Vec<String>,
    /// `listed`, `waiting`, `installing`, `failed`, `interrupted`, `installed` or `joined`.
    pub state: String,
    /// The current step of the installation, the reason for its failure, or the reason that the machine cannot boot.
    pub detail: Option<String>,
    /// The approval code of the installer that reported last.
    pub code: Option<String>,
    /// The disks that the installer reports.
    pub disks: Vec<Disk>,
    /// Whether the installer reports a TPM 2.0.
    pub tpm: bool,
    /// The id of the approved node.
    pub node: Option<String>,
    /// The serial number of the approved disk.
    pub disk: Option<String>,
    pub encryption: Option<Encryption>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewNetbootMachine {
    /// The MAC address of the port that the machine boots from.
    pub mac: String,
    /// Modules for the node's `--enable`.
    #[serde(default)]
    pub enable: Vec<String>,
}

#[rustfmt::skip]
pub fn routes() -> [Endpoint; 6] {
    const MACHINE: &str = "/api/v1/netboot/machines/{name}";
    const IMAGE: &str = "/api/v1/netboot/image";
    // A new node gets the cluster's keys, so no role may choose the machines or their software.
    [
        get("/api/v1/netboot", TAG, "Lists the machines to install", list).json::<NetbootStatus>(),
        put(MACHINE, TAG, "Lists a machine for installation", add)
            .reserved().takes::<NewNetbootMachine>().status(204),
        delete(MACHINE, TAG, "Removes a machine from the list", remove).reserved().status(204),
        post("/api/v1/netboot/approve", TAG, "Erases a machine's disk and installs it", approval::approve)
            .reserved().takes::<approval::NetbootApproval>().json::<approval::NetbootApproved>(),
        put(IMAGE, TAG, "Stores the installer image", image::store)
            .reserved().query::<image::NetbootImage>().takes_bytes().status(204),
        delete(IMAGE, TAG, "Removes the installer image", image::remove).reserved().status(204),
    ]
}

fn conflict(message: String) -> ApiError {
    ApiError::invalid(message).status(StatusCode::CONFLICT)
}

async fn read(netboot: &Netboot) -> Result<Snapshot, Failure> {
    Ok(Snapshot::read(&netboot.host).await?)
}

fn describe(machine: Machine, installer: Option<&Installer>, refusals: &Refusals) -> NetbootMachine {
    let refusal = refusals.get(&machine.mac);
    let refusal = refusal.map(|reason| format!("cannot boot, because {reason}"));
    let installer = installer.filter(|_| machine.may_boot());
    let (state, detail) = match (machine.stage, installer.map(|installer| &installer.report.phase)) {
        (Stage::Joined, _) => ("joined", None),
        (Stage::Installed, _) | (_, Some(Phase::Installed)) => ("installed", None),
        (Stage::Listed, None) => ("listed", refusal),
        (Stage::Approved, None) => ("interrupted", refusal),
        (_, Some(Phase::Waiting)) => ("waiting", None),
        (_, Some(Phase::Installing(step))) => ("installing", Some(step.clone())),
        (_, Some(Phase::Failed(error))) => ("failed", Some(error.clone())),
    };
    let (hardware, approval) = (installer.map(|installer| &installer.report.hardware), machine.approval);
    NetbootMachine {
        name: machine.name,
        mac: machine.mac.to_string(),
        enable: machine.enable,
        state: state.into(),
        detail,
        code: installer.map(|installer| code(&installer.node)),
        disks: hardware.map(|hardware| hardware.disks.clone()).unwrap_or_default(),
        tpm: hardware.is_some_and(|hardware| hardware.tpm),
        encryption: approval.as_ref().map(|approval| approval.encryption),
        disk: approval.as_ref().map(|approval| approval.disk.clone()),
        node: approval.map(|approval| approval.node),
    }
}

async fn list(Service(netboot): Service<Netboot>) -> Result<Json<NetbootStatus>, ApiError> {
    // Reading the state last ensures that an installer that has just finished is not missing from both.
    let (installers, refusals) = tokio::join!(installers::all(&netboot.host), refusals::all(&netboot.host));
    let state = read(&netboot).await?;
    let machines = state.machines.into_iter().map(|machine| {
        let mut own = installers.iter().map(|(_, installer)| installer);
        let installer = own.find(|installer| installer.machine == machine.name);
        describe(machine, installer, &refusals)
    });
    Ok(Json(NetbootStatus {
        machines: machines.collect(),
        image_bytes: state.image.map(|image| image.files.iter().map(|file| file.size).sum()),
        server: netboot.server().ok().map(|server| server.to_string()),
    }))
}

async fn add(
    Service(netboot): Service<Netboot>,
    caller: Caller,
    Path(name): Path<String>,
    JsonBody(NewNetbootMachine { mac, mut enable }): JsonBody<NewNetbootMachine>,
) -> Result<StatusCode, ApiError> {
    if !is_host_name(&name) {
        return Err(ApiError::invalid(
            "a machine's name must be a host name: 1 to 63 lowercase letters, digits and inner hyphens",
        ));
    }
    let mac: Mac = mac.parse().map_err(ApiError::invalid)?;
    let modules = netboot.host.registry().manifests();
    if let Some(unknown) = enable.iter().find(|name| modules.iter().all(|module| module.name != *name)) {
        let error = ApiError::invalid(format!("there is no module {:?}", format!("{unknown:.40}")));
        return Err(error.next("`stead module list` shows the modules"));
    }
    enable.sort();
    enable.dedup();
    let state = read(&netboot).await?;
    let (own, others): (Vec<_>, Vec<_>) = state.machines.iter().partition(|machine| machine.name == name);
    let used = own.iter().filter(|machine| machine.stage != Stage::Listed);
    if let Some(other) = used.chain(others.iter().filter(|other| other.mac == mac)).next() {
        let error = conflict(format!("machine {} is already listed with {}", other.name, other.mac));
        return Err(error.next(format!("run `stead netboot remove {}` first", other.name)));
    }
    if others.len() >= MAX_MACHINES {
        return Err(conflict(format!("the list is limited to {MAX_MACHINES} machines"))
            .next("remove those that have joined"));
    }
    let machine = Machine { name, mac, enable, stage: Stage::Listed, approval: None };
    state.commit(&netboot.host, &caller, &machine).await.map_err(Failure::from)?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(
    Service(netboot): Service<Netboot>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, ApiError> {
    let state = read(&netboot).await?;
    if state.machines.iter().all(|machine| machine.name != name) {
        let message = format!("no machine named {:?} is listed", format!("{name:.63}"));
        return Err(ApiError::new(StatusCode::NOT_FOUND, NOT_LISTED, message));
    }
    let event = MachineRemoved { name };
    state.commit(&netboot.host, &caller, &event).await.map_err(Failure::from)?;
    Ok(StatusCode::NO_CONTENT)
}
