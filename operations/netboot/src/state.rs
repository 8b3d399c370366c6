//! The list of machines and the installer image, in the log.

use crate::mac::Mac;
use crate::protocol::Encryption;
use serde::{Deserialize, Serialize};
use stead_module::auth::{Caller, Identity};
use stead_module::sentences::Rules;
use stead_module::state::{Blob, EventKind, Position, Reader, Schema, StateError, Table};
use stead_module::{Host, events};

pub const MAX_MACHINES: usize = 256;
/// The files of an image, in the order of their upload.
pub const FILES: [&str; 4] = ["bios.kpxe", "uefi.efi", "kernel", "initrd"];
/// All machines share one subject, so that a precondition keeps their names and addresses unique.
const MACHINE_LIST: &str = "machines";
pub const IMAGE: &str = "image";

const MACHINES: Table<Machine> = Table::new("machines");
const IMAGES: Table<Image> = Table::new("image");

pub const SENTENCES: Rules = &[
    ("machine?stage=listed", "listed machine {name} for installation"),
    ("machine?stage=approved", "approved erasing disk {approval.disk} of machine {name}"),
    ("machine?stage=installed", "installed machine {name}"),
    ("machine", "admitted the installed machine {name}"),
    ("machine-removed", "removed machine {name} from the installation list"),
    ("image", "stored an installer image"),
    ("image-removed", "removed the installer image"),
];

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    Listed,
    Approved,
    Installed,
    Joined,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Approval {
    /// The installer's public key, which becomes the node's id.
    pub node: String,
    pub disk: String,
    pub encryption: Encryption,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Machine {
    pub name: String,
    pub mac: Mac,
    pub enable: Vec<String>,
    pub stage: Stage,
    pub approval: Option<Approval>,
}

impl Machine {
    /// Whether the cluster offers the installer to this machine.
    pub fn may_boot(&self) -> bool {
        matches!(self.stage, Stage::Listed | Stage::Approved)
    }

    pub fn is_approved_for(&self, node: &str) -> bool {
        self.approval.as_ref().is_some_and(|approval| approval.node == node)
    }
}

impl EventKind for Machine {
    const KIND: &'static str = "machine";
}

events! {
    "machine-removed" MachineRemoved { name: String }
    "image" Image { files: [Blob; 4] }
}

#[derive(Serialize, Deserialize)]
pub struct ImageRemoved {}

impl EventKind for ImageRemoved {
    const KIND: &'static str = "image-removed";
    const DELETES: bool = true;
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Machine>(|tables, event| tables.put(&MACHINES, &event.data.name, &event.data))
        .on::<MachineRemoved>(|tables, event| tables.remove(&MACHINES, event.data.name))
        .on::<Image>(|tables, event| tables.put(&IMAGES, IMAGE, &event.data))
        .on::<ImageRemoved>(|tables, _| tables.remove(&IMAGES, IMAGE))
}

pub fn own_caller() -> Caller {
    Caller::new(Identity::local(crate::NAME), Default::default())
}

/// The module's state at one position of the log.
pub struct Snapshot {
    pub machines: Vec<Machine>,
    pub image: Option<Image>,
    revision: Position,
}

impl Snapshot {
    /// Requires a quorum, so that a node with an outdated log never offers the installer to an installed machine.
    pub async fn read(host: &Host) -> Result<Self, StateError> {
        Self::of(&host.state().read(&own_caller()).await?)
    }

    pub fn read_local(host: &Host) -> Result<Self, StateError> {
        Self::of(&host.state().read_local(&own_caller())?)
    }

    fn of(tables: &Reader) -> Result<Self, StateError> {
        let machines = tables.scan(&MACHINES, b"", None, MAX_MACHINES)?;
        Ok(Self {
            machines: machines.into_iter().map(|(_, machine)| machine).collect(),
            image: tables.get(&IMAGES, IMAGE)?,
            revision: tables.revision(MACHINE_LIST)?,
        })
    }

    /// The image, if this machine may load it.
    pub fn image_for(&self, mac: Mac) -> Option<&Image> {
        let is_listed = self.machines.iter().any(|machine| machine.mac == mac && machine.may_boot());
        self.image.as_ref().filter(|_| is_listed)
    }

    /// Appends an event, unless the list has changed since this snapshot.
    pub async fn commit(
        &self,
        host: &Host,
        caller: &Caller,
        event: &impl EventKind,
    ) -> Result<(), StateError> {
        let mut transaction = host.state().transaction(caller);
        transaction.expect(MACHINE_LIST, self.revision);
        transaction.append(MACHINE_LIST, event)?;
        transaction.commit().await.map(drop)
    }

    pub async fn advance(&self, host: &Host, machine: &Machine, stage: Stage) -> Result<(), StateError> {
        let machine = Machine { stage, ..machine.clone() };
        self.commit(host, &own_caller(), &machine).await
    }
}

/// Returns when the list of machines has changed on this node since `snapshot`.
pub async fn changed(host: &Host, snapshot: &Snapshot) {
    host.state().changed(&own_caller(), MACHINE_LIST, snapshot.revision).await;
}
