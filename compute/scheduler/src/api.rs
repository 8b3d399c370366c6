//! The API routes that all kinds of workloads share. A role needs `TAG:Read` or `TAG:Write` on the workload's name.

mod logs;
mod sessions;

pub use crate::agent::sessions::{SessionInput, SessionOutput, SessionRequest};
pub use logs::{WorkloadLine, WorkloadLogs};
pub(crate) use sessions::{find_instance, owner};

use crate::rpc::Warning;
use crate::{NO_NODE, NOT_FOUND, Scheduler, SourceChange, Submission};
use logs::{LogQuery, local_logs, logs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sessions::{exchange, open};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_images::Images;
use stead_module::Failure;
use stead_module::api::{
    ApiContext, ApiError, Endpoint, Extension, IntoResponse, Json, JsonBody, Path, Query, Response, Service,
    State, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_workload::{DataSnapshot, Deployment, Instance, Kind, Node, Phase, Usage, Workload};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// A workload and its instances.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WorkloadInfo {
    /// Its name.
    pub name: String,
    /// Its overall state.
    pub phase: Phase,
    /// The reason for a pending or failed state.
    pub message: String,
    /// The reason for the latest rollback.
    pub rollback: Option<String>,
    /// The revision that should run.
    pub revision: u32,
    /// The wanted instances of each service.
    pub replicas: BTreeMap<String, u32>,
    /// Its published ports and host names.
    pub endpoints: Vec<String>,
    /// Only administrators can reach it, until one releases it.
    #[serde(default)]
    pub held: bool,
    /// Its instances.
    pub instances: Vec<InstanceInfo>,
    /// The retained revisions, oldest first.
    pub revisions: Vec<RevisionInfo>,
}

/// A workload, with the problems of its nodes and its snapshots.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WorkloadDetails {
    /// The workload.
    #[serde(flatten)]
    pub info: WorkloadInfo,
    /// Problems that do not keep it from running, such as a full volume or a firewall.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The data that a rollback can restore, oldest first.
    #[serde(default)]
    pub snapshots: Vec<DataSnapshot>,
    /// The URLs of its host names at the ingress.
    #[serde(default)]
    pub urls: Vec<String>,
    /// The revision that a rollback of an app deploys by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_to: Option<u32>,
    /// Present for a job that is a gang.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gang: Option<GangInfo>,
}

/// The attempts of a gang.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct GangInfo {
    /// The latest attempt, from 1. It is 0 until the tasks are placed for the first time.
    pub attempt: u32,
    /// The limit on attempts.
    pub max_attempts: u32,
}

/// An instance.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct InstanceInfo {
    /// `SERVICE.REPLICA`.
    pub name: String,
    /// The id of its node.
    pub node: String,
    /// The name of its node.
    pub node_name: String,
    /// The reason for the placement.
    pub reason: String,
    /// Its overlay address.
    pub address: String,
    /// Whether it receives traffic.
    pub ready: bool,
    /// Its node's report. Null if the node is offline or has not seen it yet.
    pub state: Option<stead_workload::State>,
    /// Its restarts since the node started.
    pub restarts: u32,
    /// Its final exit code.
    pub exit: Option<i32>,
    /// Its latest problem.
    pub message: String,
}

/// A revision.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WorkloadRevision")]
pub struct RevisionInfo {
    /// Its number.
    pub number: u32,
    /// Submission time.
    pub at: String,
    /// The submitting user.
    pub actor: String,
    /// Its images or its source.
    pub summary: String,
    /// Whether it was ever rolled out completely.
    pub completed: bool,
}

/// A node and its reservations.
#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct NodeUsage {
    pub node: Node,
    pub instances: usize,
    pub reserved_cpu_millis: u64,
    pub reserved_memory_bytes: u64,
    pub reserved_milliwatts: u64,
}

