//! The replicated state: events, their folds, and a parsed snapshot.
//!
//! Documents are blobs, so a replaced fleet file and the contact details in it do not stay in the log.

use crate::upgrade::{ROLLOUT, RolloutChanged};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_auth::Caller;
use stead_mirror_edge::protocol::PublicKey;
use stead_mirror_fleet::Manifest;
use stead_mirror_fleet::options::Options;
use stead_mirror_fleet::{Assignment, Fleet, LOCAL_NODE, Placement};
use stead_module::Failure;
use stead_module::state::{Blob, EventKind, Position, Reader, Schema, State, StateError, Table};

/// The subject of [`Applied`].
pub const FLEET: &str = "fleet";
/// The subject of [`KeyCreated`].
pub const SIGNING_KEY: &str = "signing-key";
/// The position of the module's last event, under the empty key.
const SERIAL: Table<Position> = Table::new("serial");

/// The fleet file or the placement changed.
#[derive(Serialize, Deserialize)]
pub struct Applied {
    pub file: Blob,
    /// The parsed file as JSON. A release with other validation rules can still load it.
    pub fleet: Blob,
    pub placement: Blob,
}

/// The key that signs responses to edges.
#[derive(Serialize, Deserialize)]
pub struct KeyCreated {
    pub sealed: String,
}

/// The credentials of the node `edge/NAME`. All of them are public keys.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Edge {
    pub key: Option<PublicKey>,
    pub token: Option<PublicKey>,
    /// The token's expiry, in Unix seconds of cluster time.
    pub token_expires: u64,
    pub revoked: Vec<PublicKey>,
}

/// A request to sync the copies that its [subject](sync_subject) selects.
#[derive(Serialize, Deserialize)]
pub struct SyncRequested {}

/// The approval of the pending deletion on `deletion/PROJECT/NODE`.
#[derive(Serialize, Deserialize)]
pub struct DeletionConfirmed {
    pub id: String,
}

/// The hash of the token for `push/PROJECT`, or `None` if it was revoked.
#[derive(Serialize, Deserialize)]
pub struct PushToken {
    pub sha256: Option<String>,
}

/// A manifest on `manifest/PROJECT` reached a quorum.
#[derive(Serialize, Deserialize)]
pub struct ManifestConfirmed {
    /// The new record, followed by the earlier ones that remain valid.
    pub records: Vec<Record>,
}

/// A manifest, and the nodes that obtained it from the upstream.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub manifest: Manifest,
    pub voters: Vec<String>,
}

/// The last event of each subject, with its position.
pub type Latest<E> = BTreeMap<String, (Position, E)>;

macro_rules! events {
    ($($event:ty = $kind:literal,)*) => {
        $(impl EventKind for $event {
            const KIND: &'static str = $kind;
        })*

        /// Each event kind has a table of the same name, which keeps the last event of every subject.
        pub fn schema() -> Schema {
            Schema::new(1)$(.on::<$event>(|tables, event| {
                tables.put(&SERIAL, "", &event.position)?;
                tables.put(&Table::new($kind), event.subject, &(event.position, event.data))
            }))*
        }
    };
}

events! {
    Applied = "applied",
    KeyCreated = "key-created",
    Edge = "edge-changed",
    SyncRequested = "sync-requested",
    DeletionConfirmed = "deletion-confirmed",
    PushToken = "push-token-changed",
    RolloutChanged = "rollout-changed",
    ManifestConfirmed = "manifest-confirmed",
}

fn latest<E: EventKind>(tables: &Reader) -> Result<Latest<E>, StateError> {
    let rows = tables.scan(&Table::new(E::KIND), b"", None, usize::MAX)?.into_iter();
    Ok(rows.map(|(key, row)| (String::from_utf8_lossy(&key).into(), row)).collect())
}

pub fn serial(tables: &Reader) -> Result<Position, StateError> {
    Ok(tables.get(&SERIAL, "")?.unwrap_or(0))
}

/// The whole state at one log position.
#[derive(Default)]
pub struct Snapshot {
    pub serial: Position,
    /// The revision of [`FLEET`]; 0 until a file is applied.
    pub revision: Position,
    pub text: String,
    pub fleet: Fleet,
    pub options: Options,
    /// The adopted placement of `auto` nodes.
    pub placement: Placement,
    /// What each node should host, including the implicit local node.
    pub hosted: Placement,
    pub sealed_key: Option<String>,
    pub rollout: Option<(Position, RolloutChanged)>,
    pub manifests: Latest<ManifestConfirmed>,
    edges: Latest<Edge>,
    requests: Latest<SyncRequested>,
    deletions: Latest<DeletionConfirmed>,
    push_tokens: Latest<PushToken>,
}

