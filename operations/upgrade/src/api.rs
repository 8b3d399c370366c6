//! The routes below `/api/v1/cluster/upgrade`.

use crate::build::{Build, compare};
use crate::channel::ChannelRelease;
use crate::errors::{invalid_package, not_ready};
use crate::plan::{Member, Step, Survey};
use crate::service::Upgrades;
use crate::stage::Verified;
use crate::state::{
    Ended, Package, PackageUploaded, PackagesDiscarded, Phase, Rollout, SUBJECT, Snapshot, Started,
};
use crate::trust;
use futures::StreamExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::Failure;
use stead_module::api::{
    Access, ApiError, Body, Endpoint, Json, JsonBody, Query, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_module::state::StateError;
use stead_release::UpgradeState;

pub const PATH: &str = "/api/v1/cluster/upgrade";
pub const CHECK_PATH: &str = "/api/v1/cluster/upgrade/check";
pub const PACKAGES_PATH: &str = "/api/v1/cluster/upgrade/packages";
pub const CHANNEL_PATH: &str = "/api/v1/cluster/upgrade/channel";
pub const DOWNLOAD_PATH: &str = "/api/v1/cluster/upgrade/download";
const MAX_WAIT_SECS: u64 = 86_400;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UpgradeCheck {
    /// The architectures of the packages: `amd64` or `arm64`. They are not checked if absent.
    pub architectures: Option<Vec<String>>,
    /// Proceed although the cluster cannot lose a node.
    #[serde(default)]
    pub allow_downtime: bool,
}

#[derive(Deserialize, JsonSchema)]
struct PackageSignature {
    /// The package's detached OpenPGP signature, in hexadecimal.
    #[serde(default)]
    signature: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UpgradePackage {
    pub version: String,
    pub architecture: String,
    pub sha256: String,
    pub size: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DownloadRelease {
    /// The version that the channel offers. The request fails if that has changed.
    pub version: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DownloadedRelease {
    pub packages: Vec<UpgradePackage>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartUpgrade {
    /// The SHA-256 digests of the uploaded packages, one for each architecture.
    pub packages: Vec<String>,
    /// How long each node must stay healthy.
    pub soak_secs: u64,
    /// How long each node may take to become healthy.
    pub timeout_secs: u64,
    /// Proceed although the cluster cannot lose a node.
    #[serde(default)]
    pub allow_downtime: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ClusterUpgrade {
    /// The latest upgrade, if there was one.
    pub upgrade: Option<Rollout>,
    /// The event that a running upgrade waits for.
    pub waiting: Option<String>,
    pub nodes: Vec<NodeUpgrade>,
    /// The packages that the cluster stores.
    pub packages: Vec<UpgradePackage>,
    /// The release that this node last found in its channel, if it has checked since its start.
    pub release: Option<ChannelRelease>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct NodeUpgrade {
    pub id: String,
    pub name: String,
    /// The running release. Absent if the node does not report it.
    pub build: Option<Build>,
    /// `idle`, `verifying`, `ready`, `restarting`, `testing`, `upgraded`, `failed`, `offline` or
    /// `unsupported`.
    pub state: String,
    /// The reason that the upgrade failed here, or that the node cannot verify packages.
    pub error: Option<String>,
}

type Reply<T = ClusterUpgrade> = Result<Json<T>, ApiError>;

#[rustfmt::skip]
pub fn routes() -> [Endpoint; 7] {
    [
        get(PATH, "cluster", "The latest upgrade, and each node's release", status)
            .access(Access::Monitor).allow_stale().json::<ClusterUpgrade>(),
        post(PATH, "cluster", "Starts a rolling upgrade", start)
            .reserved().takes::<StartUpgrade>().json::<ClusterUpgrade>(),
        delete(PATH, "cluster", "Cancels the upgrade, and discards its packages", cancel)
            .reserved().json::<ClusterUpgrade>(),
        post(CHECK_PATH, "cluster", "Checks whether an upgrade can start", check)
            .reserved().takes::<UpgradeCheck>().status(204),
        put(PACKAGES_PATH, "cluster", "Verifies and stores a package", upload)
            .reserved().query::<PackageSignature>().takes_bytes().json::<UpgradePackage>(),
        post(CHANNEL_PATH, "cluster", "Checks this node's channel for a release", check_channel)
            .reserved().json::<ChannelRelease>(),
        post(DOWNLOAD_PATH, "cluster", "Verifies and stores the packages of the channel's release", download)
            .reserved().takes::<DownloadRelease>().json::<DownloadedRelease>(),
    ]
}

impl From<&Package> for UpgradePackage {
    fn from(package: &Package) -> Self {
        Self {
            version: package.version.clone(),
            architecture: package.architecture.clone(),
            sha256: package.sha256.clone(),
            size: package.content.size,
        }
    }
}

fn describe(member: &Member, rollout: Option<&Rollout>) -> NodeUpgrade {
    let progress = rollout.and_then(|rollout| member.progress(rollout));
    let running = rollout.filter(|rollout| rollout.state == Phase::Running);
    let state = match (&member.report, progress.map(|report| report.state)) {
        (_, Some(UpgradeState::Failed)) => "failed",
        (_, Some(UpgradeState::Installed)) => "upgraded",
        (_, Some(UpgradeState::Testing)) => "testing",
        _ if running.is_some_and(|rollout| rollout.current.as_ref() == Some(&member.id)) => "restarting",
        (Err(stead_module::MemberError::Unsupported), _) => "unsupported",
        (Err(_), _) => "offline",
        _ if running.is_some_and(|rollout| member.is_staged(rollout)) => "ready",
        _ if running.is_some() => "verifying",
        _ => "idle",
    };
    let report = member.report.as_ref().ok();
    NodeUpgrade {
        id: member.id.clone(),
        name: member.name.clone(),
        build: report.map(|report| report.build.clone()),
        state: state.into(),
        error: progress.and_then(|progress| progress.error.clone()).or_else(|| report?.key_error.clone()),
    }
}

async fn status(Service(upgrades): Service<Upgrades>) -> Reply {
    let (survey, snapshot) = (upgrades.survey().await?, upgrades.read_local()?);
    let waiting = snapshot.running().and_then(|rollout| match survey.next_step(rollout) {
        Step::Wait(reason) => Some(reason),
        Step::Update(_) => None,
    });
    let nodes = survey.members.iter().map(|member| describe(member, snapshot.rollout.as_ref()));
    Ok(Json(ClusterUpgrade {
        waiting,
        release: upgrades.last_found().map(|found| found.describe(survey.builds())),
        nodes: nodes.collect(),
        packages: snapshot.packages.iter().map(Into::into).collect(),
        upgrade: snapshot.rollout,
    }))
}

async fn read_idle(upgrades: &Upgrades) -> Result<Snapshot, ApiError> {
    let snapshot = upgrades.read().await?;
    match snapshot.running() {
        Some(rollout) => Err(not_ready(format!("the upgrade to {} is still running", rollout.version))
            .next("follow it with `stead cluster upgrade --status --wait`, or stop it with --cancel")),
        None => Ok(snapshot),
    }
}

fn explain_conflict(error: StateError) -> ApiError {
    match error {
        StateError::Conflict => not_ready("another request has changed the upgrade at the same time")
            .next("follow it with `stead cluster upgrade --status --wait`"),
        error => error.into(),
    }
}

async fn check(
    Service(upgrades): Service<Upgrades>,
    JsonBody(request): JsonBody<UpgradeCheck>,
) -> Result<StatusCode, ApiError> {
    read_idle(&upgrades).await?;
    let survey = upgrades.survey().await?;
    survey.check_start(request.architectures.as_deref(), request.allow_downtime)?;
    Ok(StatusCode::NO_CONTENT)
}

fn refuse_downgrade(version: &str, survey: &Survey) -> Result<(), ApiError> {
    for member in &survey.members {
        if let Ok(report) = &member.report
            && compare(version, &report.build.version).map_err(invalid_package)?.is_lt()
        {
            let (running, name) = (&report.build.version, &member.name);
            return Err(invalid_package(format!(
                "the package's version {version} is older than {running} on node {name}"
            )));
        }
    }
    Ok(())
}

async fn upload(
    Service(upgrades): Service<Upgrades>,
    caller: Caller,
    Query(query): Query<PackageSignature>,
    content: Body,
) -> Reply<UpgradePackage> {
    let signature = trust::decode(&query.signature)?;
    let interrupted = |error| ApiError::invalid(format!("the upload was interrupted: {error}"));
    let content = content.into_data_stream().map(|chunk| chunk.map_err(interrupted));
    let received = upgrades.receive(content).await?;
    let verified = upgrades.verify(received, signature).await?;
    refuse_downgrade(&verified.label.version, &upgrades.survey().await?)?;
    Ok(Json(store(&upgrades, &caller, verified).await?))
}

async fn check_channel(Service(upgrades): Service<Upgrades>) -> Reply<ChannelRelease> {
    let found = upgrades.check_channel().await?;
    Ok(Json(found.describe(upgrades.survey().await?.builds())))
}

async fn download(
    Service(upgrades): Service<Upgrades>,
    caller: Caller,
    JsonBody(request): JsonBody<DownloadRelease>,
) -> Reply<DownloadedRelease> {
    read_idle(&upgrades).await?;
    let found = upgrades.check_channel().await?;
    if found.file.version != request.version {
        let message = format!("the channel now offers {}", found.file.version);
        return Err(not_ready(message).next("check for releases again"));
    }
    let survey = upgrades.survey().await?;
    refuse_downgrade(&request.version, &survey)?;
    // Nothing is stored unless every package is intact.
    let mut downloads = Vec::new();
    for architecture in BTreeSet::from_iter(survey.builds().map(Build::architecture)) {
        downloads.push(upgrades.download(&found, architecture).await?);
    }
    let mut packages = Vec::new();
    for verified in downloads {
        packages.push(store(&upgrades, &caller, verified).await?);
    }
    Ok(Json(DownloadedRelease { packages }))
}

async fn store(upgrades: &Upgrades, caller: &Caller, verified: Verified) -> Result<UpgradePackage, ApiError> {
    let file = tokio::fs::File::open(&verified.file).await;
    let file = file.map_err(|error| Failure::io("cannot read the package", &error))?;
    let mut transaction = upgrades.host.system_state().transaction(caller);
    transaction.keep_blocks_off_witnesses();
    let package = Package {
        content: transaction.put_blob(file).await?,
        version: verified.label.version,
        architecture: verified.label.architecture,
        sha256: verified.sha256,
        signature: hex::encode(verified.signature),
        uploaded: upgrades.host.context().now(),
    };
    let summary = UpgradePackage::from(&package);
    transaction.expect(SUBJECT, read_idle(upgrades).await?.revision);
    transaction.append(SUBJECT, &PackageUploaded { package })?;
    transaction.commit().await.map_err(explain_conflict)?;
    Ok(summary)
}

async fn start(
    Service(upgrades): Service<Upgrades>,
    caller: Caller,
    JsonBody(request): JsonBody<StartUpgrade>,
) -> Reply {
    if request.soak_secs.max(request.timeout_secs) > MAX_WAIT_SECS || request.timeout_secs == 0 {
        return Err(ApiError::invalid(
            "the soak time must be at most 24h, and the timeout between 1s and 24h",
        ));
    }
    let snapshot = read_idle(&upgrades).await?;
    let (mut architectures, mut versions) = (Vec::new(), BTreeSet::new());
    for digest in &request.packages {
        let package = snapshot.packages.iter().find(|package| package.sha256 == *digest);
        let package = package.ok_or_else(|| {
            invalid_package(format!("package {digest:.12} was not uploaded, or another has replaced it"))
                .next("upload one package for each architecture")
        })?;
        architectures.push(package.architecture.clone());
        versions.insert(package.version.clone());
    }
    let (Some(version), true) = (versions.pop_first(), versions.is_empty()) else {
        return Err(invalid_package("an upgrade needs packages of exactly one version"));
    };
    let survey = upgrades.survey().await?;
    let known_warnings = survey.check_start(Some(&architectures), request.allow_downtime)?;
    refuse_downgrade(&version, &survey)?;
    let context = upgrades.host.context();
    let rollout = Rollout {
        id: hex::encode(context.rng.bytes::<8>()),
        version,
        started: context.now(),
        state: Phase::Running,
        soak_secs: request.soak_secs,
        timeout_secs: request.timeout_secs,
        // A cluster that can lose a node now must stay available, even with the flag.
        allow_downtime: survey.can_lose == 0,
        known_warnings,
        current: None,
        upgraded: Vec::new(),
        error: None,
    };
    upgrades.append(&caller, snapshot.revision, &Started { rollout }).await.map_err(explain_conflict)?;
    status(Service(upgrades)).await
}

async fn cancel(Service(upgrades): Service<Upgrades>, caller: Caller) -> Reply {
    loop {
        let snapshot = upgrades.read().await?;
        let result = match snapshot.rollout {
            Some(mut rollout) if matches!(rollout.state, Phase::Running | Phase::Halted) => {
                (rollout.state, rollout.current) = (Phase::Cancelled, None);
                upgrades.append(&caller, snapshot.revision, &Ended { rollout }).await
            }
            _ if snapshot.packages.is_empty() => Ok(()),
            _ => upgrades.append(&caller, snapshot.revision, &PackagesDiscarded {}).await,
        };
        // The leader may have advanced the rollout in the meantime.
        if !matches!(result, Err(StateError::Conflict)) {
            result?;
            return status(Service(upgrades)).await;
        }
    }
}
