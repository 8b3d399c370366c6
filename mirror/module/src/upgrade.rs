//! The cluster's side of edge upgrades: stores the executable, serves it and advances the rollout.

use crate::errors;
use crate::public::{Response, respond, text};
use crate::rotation::{REPORT_OVERDUE_SECS, View};
use crate::service::{Mirror, internal_caller};
use crate::wire::NodeState;
use futures::StreamExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use stead_auth::Caller;
use stead_mirror_appliance::rollout::{Rollout, RolloutState};
use stead_mirror_fleet::{Upgrade, UpgradeReport};
use stead_module::Failure;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, Json, Query, Service, StatusCode, delete, get, post,
};
use stead_module::state::{Blob, Position, Transaction};
use tokio_util::io::StreamReader;

/// The subject of [`RolloutChanged`].
pub const ROLLOUT: &str = "rollout";
pub const MAX_EXECUTABLE_BYTES: u64 = 1 << 30;
pub const MAX_SIGNATURE_BYTES: u64 = 2 << 10;
const MAX_WAIT_SECS: u64 = 86_400;
const CHUNK_BYTES: u64 = 1 << 20;
const ADVANCE_INTERVAL: Duration = Duration::from_millis(500);

/// A rollout started, reached its next stage or ended.
#[derive(Clone, Serialize, Deserialize)]
pub struct RolloutChanged {
    pub rollout: Rollout,
    executable: Blob,
}

/// The parameters of a rollout. The request body is the executable.
#[derive(Deserialize, JsonSchema)]
struct NewRollout {
    /// The executable's SHA-256 digest in lowercase hexadecimal.
    sha256: String,
    /// A detached OpenPGP signature in hexadecimal.
    signature: Option<String>,
    /// Comma-separated nodes, canary first. The default is all online edges that accept upgrades.
    nodes: Option<String>,
    /// How long the executable must stay healthy on each edge.
    soak_secs: u64,
    /// How long it may take to become healthy.
    timeout_secs: u64,
    /// Only validate the parameters.
    #[serde(default)]
    dry_run: bool,
}

/// The latest rollout.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct RolloutStatus {
    #[serde(flatten)]
    pub rollout: Rollout,
    /// The progress of each node in the rollout.
    pub nodes: BTreeMap<String, UpgradeReport>,
    /// Nodes in the rollout that are offline. It waits for them.
    pub offline: Vec<String>,
    /// Nodes of the fleet that are not in the rollout.
    pub skipped: Vec<String>,
}

type Reply = Result<Json<RolloutStatus>, ApiError>;

pub fn routes() -> [Endpoint; 3] {
    const PATH: &str = "/api/v1/mirror/upgrade";
    [
        get(PATH, "mirror", "The latest edge upgrade", status)
            .access(Access::Monitor)
            .json::<RolloutStatus>(),
        post(PATH, "mirror", "Starts an edge upgrade", start).query::<NewRollout>().takes_bytes().status(204),
        delete(PATH, "mirror", "Cancels an edge upgrade", cancel).json::<RolloutStatus>(),
    ]
}

impl View {
    fn rollout(&self) -> Option<&Rollout> {
        self.snapshot.rollout.as_ref().map(|(_, event)| &event.rollout)
    }

    /// A node's progress in the latest rollout.
    fn upgrade(&self, node: &str) -> UpgradeReport {
        let report = self.report(node).and_then(|report| report.upgrade.clone());
        let id = self.rollout().map(|rollout| &rollout.upgrade.rollout);
        report.filter(|report| Some(&report.rollout) == id).unwrap_or_default()
    }

    /// Why the latest rollout failed on a node, until an operator cancels it.
    pub fn upgrade_error(&self, node: &str) -> Option<String> {
        self.rollout().filter(|rollout| rollout.state != RolloutState::Cancelled)?;
        Some(format!("upgrade {:.600}", self.upgrade(node).error?))
    }

    fn is_connected(&self, node: &str) -> bool {
        self.node_state(node) == NodeState::Online
            && self.report_age_secs(node).is_some_and(|age| age <= REPORT_OVERDUE_SECS)
    }
}

impl NewRollout {
    /// Returns the nodes to upgrade.
    fn validate(&self, view: &View) -> Result<Vec<String>, ApiError> {
        if view.rollout().is_some_and(Rollout::is_running) {
            let error = ApiError::invalid("another rollout is running").status(StatusCode::CONFLICT);
            return Err(error.next("wait for it, or run `stead mirror upgrade cancel`"));
        }
        if self.soak_secs.max(self.timeout_secs) > MAX_WAIT_SECS || self.timeout_secs == 0 {
            return Err(ApiError::invalid(
                "the soak time must be at most 24h, and the timeout between 1s and 24h",
            ));
        }
        let signature = hex::decode(self.signature.as_deref().unwrap_or_default());
        if !signature.is_ok_and(|bytes| bytes.len() as u64 <= MAX_SIGNATURE_BYTES) {
            return Err(ApiError::invalid("the signature must be hexadecimal and at most 2 KiB"));
        }
        let fleet = &view.snapshot.fleet.nodes;
        let is_ready = |node: &str| {
            view.is_connected(node) && view.report(node).is_some_and(|report| report.upgrade.is_some())
        };
        let not_ready = |message| {
            ApiError::invalid(message)
                .next("check `stead mirror status`, and run edges with --accept-upgrades")
        };
        let nodes: Vec<String> = match &self.nodes {
            Some(names) => names.split(',').map(Into::into).collect(),
            None => fleet.keys().filter(|node| is_ready(node)).cloned().collect(),
        };
        for node in &nodes {
            errors::require_name("node", node, fleet.keys())?;
            if !is_ready(node) {
                return Err(not_ready(format!("{node} is offline or does not accept upgrades")));
            }
        }
        if nodes.is_empty() {
            return Err(not_ready("no online edge accepts upgrades".into()));
        }
        Ok(nodes)
    }
}

