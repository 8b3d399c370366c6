//! The replicated state: the uploaded packages and the latest rollout.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::Timestamp;
use stead_module::sentences::Rules;
use stead_module::state::{Blob, Position, Reader, Schema, StateError, Table, Writer};

/// The subject of all events.
pub const SUBJECT: &str = "upgrade";
/// By architecture. The rows keep the packages from GC.
const PACKAGES: Table<Package> = Table::new("packages");
const ROLLOUT: Table<Rollout> = Table::new("rollout");
const MAX_PACKAGES: usize = 16;

#[derive(Clone, Serialize, Deserialize)]
pub struct Package {
    pub version: String,
    pub architecture: String,
    pub sha256: String,
    /// A detached OpenPGP signature in hexadecimal.
    pub signature: String,
    pub content: Blob,
    pub uploaded: Timestamp,
}

/// One upgrade of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ClusterRollout")]
pub struct Rollout {
    pub id: String,
    /// The version of the packages.
    pub version: String,
    #[schemars(with = "String")]
    pub started: Timestamp,
    pub state: Phase,
    /// How long each node must stay healthy.
    pub soak_secs: u64,
    /// How long each node may take to become healthy.
    pub timeout_secs: u64,
    /// Whether nodes restart although the cluster cannot lose one.
    pub allow_downtime: bool,
    /// The codes of the warnings that existed at the start. They do not count against the new release.
    pub known_warnings: BTreeSet<String>,
    /// The id of the node that may restart now.
    pub current: Option<String>,
    /// The ids of the upgraded nodes, in order.
    pub upgraded: Vec<String>,
    /// The reason for a halt.
    pub error: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ClusterRolloutState")]
pub enum Phase {
    Running,
    Complete,
    Halted,
    Cancelled,
}

stead_module::events! {
    "package-uploaded" PackageUploaded { package: Package }
    "packages-discarded" PackagesDiscarded {}
    "started" Started { rollout: Rollout }
    "advanced" Advanced { rollout: Rollout }
    "ended" Ended { rollout: Rollout }
}

pub const SENTENCES: Rules = &[
    ("package-uploaded", "uploaded Stead {package.version} for {package.architecture}"),
    ("packages-discarded", "~discarded unused upgrade packages"),
    ("started", "started the upgrade to Stead {rollout.version}"),
    ("advanced", "~continued the upgrade to Stead {rollout.version}"),
    ("ended", "ended the upgrade to Stead {rollout.version}: {rollout.state}"),
];

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<PackageUploaded>(|tables, event| {
            let package = event.data.package;
            tables.put(&PACKAGES, &package.architecture, &package)
        })
        .on::<PackagesDiscarded>(|tables, _| discard_packages(tables))
        .on::<Started>(|tables, event| tables.put(&ROLLOUT, SUBJECT, &event.data.rollout))
        .on::<Advanced>(|tables, event| tables.put(&ROLLOUT, SUBJECT, &event.data.rollout))
        .on::<Ended>(|tables, event| {
            discard_packages(tables)?;
            tables.put(&ROLLOUT, SUBJECT, &event.data.rollout)
        })
}

fn discard_packages(tables: &mut Writer<'_, '_>) -> Result<(), StateError> {
    for (key, _) in tables.scan(&PACKAGES, b"", None, MAX_PACKAGES)? {
        tables.remove(&PACKAGES, key)?;
    }
    Ok(())
}

/// The whole state at one revision.
pub struct Snapshot {
    pub revision: Position,
    pub packages: Vec<Package>,
    pub rollout: Option<Rollout>,
}

impl Snapshot {
    pub fn of(tables: Reader) -> Result<Self, StateError> {
        let packages = tables.scan(&PACKAGES, b"", None, MAX_PACKAGES)?;
        Ok(Self {
            revision: tables.revision(SUBJECT)?,
            packages: packages.into_iter().map(|(_, package)| package).collect(),
            rollout: tables.get(&ROLLOUT, SUBJECT)?,
        })
    }

    pub fn running(&self) -> Option<&Rollout> {
        self.rollout.as_ref().filter(|rollout| rollout.state == Phase::Running)
    }
}
