//! Reports what the cluster cannot protect, for an app that is about to be deployed and for those that run.

use crate::service::require_administrator;
use crate::submit::{admit, check_fit};
use crate::{Scheduler, homes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use stead_cli::RISKS_PATH;
use stead_module::api::{Access, ApiError, Endpoint, Json, Service, get};
use stead_module::auth::Caller;
use stead_module::loss::{Loss, Losses, Part, Proposal};
use stead_module::{Failure, Host, selector};
use stead_volumes::Volumes;
use stead_workload::{
    Deployment, Gang, Kind, Lease, Needs, Node, Phase, Revision, Usage, Workload, obstacle_to_move, place,
};

/// How the cluster would run an app. Images and secrets are not checked.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AppAssessment")]
pub struct Assessment {
    /// Why the app would be refused.
    pub refusal: Option<String>,
    /// Whether the caller may upload an import.
    pub may_import: bool,
    /// The nodes that run apps.
    pub nodes: usize,
    /// The services that fit on only one of several nodes, each with the reason.
    pub single_node: Vec<String>,
    /// The existing volumes that are named after the app.
    pub volumes: BTreeSet<String>,
    /// Those of the app's current revision.
    pub mounted: BTreeSet<String>,
    /// Those of all its retained revisions.
    pub retained: BTreeSet<String>,
    /// The host paths that the app has used.
    pub host_data: Vec<HostData>,
    /// The host paths that every node reports as not created yet.
    #[serde(default)]
    new_directories: BTreeSet<String>,
}

/// Whether an empty volume can replace a host path, because no node has it and the app has never used it.
pub fn is_new_directory(cluster: &Assessment, path: &str) -> bool {
    let overlaps = |used: &str| Path::new(used).starts_with(path) || Path::new(path).starts_with(used);
    cluster.new_directories.contains(path) && !cluster.host_data.iter().any(|data| overlaps(&data.path))
}

/// A directory or file that an app has used on one node.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct HostData {
    /// The path.
    pub path: String,
    /// The node's name, unless it is the one that responded.
    pub other_node: Option<String>,
    /// Whether the current revision mounts it.
    pub is_mounted: bool,
    /// Whether a container may be writing to it.
    pub in_use: bool,
}

/// An instance that does not survive the failure of its node.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WorkloadRisk {
    /// `KIND/NAME`.
    pub workload: String,
    /// The service.
    pub service: String,
    /// The name of its node.
    pub node: String,
    /// The host paths whose data has no replica, and is in no backup.
    pub host_data: BTreeSet<String>,
    /// Why it cannot move.
    pub reason: String,
}

pub fn risks_route() -> Endpoint {
    get(RISKS_PATH, "compute", "Lists the instances that would not survive the failure of their node", risks)
        .access(Access::Monitor)
        .allow_stale()
        .json::<Vec<WorkloadRisk>>()
}

async fn risks(Service(scheduler): Service<Scheduler>) -> Result<Json<Vec<WorkloadRisk>>, ApiError> {
    let (state, mut risks) = (scheduler.snapshot()?, Vec::new());
    let workloads = Vec::from_iter(
        state
            .active()
            .filter(|one| !one.kind.is_batch() || state.gangs.contains_key(&one.id))
            .filter(|one| one.status.phase != Phase::Removing),
    );
    if workloads.is_empty() {
        return Ok(Json(risks));
    }
    let nodes = scheduler.survey(state.probes()).await.nodes;
    for workload in workloads {
        let usage = state.usage_besides(workload);
        if let Some(gang) = state.gangs.get(&workload.id) {
            risks.extend(gang_risks(workload, gang, &nodes, &usage));
            continue;
        }
        for (name, service) in workload.services() {
            let home = workload.status.affinity.homes.get(name).filter(|_| service.pinned);
            let mut instances = workload
                .instances
                .iter()
                .filter(|one| one.service == *name && one.is_live() && !one.is_one_off());
            let stuck =
                instances.find_map(|one| Some((&one.node, obstacle_to_move(workload, &nodes, &usage, one)?)));
            let Some((node, reason)) =
                home.map(|node| (node, "it uses host data".to_owned())).or(stuck.filter(|_| nodes.len() > 1))
            else {
                continue;
            };
            let host_data = match home {
                None => BTreeSet::new(),
                Some(_) => written_paths(&scheduler, workload, name, &service.needs).await,
            };
            risks.push(WorkloadRisk {
                workload: crate::state::key(workload.kind, &workload.name),
                service: name.clone(),
                node: nodes.iter().find(|one| one.id == *node).map_or(node.as_str(), Node::name).to_owned(),
                host_data,
                reason,
            });
        }
    }
    Ok(Json(risks))
}