async fn start(
    Service(mirror): Service<Mirror>,
    caller: Caller,
    Query(request): Query<NewRollout>,
    content: Body,
) -> Result<StatusCode, ApiError> {
    mirror.refresh().await?;
    let view = mirror.view();
    let nodes = request.validate(&view)?;
    if request.dry_run {
        return Ok(StatusCode::NO_CONTENT);
    }
    let mut transaction = mirror.host.state().transaction(&caller);
    let executable = store(&mut transaction, content, &request.sha256).await?;
    let upgrade = Upgrade {
        rollout: hex::encode(mirror.host.context().rng.bytes::<8>()),
        sha256: request.sha256,
        size: executable.size,
        signature: request.signature,
        soak_secs: request.soak_secs,
        timeout_secs: request.timeout_secs,
    };
    transaction.expect(ROLLOUT, view.snapshot.rollout.as_ref().map_or(0, |(revision, _)| *revision));
    transaction
        .append(ROLLOUT, &RolloutChanged { rollout: Rollout::new(upgrade, nodes), executable })
        .map_err(Failure::from)?;
    mirror.commit(transaction).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn store(transaction: &mut Transaction, content: Body, sha256: &str) -> Result<Blob, ApiError> {
    let mut hasher = Sha256::new();
    let chunks = content
        .into_data_stream()
        .map(|chunk| chunk.inspect(|bytes| hasher.update(bytes)).map_err(io::Error::other));
    let reader = tokio::io::AsyncReadExt::take(StreamReader::new(chunks), MAX_EXECUTABLE_BYTES);
    let blob = transaction.put_blob(reader).await.map_err(Failure::from)?;
    if hex::encode(hasher.finalize()) != sha256 {
        return Err(ApiError::invalid("the executable does not match its digest, or exceeds 1 GiB"));
    }
    Ok(blob)
}

async fn status(Service(mirror): Service<Mirror>) -> Reply {
    mirror.refresh().await?;
    let view = mirror.view();
    let none =
        || errors::not_found("no edge upgrade was started").next("run `stead mirror upgrade start FILE`");
    let rollout = view.rollout().ok_or_else(none)?.clone();
    let nodes: BTreeMap<_, _> =
        rollout.stages.iter().flatten().map(|node| (node.clone(), view.upgrade(node))).collect();
    let skipped = view.snapshot.fleet.nodes.keys().filter(|node| !nodes.contains_key(*node));
    Ok(Json(RolloutStatus {
        offline: nodes.keys().filter(|node| !view.is_connected(node)).cloned().collect(),
        skipped: skipped.cloned().collect(),
        rollout,
        nodes,
    }))
}

async fn cancel(Service(mirror): Service<Mirror>, caller: Caller) -> Reply {
    if let Some((revision, mut event)) = mirror.refresh().await?.rollout.clone() {
        event.rollout.state = RolloutState::Cancelled;
        update(&mirror, &caller, revision, event).await?;
    }
    status(Service(mirror)).await
}

/// Changes the rollout at `revision`, and keeps its executable.
async fn update(
    mirror: &Mirror,
    caller: &Caller,
    revision: Position,
    event: RolloutChanged,
) -> Result<Position, Failure> {
    let mut transaction = mirror.host.state().transaction(caller);
    transaction.reuse(ROLLOUT, revision, [event.executable.cid]);
    transaction.append(ROLLOUT, &event)?;
    mirror.commit(transaction).await
}

/// Advances rollouts. Runs on the leader.
pub async fn run(mirror: Arc<Mirror>) {
    let (mut snapshots, caller) = (mirror.subscribe(), internal_caller("mirror-upgrade"));
    loop {
        let view = mirror.view();
        let Some((revision, mut event)) =
            view.snapshot.rollout.clone().filter(|(_, event)| event.rollout.is_running())
        else {
            _ = snapshots.changed().await;
            continue;
        };
        if event.rollout.advance(|node| view.upgrade(node).state, |node| view.is_connected(node))
            && let Err(error) = update(&mirror, &caller, revision, event).await
        {
            tracing::warn!(error = error.message, "cannot advance the edge upgrade");
        }
        tokio::time::sleep(ADVANCE_INTERVAL).await;
    }
}

/// Serves a chunk of the executable while its rollout runs.
pub async fn download(mirror: &Mirror, path: &str) -> Response {
    let find = || {
        let (_, RolloutChanged { rollout, executable }) = mirror.snapshot().rollout.clone()?;
        let offset: u64 =
            path.strip_prefix(&format!("{}/{}/", Upgrade::PATH, rollout.upgrade.sha256))?.parse().ok()?;
        (rollout.is_running() && offset < executable.size).then_some((executable, offset))
    };
    let Some((blob, offset)) = find() else {
        return text(StatusCode::NOT_FOUND, "no such release");
    };
    match mirror.host.state().read_blob(blob, Some(offset..blob.size.min(offset + CHUNK_BYTES))).await {
        Ok(chunk) => respond(StatusCode::OK, "application/octet-stream", chunk),
        Err(error) => {
            tracing::warn!(%error, "cannot read the edge release");
            text(StatusCode::SERVICE_UNAVAILABLE, "cannot read the release")
        }
    }
}