impl Snapshot {
    /// Reads this member's tables, which needs no quorum.
    pub async fn load(state: &State, caller: &Caller) -> Result<Self, Failure> {
        let tables = state.read_local(caller)?;
        let mut snapshot = Self {
            serial: serial(&tables)?,
            sealed_key: latest::<KeyCreated>(&tables)?.remove(SIGNING_KEY).map(|(_, key)| key.sealed),
            rollout: latest(&tables)?.remove(ROLLOUT),
            manifests: latest(&tables)?,
            edges: latest(&tables)?,
            requests: latest(&tables)?,
            deletions: latest(&tables)?,
            push_tokens: latest(&tables)?,
            ..Self::default()
        };
        let Some((revision, applied)) = latest::<Applied>(&tables)?.remove(FLEET) else {
            return Ok(snapshot);
        };
        drop(tables);
        snapshot.revision = revision;
        snapshot.text = String::from_utf8_lossy(&state.read_blob(applied.file, None).await?).into();
        snapshot.fleet = read_json(state, applied.fleet).await?;
        snapshot.options = read_json(state, applied.fleet).await?;
        snapshot.placement = read_json(state, applied.placement).await?;
        snapshot.hosted = snapshot.fleet.resolve(&snapshot.placement);
        if snapshot.is_local() {
            let everything = snapshot.fleet.selections(LOCAL_NODE, &snapshot.placement);
            snapshot.hosted.insert(LOCAL_NODE.into(), everything);
        }
        Ok(snapshot)
    }

    /// Whether the members mirror the projects themselves.
    pub fn is_local(&self) -> bool {
        self.fleet.nodes.is_empty()
    }

    /// Whether a node is in the fleet and, unless it is the local one, enrolled.
    pub fn is_active(&self, node: &str) -> bool {
        self.hosted.contains_key(node) && (self.is_local() || self.edge(node).1.key.is_some())
    }

    /// A node's credentials and their revision.
    pub fn edge(&self, node: &str) -> (Position, Edge) {
        self.edges.get(&format!("edge/{node}")).cloned().unwrap_or_default()
    }

    /// The position of the last request with a [subject](sync_subject).
    pub fn sync_request(&self, subject: &str) -> Position {
        self.requests.get(subject).map_or(0, |row| row.0)
    }

    /// The last request that selects a copy, and is at least as thorough as `minimum`.
    pub fn last_request(&self, node: &str, project: &str, minimum: SyncKind) -> Position {
        let (node, project) = (Some(node), Some(project));
        let scopes = [(None, None), (project, None), (None, node), (project, node)];
        [SyncKind::Normal, SyncKind::Full, SyncKind::Checksum]
            .into_iter()
            .filter(|kind| *kind >= minimum)
            .flat_map(|kind| {
                scopes.map(|(project, node)| self.sync_request(&sync_subject(kind, project, node)))
            })
            .fold(0, Position::max)
    }

    /// The confirmed manifests of a project, newest first.
    pub fn records(&self, project: &str) -> &[Record] {
        let row = self.manifests.get(&format!("manifest/{project}"));
        row.map_or(&[], |(_, event)| &event.records)
    }

    pub fn push_token(&self, project: &str) -> Option<&str> {
        self.push_tokens.get(&format!("push/{project}"))?.1.sha256.as_deref()
    }

    /// A node's assignment, with all of its siblings.
    pub fn assignment(&self, node: &str) -> Option<Assignment> {
        let mut assignment = self.fleet.assignment(node, &self.placement)?;
        assignment.serial = self.serial;
        assignment.upgrade = self.rollout.as_ref().and_then(|(_, event)| event.rollout.offer(node));
        for (name, project) in &mut assignment.projects {
            project.sync_request = self.last_request(node, name, SyncKind::Normal);
            project.full_sync_request = self.last_request(node, name, SyncKind::Full);
            project.checksum_request = self.last_request(node, name, SyncKind::Checksum);
            let confirmed = self.deletions.get(&format!("deletion/{name}/{node}"));
            project.confirmed_deletion = confirmed.map(|(_, deletion)| deletion.id.clone());
        }
        Some(assignment)
    }
}

/// The kinds of sync request, from the least to the most thorough.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum SyncKind {
    Normal,
    Full,
    Checksum,
}

/// The subject of a sync request. `None` selects all projects or all nodes.
pub fn sync_subject(kind: SyncKind, project: Option<&str>, node: Option<&str>) -> String {
    let kind = match kind {
        SyncKind::Normal => "sync",
        SyncKind::Full => "full-sync",
        SyncKind::Checksum => "checksum-sync",
    };
    format!("{kind}/{}/{}", project.unwrap_or("*"), node.unwrap_or("*"))
}

async fn read_json<T: DeserializeOwned>(state: &State, blob: Blob) -> Result<T, StateError> {
    serde_json::from_slice(&state.read_blob(blob, None).await?).map_err(StateError::invalid)
}