/// The host paths that a service stores data in.
async fn written_paths(
    scheduler: &Scheduler,
    workload: &Workload,
    service: &str,
    needs: &Needs,
) -> BTreeSet<String> {
    let Ok(deployed) = scheduler.deployment(workload).await else {
        // A witness cannot decrypt the task, and names all of its paths.
        return needs.paths.clone();
    };
    let definition = deployed.services.get(service);
    let paths = definition.into_iter().flat_map(|one| one.task.host_data());
    paths.map(str::to_owned).collect()
}

/// Names the host data that the removal of a node leaves behind.
pub fn losses<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        let Proposal::RemoveNode { node } = proposal else {
            return Ok(Vec::new());
        };
        let members = host.cluster().nodes().await;
        let member = selector::select(&members, node, |member| (&member.node.0, &member.label))
            .map_err(crate::invalid)?;
        let scheduler = host.require::<Scheduler>()?;
        let state = scheduler.snapshot()?;
        let workloads = Vec::from_iter(state.active());
        let mut losses = Vec::new();
        for workload in workloads {
            let mut paths = BTreeSet::new();
            for (name, service) in workload.services() {
                if service.pinned && workload.status.affinity.homes.get(name) == Some(&member.node.0) {
                    paths.extend(written_paths(&scheduler, workload, name, &service.needs).await);
                }
            }
            if paths.is_empty() {
                continue;
            }
            let paths = Vec::from_iter(paths).join(", ");
            losses.push(Loss {
                tenant: "main".to_owned(),
                resource: crate::state::key(workload.kind, &workload.name),
                part: Part::HostData,
                detail: format!("the files in {paths} on {}", member.label),
                after: None,
            });
        }
        Ok(losses)
    })
}

/// The nodes that a running gang cannot do without.
fn gang_risks(workload: &Workload, gang: &Gang, nodes: &[Node], usage: &Usage) -> Vec<WorkloadRisk> {
    let risk = |node: &Node| {
        let task = workload.instances.iter().find(|one| one.is_live() && one.node == node.id)?;
        let others = Vec::from_iter(nodes.iter().filter(|other| other.id != node.id).cloned());
        let reason = match workload.gang_attempt() < gang.max_attempts() {
            true => gang.place(workload.service_of(task)?, &others, usage).err()?,
            false => "no retries remain".to_owned(),
        };
        Some(WorkloadRisk {
            workload: crate::state::key(workload.kind, &workload.name),
            service: task.service.clone(),
            node: node.name().to_owned(),
            host_data: BTreeSet::new(),
            reason,
        })
    };
    nodes.iter().filter(|_| nodes.len() > 1).filter_map(risk).collect()
}

fn single_node(deployment: &Deployment, nodes: &[Node]) -> Vec<String> {
    let describe = |name: &String| {
        let group = Vec::from_iter(
            deployment.group_of(name).into_iter().map(|name| &deployment.services[name].service),
        );
        let needs = Needs::combine(group.iter().map(|service| &service.needs));
        let place = |nodes: &[Node]| place(Kind::App, &needs, nodes, &Usage::default(), &[], None);
        let first = place(nodes)
            .ok()
            .filter(|_| !group.iter().any(|service| service.pinned) && needs.named_node().is_none())?;
        let others = Vec::from_iter(nodes.iter().filter(|node| node.id != first.node).cloned());
        Some(format!(
            "service {name} cannot fail over: {}",
            place(&others).err().filter(|_| !others.is_empty())?
        ))
    };
    deployment.services.keys().filter_map(describe).collect()
}