/// Gives a failure its HTTP status.
pub fn refusal(failure: Failure) -> ApiError {
    let statuses = [
        (NOT_FOUND, StatusCode::NOT_FOUND),
        (stead_volumes::NOT_FOUND, StatusCode::NOT_FOUND),
        (NO_NODE, StatusCode::CONFLICT),
        (crate::DEVICE_IN_USE, StatusCode::CONFLICT),
        (crate::DEVICE_NOT_FOUND, StatusCode::CONFLICT),
    ];
    let (status, error) = (statuses.into_iter().find(|(code, _)| failure.is(*code)), Images::to_api(failure));
    status.into_iter().fold(error, |error, (_, status)| error.status(status))
}

/// The path of a kind's routes.
pub fn base(kind: Kind) -> &'static str {
    match kind {
        Kind::App => "/api/v1/apps",
        Kind::Job => "/api/v1/jobs",
        Kind::Vm => "/api/v1/vms",
        Kind::Run => "/api/v1/runs",
    }
}

#[derive(Deserialize, JsonSchema)]
struct SubmitQuery {
    /// Change nothing, and return only `{"changed": BOOL}`.
    #[serde(default)]
    dry_run: bool,
    /// The volumes to create from earlier imports on this node, separated by commas.
    #[serde(default)]
    imports: String,
    /// Continue even if an app's data would lose its mount.
    #[serde(default)]
    allow_unmounted: bool,
}

/// A workload's services, and the source of an app.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "WorkloadSubmission")]
pub struct SubmitBody {
    /// The services.
    #[serde(flatten)]
    pub deployment: Deployment,
    /// The project or the template from which an app's services were made.
    #[serde(default)]
    pub source: SourceChange,
}

impl SubmitBody {
    /// Serde's `flatten` cannot read maps with numeric keys, so the two parts are read separately.
    fn parse(mut body: Map<String, Value>) -> serde_json::Result<Self> {
        let source = body.remove("source").map(serde_json::from_value).transpose()?;
        Ok(Self { deployment: serde_json::from_value(body.into())?, source: source.unwrap_or_default() })
    }
}

#[derive(Clone)]
pub(crate) struct Scope(ApiContext, Kind);

pub(crate) type Reply<T> = Result<Json<T>, ApiError>;
pub(crate) type Name = Path<String>;

/// The routes of one kind. Machines and pipeline runs are created by their own modules' routes.
#[rustfmt::skip]
pub fn routes(kind: Kind) -> Vec<Endpoint> {
    let (tag, path) = (if kind == Kind::Run { "ci" } else { &base(kind)[8..] }, |rest: &str| &*format!("{}/{{name}}{rest}", base(kind)).leak());
    let mut routes = vec![
        get(base(kind), tag, "Lists the workloads, oldest first", list).json::<Vec<WorkloadInfo>>(),
        get(path(""), tag, "Describes a workload", show).json::<WorkloadDetails>(),
        get(path("/logs"), tag, "Reads a workload's logs", logs).query::<LogQuery>().json::<WorkloadLogs>(),
        get(path("/local-logs"), tag, "Reads the logs on this node, even without a quorum", local_logs).query::<LogQuery>().json::<WorkloadLogs>().allow_stale(),
        delete(path(""), tag, "Stops and deletes a workload in the background; its volumes stay", remove).status(202),
    ];
    if kind.module() == "apps" {
        routes.push(put(path(""), tag, "Creates a workload, or starts an app's update", submit).query::<SubmitQuery>().takes::<SubmitBody>().json::<WorkloadInfo>());
    }
    if !kind.is_batch() {
        routes.extend([
            post(path("/scale"), tag, "Sets the replicas of services", scale).takes::<BTreeMap<String, u32>>().json::<WorkloadInfo>(),
            post(path("/sessions"), tag, "Starts a command or opens a console, and returns the session", open).takes::<SessionRequest>().json::<String>(),
            post(path("/sessions/{session}"), tag, "Exchanges data with a session", exchange).takes::<SessionInput>().json::<SessionOutput>(),
        ]);
    }
    if kind == Kind::App {
        routes.extend(crate::app_api::routes());
        routes.extend(crate::hold::access::routes());
    }
    routes.into_iter().map(|route| route.with_state_from(move |context| Scope(context, kind))).collect()
}

pub(crate) fn nodes_route() -> Endpoint {
    get("/api/v1/compute/nodes", "compute", "Lists the nodes' capacity and reservations", nodes)
        .json::<Vec<NodeUsage>>()
}

