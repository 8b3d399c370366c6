//! Approves an installation: checks the disk, records the decision, and passes it to the installer.

use super::{conflict, read};
use crate::installers::{self, NetbootOrder, RPC_TIMEOUT};
use crate::protocol::{Encryption, Order, choose, code, is_valid_passphrase, normalize, recovery_key};
use crate::state::{Approval, Machine, Stage};
use crate::{FAILED, NOT_LISTED, Netboot};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::Failure;
use stead_module::api::{ApiError, Json, JsonBody, Service, StatusCode};
use stead_module::auth::Caller;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NetbootApproval {
    /// The code that the installer shows.
    pub code: String,
    /// The whole serial number of the disk to erase.
    pub disk: String,
    /// The default is `tpm` if the machine has one, and otherwise `none`.
    pub encryption: Option<Encryption>,
    /// For `passphrase`: 12 to 256 printable ASCII characters.
    pub passphrase: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NetbootApproved {
    pub name: String,
    /// The id that the node will have.
    pub node: String,
    pub encryption: Encryption,
    /// Unlocks the disk without the TPM or the passphrase. It is not stored, and not shown again.
    pub recovery_key: Option<String>,
}

impl NetbootApproval {
    fn encryption(&self, has_tpm: bool) -> Result<Encryption, ApiError> {
        let default = Encryption::default_for(has_tpm);
        match (self.encryption.unwrap_or(default), self.passphrase.as_deref()) {
            (Encryption::Tpm, _) if !has_tpm => Err(ApiError::invalid("the machine has no TPM 2.0")
                .next("enable it in the firmware and reboot, or use `--encrypt passphrase`")),
            (Encryption::Passphrase, text) if !text.is_some_and(is_valid_passphrase) => {
                Err(ApiError::invalid(
                    "the passphrase must have 12 to 256 ASCII characters, because the boot prompt uses a US keyboard",
                ))
            }
            (Encryption::Tpm | Encryption::None, Some(_)) => {
                Err(ApiError::invalid("a passphrase requires the encryption `passphrase`"))
            }
            (encryption, _) => Ok(encryption),
        }
    }
}

pub async fn approve(
    Service(netboot): Service<Netboot>,
    caller: Caller,
    JsonBody(request): JsonBody<NetbootApproval>,
) -> Result<Json<NetbootApproved>, ApiError> {
    let (host, wanted) = (&netboot.host, normalize(&request.code));
    host.registry().require_promoted("install nodes")?;
    let (state, installers) = (read(&netboot).await?, installers::all(host).await);
    let found = installers.iter().find_map(|(member, installer)| {
        let mut machines = state.machines.iter().filter(|machine| machine.may_boot());
        let machine = machines.find(|machine| machine.name == installer.machine)?;
        let is_same = installer.report.hardware.macs.contains(&machine.mac);
        (is_same && normalize(&code(&installer.node)) == wanted).then_some((member, installer, machine))
    });
    let (member, installer, machine) = found.ok_or_else(|| {
        ApiError::new(StatusCode::NOT_FOUND, NOT_LISTED, "no waiting machine has this code")
            .next("`stead netboot list` shows the codes; a machine gets a new one at each boot")
    })?;
    if installer.is_busy() {
        return Err(
            conflict(format!("{} is already being installed", machine.name)).next("run `stead netboot list`")
        );
    }
    let members = host.cluster().nodes().await;
    if members.iter().any(|node| node.label == machine.name && node.up == Some(true)) {
        return Err(conflict(format!("an online member is already named {}", machine.name))
            .next("list the machine under another name; nothing was erased"));
    }
    let hardware = &installer.report.hardware;
    let disk = choose(&hardware.disks, request.disk.trim()).map_err(|reason| {
        ApiError::invalid(reason).next("choose a disk by its whole serial number; nothing was erased")
    })?;
    let (encryption, rng) = (request.encryption(hardware.tpm)?, &host.context().rng);
    let approved = Machine {
        stage: Stage::Approved,
        approval: Some(Approval { node: installer.node.clone(), disk: disk.serial.clone(), encryption }),
        ..machine.clone()
    };
    state.commit(host, &caller, &approved).await.map_err(Failure::from)?;

    let recovery_key = (encryption != Encryption::None).then(|| recovery_key(rng.bytes()));
    let order = Order {
        id: hex::encode(rng.bytes::<16>()),
        disk: disk.serial.clone(),
        name: machine.name.clone(),
        enable: machine.enable.clone(),
        ticket: String::new(),
        encryption,
        recovery_key: recovery_key.clone(),
        passphrase: request.passphrase,
    };
    let node = installer.node.clone();
    let sent = host.request(member, &NetbootOrder { node: node.clone(), order }, RPC_TIMEOUT).await;
    sent.map_err(|error| {
        let message = format!("cannot pass the approval to {}: {error}", machine.name);
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, FAILED, message).next(
            "check `stead netboot list`; if the installation has started, repeat it to get a recovery key",
        )
    })?;
    Ok(Json(NetbootApproved { name: approved.name, node, encryption, recovery_key }))
}