impl Scheduler {
    pub(crate) async fn assess(
        self: &Arc<Self>,
        caller: &Caller,
        name: &str,
        mut deployment: Deployment,
    ) -> Result<Assessment, Failure> {
        stead_workload::check_name(name).and(deployment.normalize()).map_err(crate::invalid)?;
        let privilege =
            deployment.privilege(name).map_or(Ok(()), |reason| require_administrator(caller, &reason));
        let leased = match privilege {
            Ok(()) => self.lease_devices(Kind::App, name, &mut deployment, &BTreeSet::new()).await.map(drop),
            Err(_) => Ok(()),
        };
        let state = self.current().await?;
        // Only an administrator may learn which paths exist.
        let members = self
            .survey(privilege.as_ref().map_or_else(|_| Default::default(), |()| homes::probes(&deployment)))
            .await
            .nodes;
        let nodes = Vec::from_iter(members.iter().filter(|node| node.offer(Kind::App).is_ok()).cloned());
        let services =
            deployment.services.iter().map(|(name, one)| (name.clone(), one.service.clone())).collect();
        let admitted = admit(&state, caller, Kind::App, name, &Revision { services, ..Revision::default() });
        let workload = state.find(Kind::App, name).ok();
        let volumes = |revision: &Revision| {
            Vec::from_iter(revision.services.values().flat_map(|service| service.volumes.clone()))
        };
        let live = workload.iter().flat_map(|one| {
            one.instances
                .iter()
                .filter(|instance| instance.is_live())
                .filter_map(|instance| one.service_of(instance))
        });
        let in_use = BTreeSet::from_iter(live.flat_map(|service| &service.needs.paths));
        let mut host_data = Vec::new();
        for home in homes::known(&state, name) {
            let node = members.iter().find(|node| node.id == home.node && node.id != self.node());
            let paths = home.paths.into_iter().filter(|path| Lease::parse(path).is_none());
            host_data.extend(paths.map(|path| {
                HostData {
                    in_use: in_use.contains(&path),
                    is_mounted: workload
                        .iter()
                        .flat_map(|one| one.services())
                        .any(|(_, service)| service.needs.paths.contains(&path)),
                    other_node: node.map(|node| node.name().to_owned()),
                    path,
                }
            }));
        }
        let paths = deployment.services.values().flat_map(|one| &one.service.needs.paths);
        let paths = paths.filter(|path| !stead_workload::is_on_every_node(path));
        let is_new = |path: &&String| {
            // An offline node may have the data.
            let entry = format!("{path}{}", homes::NEW_SUFFIX);
            let mut reports = members.iter().map(|node| node.capacity.as_ref());
            reports.all(|report| report.is_some_and(|report| report.paths.contains(&entry)))
        };
        Ok(Assessment {
            new_directories: paths.filter(is_new).cloned().collect(),
            refusal: privilege
                .and(leased)
                .and(admitted)
                .and(check_fit(Kind::App, &deployment, &members))
                .err()
                .map(|failure| failure.message),
            single_node: single_node(&deployment, &nodes),
            may_import: require_administrator(caller, "").is_ok(),
            nodes: nodes.len(),
            volumes: self.host.require::<Volumes>()?.names_with_prefix(&format!("{name}."))?,
            mounted: workload.and_then(|one| one.current()).into_iter().flat_map(volumes).collect(),
            retained: workload.iter().flat_map(|one| &one.revisions).flat_map(volumes).collect(),
            host_data,
        })
    }
}