impl Scheduler {
    pub(crate) fn describe(&self, workload: &Workload, nodes: &[Node]) -> WorkloadInfo {
        let describe = |instance: &Instance| {
            let node = nodes.iter().find(|node| node.id == instance.node);
            let observed = node.and_then(|node| node.instances.get(&workload.instance_id(instance)));
            InstanceInfo {
                name: instance.label(),
                node: instance.node.clone(),
                node_name: node.map_or("removed", Node::name).to_owned(),
                reason: instance.reason.clone(),
                address: self.addresses.instance(workload, instance).to_string(),
                ready: instance.ready,
                state: instance
                    .exit
                    .map(|_| stead_workload::State::Exited)
                    .or(observed.map(|observed| observed.state)),
                restarts: observed.map_or(0, |observed| observed.restarts),
                exit: instance.exit,
                message: observed.map(|observed| observed.message.clone()).unwrap_or_default(),
            }
        };
        let endpoints = |service: &stead_workload::Service| {
            let ports = service.ports.iter().map(|port| {
                // Other machines cannot reach such a port, which its owner must be able to see.
                let loopback = port.address.filter(|address| address.is_loopback());
                let prefix = loopback.map(|address| format!("{address}:")).unwrap_or_default();
                format!("{prefix}{}/{}", port.published, port.protocol)
            });
            service.routes.iter().map(|route| route.location.to_string()).chain(ports).collect::<Vec<_>>()
        };
        let revision = |one: &stead_workload::Revision| RevisionInfo {
            number: one.number,
            at: one.at.clone(),
            actor: one.actor.clone(),
            summary: one.summary.clone(),
            completed: one.completed,
        };
        WorkloadInfo {
            name: workload.name.clone(),
            phase: workload.status.phase,
            message: workload.status.message.clone(),
            rollback: workload.status.rollback.clone(),
            revision: workload.status.current,
            replicas: workload.services().map(|(name, service)| (name.clone(), service.replicas)).collect(),
            endpoints: workload.services().flat_map(|(_, service)| endpoints(service)).collect(),
            held: self.snapshot().is_ok_and(|snapshot| snapshot.is_held(workload)),
            instances: workload.instances.iter().map(describe).collect(),
            revisions: workload.revisions.iter().map(revision).collect(),
        }
    }

    /// Describes a workload, with the latest reports of its nodes.
    pub async fn info(self: &Arc<Self>, kind: Kind, name: &str) -> Reply<WorkloadInfo> {
        let (nodes, snapshot) = (self.survey(Default::default()).await.nodes, self.snapshot()?);
        Ok(Json(self.describe(snapshot.find(kind, name).map_err(refusal)?, &nodes)))
    }
}

impl Scope {
    pub(crate) fn scheduler(&self) -> Result<Arc<Scheduler>, ApiError> {
        self.0.service()
    }

    pub(crate) fn workload(&self, name: &str) -> Result<Workload, ApiError> {
        self.scheduler()?.snapshot()?.find(self.1, name).cloned().map_err(refusal)
    }
}

async fn nodes(Service(scheduler): Service<Scheduler>) -> Reply<Vec<NodeUsage>> {
    let (nodes, mut usage) = (scheduler.survey(Default::default()).await.nodes, Usage::default());
    scheduler.snapshot()?.active().for_each(|workload| usage.add(workload, &workload.instances));
    let describe = |node: Node| {
        let (instances, [reserved_cpu_millis, reserved_memory_bytes, reserved_milliwatts]) =
            usage.of(&node.id, &node.capacity.clone().unwrap_or_default());
        NodeUsage { node, instances, reserved_cpu_millis, reserved_memory_bytes, reserved_milliwatts }
    };
    Ok(Json(nodes.into_iter().map(describe).collect()))
}

async fn list(State(scope): State<Scope>) -> Reply<Vec<WorkloadInfo>> {
    let scheduler = scope.scheduler()?;
    let (nodes, snapshot) = (scheduler.survey(Default::default()).await.nodes, scheduler.snapshot()?);
    Ok(Json(
        snapshot
            .workloads
            .iter()
            .filter(|workload| workload.kind == scope.1)
            .map(|workload| scheduler.describe(workload, &nodes))
            .collect(),
    ))
}

async fn show(State(scope): State<Scope>, Path(name): Name) -> Reply<WorkloadDetails> {
    let scheduler = scope.scheduler()?;
    let (survey, snapshot) = (scheduler.survey(Default::default()).await, scheduler.snapshot()?);
    let (workload, data) =
        (snapshot.find(scope.1, &name).map_err(refusal)?, snapshot.data_of(scope.1, &name));
    let ports = Vec::from_iter(workload.services().flat_map(|(_, service)| service.claims()));
    let is_about_port = |text: &str| ["/tcp", "/udp"].iter().any(|protocol| text.contains(protocol));
    let is_relevant = |warning: &Warning| match warning.workload {
        Some(id) => id == workload.id,
        None => !is_about_port(&warning.text) || ports.iter().any(|port| warning.text.contains(port)),
    };
    let mut warnings =
        Vec::from_iter(survey.warnings.into_iter().filter(is_relevant).map(|warning| warning.text));
    for snapshot in data.snapshots.iter().filter(|snapshot| snapshot.is_staggered) {
        warnings.push(format!(
            "the volumes in the snapshot of revision {} may be moments apart, because one could not be frozen",
            snapshot.revision
        ));
    }
    if data.update.is_some() && workload.status.phase == Phase::Failed {
        let reason = data.hold_reason(workload).map(|reason| format!(", and {reason}")).unwrap_or_default();
        warnings.push(format!(
            "the update may have changed data{reason}, so it was not rolled back; deploy a fix, or run `stead app rollback {name}` with --with-data or --keep-data"
        ));
    }

    let rejected = scheduler.rejected_revisions(workload)?;
    let rollback_to =
        workload.rollback_target(&rejected).filter(|_| scope.1 == Kind::App).map(|one| one.number);
    Ok(Json(WorkloadDetails {
        info: scheduler.describe(workload, &survey.nodes),
        warnings,
        snapshots: data.snapshots,
        urls: scheduler.urls(workload),
        rollback_to,
        gang: snapshot
            .gangs
            .get(&workload.id)
            .map(|gang| GangInfo { attempt: workload.gang_attempt(), max_attempts: gang.max_attempts() }),
    }))
}

async fn submit(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    Query(SubmitQuery { dry_run, imports, allow_unmounted }): Query<SubmitQuery>,
    JsonBody(body): JsonBody<Map<String, Value>>,
) -> Result<Response, ApiError> {
    let SubmitBody { deployment, source } = SubmitBody::parse(body).map_err(|error| {
        ApiError::invalid(format!("invalid request body: {error}"))
            .next("see /api/v1/openapi.json for this endpoint's JSON schema")
    })?;

    let scheduler = scope.scheduler()?;
    let submission = Submission {
        kind: scope.1,
        name: name.clone(),
        deployment,
        dry_run,
        allow_unmounted,
        source,
        ..Submission::default()
    };
    let imports = Vec::from_iter(imports.split_terminator(',').map(str::to_owned));
    let changed = scheduler.submit_importing(&caller, submission, &imports).await.map_err(refusal)?;
    match dry_run {
        true => Ok(Json(serde_json::json!({ "changed": changed })).into_response()),
        false => Ok(scheduler.info(scope.1, &name).await.into_response()),
    }
}

async fn scale(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
    JsonBody(replicas): JsonBody<BTreeMap<String, u32>>,
) -> Reply<WorkloadInfo> {
    scope.scheduler()?.scale(&caller, scope.1, &name, &replicas).await.map_err(refusal)?;
    scope.scheduler()?.info(scope.1, &name).await
}

async fn remove(
    State(scope): State<Scope>,
    Extension(caller): Extension<Caller>,
    Path(name): Name,
) -> Result<StatusCode, ApiError> {
    crate::managed::refuse(&name)?;
    scope.scheduler()?.remove(&caller, scope.1, &name).await.map(|()| StatusCode::ACCEPTED).map_err(refusal)
}
