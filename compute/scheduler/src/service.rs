//! The scheduler service: its view of the state, and the changes that users request.

use crate::agent::Agent;
use crate::hold::{HOLDS, Hold};
use crate::rpc::Probes;
use crate::state::{
    APP_DATA, Networks, PAYLOADS, PEERS, Peer, Removing, SUBJECT, Scaled, WORKLOADS, key, payload_key,
};
use crate::{Addresses, Driver, NOT_FOUND, Settings, coordinator, invalid, monitor, rpc};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use stead_module::auth::Permission;
use stead_module::auth::{Caller, Identity};
use stead_module::resources::trash;
use stead_module::state::{Position, StateError, Transaction};
use stead_module::{Failure, Host, codes};
use stead_volumes::Reservations;
use stead_workload::{
    AppData, Deployment, Gang, Instance, Kind, MAX_RUNNING, Phase, Revision, Task, Usage, Workload,
};
use tokio::sync::Notify;

/// The label that a revision's tasks are sealed under.
pub const SEAL: &str = "workload tasks";

/// Workloads and their instances. Modules get it with [`Host::require`].
pub struct Scheduler {
    pub(crate) host: Host,
    pub(crate) system: Caller,
    /// Set once this node takes part in the overlay network.
    pub(crate) agent: OnceLock<Arc<Agent>>,
    /// Tells the coordinator that an instance has changed.
    pub(crate) wake: Notify,
    cached: Mutex<Arc<Snapshot>>,
    pub(crate) imports: crate::imports::Imports,
    /// The workloads for which a procedure runs on this node.
    pub(crate) procedures: Mutex<BTreeSet<String>>,
    /// By app, why this node's last snapshot or restore has failed.
    pub(crate) data_errors: Mutex<BTreeMap<String, String>>,
    /// The overlay network.
    pub addresses: Addresses,
}

/// The state at one revision.
#[derive(Default)]
pub struct Snapshot {
    /// The position of the last change.
    pub revision: Position,
    /// All workloads, oldest first.
    pub workloads: Vec<Workload>,
    pub(crate) peers: Vec<Peer>,
    /// The shared networks in the current revision of each workload, by its id.
    pub(crate) networks: BTreeMap<u64, Networks>,
    /// Likewise, the services that clients reach without a published port.
    pub(crate) exposed: BTreeMap<u64, BTreeSet<String>>,
    /// The settings of the jobs that are gangs, by their ids.
    pub(crate) gangs: BTreeMap<u64, Gang>,
    /// The holds of apps, by their ids.
    pub(crate) holds: BTreeMap<u64, Hold>,
    /// By [`key`].
    pub(crate) data: BTreeMap<String, AppData>,
}

impl Snapshot {
    /// Looks up a workload.
    pub fn find(&self, kind: Kind, name: &str) -> Result<&Workload, Failure> {
        let found = self.workloads.iter().find(|workload| workload.kind == kind && workload.name == name);
        found.ok_or_else(|| Failure::new(NOT_FOUND, format!("{kind} {name:?} does not exist")))
    }

    /// The workloads that have not finished.
    pub fn active(&self) -> impl Iterator<Item = &Workload> {
        self.workloads.iter().filter(|workload| !workload.is_finished())
    }

    /// The state of an app's data, also after its removal.
    pub(crate) fn data_of(&self, kind: Kind, name: &str) -> AppData {
        self.data.get(&key(kind, name)).cloned().unwrap_or_default()
    }

    /// The host paths and devices of all active services.
    pub(crate) fn probes(&self) -> Probes {
        let services = self.active().flat_map(|workload| workload.services());
        Probes::of(services.map(|(_, service)| service))
    }

    /// The reservations of all other workloads.
    pub(crate) fn usage_besides(&self, workload: &Workload) -> Usage {
        let mut usage = Usage::default();
        self.active()
            .filter(|other| other.id != workload.id)
            .for_each(|other| usage.add(other, &other.instances));
        usage
    }

    pub(crate) fn instances_on(&self, node: &str) -> impl Iterator<Item = (&Workload, &Instance)> {
        let all = self
            .workloads
            .iter()
            .flat_map(|workload| workload.instances.iter().map(move |instance| (workload, instance)));
        all.filter(move |(_, instance)| instance.node == node)
    }

    /// Fails if another workload has one of the revision's ports, host names, volumes or devices.
    pub(crate) fn check_claims(&self, kind: Kind, name: &str, revision: &Revision) -> Result<(), Failure> {
        self.check_leases(kind, name, revision)?;
        let common = |other: &stead_workload::Service| {
            revision.services.values().find_map(|own| {
                let volume = own.volumes.intersection(&other.volumes).next();
                own.common_claim(other).or(volume.map(|volume| format!("volume {volume}")))
            })
        };
        for other in self.active().filter(|other| (other.kind, other.name.as_str()) != (kind, name)) {
            if let Some(claim) = other.active_services().find_map(common) {
                return Err(Failure::new(
                    codes::CONFLICT,
                    format!("{claim} belongs to {} {}", other.kind, other.name),
                )
                .next("choose another one"));
            }
        }
        Ok(())
    }
}

/// Refuses a caller whom only a role has admitted to the route.
pub fn require_administrator(caller: &Caller, reason: &str) -> Result<(), Failure> {
    require_host_access(&caller.identity, reason)
}

fn require_host_access(who: &Identity, reason: &str) -> Result<(), Failure> {
    let denied = || {
        Failure::new(codes::ACCESS_DENIED, format!("this needs an administrator, because {reason}"))
            .next("ask an administrator")
    };
    Permission::AccessHost.allows(who).then_some(()).ok_or_else(denied)
}

/// A workload that the caller may change or enter.
pub fn check_access(caller: &Caller, workload: &Workload) -> Result<(), Failure> {
    check_privileges(&caller.identity, workload)
}

pub fn check_privileges(who: &Identity, workload: &Workload) -> Result<(), Failure> {
    match workload.revisions.iter().any(|revision| revision.privileged) {
        true => require_host_access(who, &format!("{} {} has privileges", workload.kind, workload.name)),
        false => Ok(()),
    }
}

pub fn no_such_service(workload: &Workload, service: &str) -> Failure {
    let known: Vec<_> = workload.services().map(|(name, _)| name.as_str()).collect();
    Failure::new(NOT_FOUND, format!("{} {} has no service {service:?}", workload.kind, workload.name))
        .next(format!("use one of {}", known.join(", ")))
}

fn missing_revision() -> Failure {
    Failure::new(NOT_FOUND, "the instance's revision no longer exists")
}

pub fn check_not_removing(workload: &Workload) -> Result<(), Failure> {
    let busy = || {
        Failure::new(codes::CONFLICT, format!("{} {} is being removed", workload.kind, workload.name))
            .next("try again when it is gone")
    };
    (workload.status.phase != Phase::Removing).then_some(()).ok_or_else(busy)
}

impl Scheduler {
    pub(crate) fn start(host: &Host) -> Result<(), Failure> {
        let scheduler = Arc::new(Self {
            host: host.clone(),
            system: Caller::new(Identity::local(host.name()), Default::default()),
            agent: OnceLock::new(),
            wake: Notify::new(),
            cached: Mutex::default(),
            imports: Default::default(),
            procedures: Default::default(),
            data_errors: Mutex::default(),
            addresses: Addresses(host.settings::<Settings>()?.network),
        });
        rpc::serve_peers(&scheduler);
        let this = scheduler.clone();
        host.spawn_on_leader("coordinator", move || coordinator::run(this.clone()));
        let this = scheduler.clone();
        host.provide(Arc::new(Reservations(Box::new(move |volume| this.user_of(volume)))));
        host.provide::<Arc<dyn stead_module::owners::Owners>>(Arc::new(scheduler.clone()));
        monitor::register(&scheduler);
        // Containers may have outlived a start with other modules. If the listing fails, the agent retries it.
        let containers = Agent::engine(host).containers();
        let is_empty = containers.is_ok_and(|ids| ids.is_empty());
        if !is_empty {
            scheduler.join_overlay()?;
        }
        host.provide::<Arc<dyn stead_module::StopWorkloads>>(Arc::new(scheduler.clone()));
        host.provide(scheduler);
        Ok(())
    }

    /// Connects this node to the overlay network. Nothing on the machine changes until there is a workload.
    pub fn join_overlay(self: &Arc<Self>) -> Result<(), Failure> {
        if self.agent.get().is_none() {
            let _ = self.agent.set(Agent::start(self)?);
        }
        Ok(())
    }

    /// Lets this node run a module's workloads, for as long as `host` runs.
    pub fn add_driver(host: &Host, driver: impl Driver + 'static) -> Result<(), Failure> {
        host.provide::<Box<dyn Driver>>(Arc::new(Box::new(driver)));
        host.require::<Self>()?.join_overlay()
    }

    pub(crate) fn node(&self) -> &str {
        &self.host.context().node.0
    }

    /// The state as this node has applied it.
    pub fn snapshot(&self) -> Result<Arc<Snapshot>, Failure> {
        // Logged here, because many callers only retry later or show less.
        self.read_snapshot().inspect_err(|error| tracing::warn!(%error, "cannot read the workloads"))
    }

    fn read_snapshot(&self) -> Result<Arc<Snapshot>, Failure> {
        let (mut cached, tables) = (self.cached.lock(), self.host.state().read_local(&self.system)?);
        let revision = tables.revision(SUBJECT)?;
        if revision != cached.revision {
            let mut workloads: Vec<_> = tables
                .scan(&WORKLOADS, b"", None, usize::MAX)?
                .into_iter()
                .map(|(_, workload)| workload)
                .collect();
            workloads.sort_by_key(|workload| workload.id);
            let mut networks = BTreeMap::new();
            let mut exposed = BTreeMap::new();
            let mut gangs = BTreeMap::new();
            for workload in workloads.iter().filter(|one| matches!(one.kind, Kind::App | Kind::Job)) {
                let row = payload_key(&key(workload.kind, &workload.name), workload.status.current);
                let Some(payload) = tables.get(&PAYLOADS, row)? else {
                    continue;
                };
                gangs.extend(payload.gang.map(|gang| (workload.id, gang)));
                if workload.kind == Kind::App {
                    networks.insert(workload.id, payload.networks);
                    exposed.insert(workload.id, payload.exposed);
                }
            }
            let mut holds = BTreeMap::new();
            for app in workloads.iter().filter(|one| one.kind == Kind::App) {
                holds.extend(tables.get(&HOLDS, key(app.kind, &app.name))?.map(|hold| (app.id, hold)));
            }
            let data = tables.scan(&APP_DATA, b"", None, usize::MAX)?.into_iter();
            let mut snapshot = Snapshot {
                revision,
                networks,
                exposed,
                gangs,
                holds,
                data: data.map(|(key, data)| (String::from_utf8_lossy(&key).into_owned(), data)).collect(),
                workloads,
                peers: tables.get(&PEERS, SUBJECT)?.unwrap_or_default(),
            };
            snapshot.derive_updates(&tables)?;
            *cached = Arc::new(snapshot);
        }
        Ok(cached.clone())
    }

    /// The state with every acknowledged change. Requires a quorum.
    pub async fn current(&self) -> Result<Arc<Snapshot>, Failure> {
        self.host.context().caught_up().await?;
        self.snapshot()
    }

    /// Returns once the state has changed since `revision`.
    pub async fn changed(&self, revision: Position) {
        self.host.state().changed(&self.system, SUBJECT, revision).await;
    }

    fn user_of(&self, volume: &str) -> Result<Option<String>, Failure> {
        let uses = |workload: &&Workload| {
            let is_wanted = workload
                .active_services()
                .any(|service| service.replicas > 0 && service.volumes.contains(volume));
            is_wanted
                || workload
                    .instances
                    .iter()
                    .any(|instance| instance.is_live() && instance.leases.contains_key(volume))
        };
        Ok(self
            .snapshot()?
            .active()
            .find(uses)
            .map(|workload| format!("{} {}", workload.kind, workload.name)))
    }

    /// Decrypts an instance's task.
    pub(crate) async fn task(&self, workload: &Workload, instance: &Instance) -> Result<Task, Failure> {
        self.tasks(workload, instance.revision).await?.remove(&instance.service).ok_or_else(missing_revision)
    }

    /// The current revision, with its decrypted tasks.
    pub(crate) async fn deployment(&self, workload: &Workload) -> Result<Deployment, Failure> {
        self.deployment_at(workload, workload.status.current).await
    }

    pub(crate) async fn deployment_at(&self, app: &Workload, number: u32) -> Result<Deployment, Failure> {
        let tasks = self.tasks(app, number).await?;
        let deployment = app.revision(number).and_then(|revision| crate::state::deployment(revision, tasks));
        let hold = self.snapshot()?.hold_of(app).requested;
        Ok(Deployment { hold, ..deployment.ok_or_else(missing_revision)? })
    }

    async fn tasks(&self, workload: &Workload, revision: u32) -> Result<BTreeMap<String, Task>, Failure> {
        let state = self.host.state();
        let payload = state
            .read_local(&self.system)?
            .get(&PAYLOADS, payload_key(&key(workload.kind, &workload.name), revision))?;
        let sealed = state.read_blob(payload.ok_or_else(missing_revision)?.tasks, None).await?;
        let text = self.host.context().secrets.unseal(SEAL, &String::from_utf8_lossy(&sealed));
        let text = text.map_err(|error| Failure::new(codes::UNAVAILABLE, error.to_string()))?;
        // The parser's message could quote a secret.
        serde_json::from_str(&text)
            .map_err(|_| Failure::new(codes::MODULE_STATE, "this release cannot read the task"))
    }

    /// Commits the events that `decide` appends. If another change came first, it decides again.
    pub(crate) async fn change(
        &self,
        caller: &Caller,
        kind: Kind,
        name: &str,
        decide: impl Fn(&Snapshot, &Workload, &mut Transaction) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        loop {
            let (snapshot, mut transaction) = (self.current().await?, self.host.state().transaction(caller));
            let workload = snapshot.find(kind, name)?;
            check_access(caller, workload)?;
            transaction.expect(SUBJECT, snapshot.revision);
            decide(&snapshot, workload, &mut transaction)?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
    }

    /// Sets the replicas of services, until the next deployment.
    pub(crate) async fn scale(
        &self,
        caller: &Caller,
        kind: Kind,
        name: &str,
        replicas: &BTreeMap<String, u32>,
    ) -> Result<(), Failure> {
        crate::managed::refuse(name)?;
        let change = self.change(caller, kind, name, |_, workload, transaction| {
            check_not_removing(workload)?;
            let limit = if kind == Kind::Vm { 1 } else { MAX_RUNNING };
            let total: u64 = workload
                .services()
                .map(|(name, service)| u64::from(*replicas.get(name).unwrap_or(&service.replicas)))
                .sum();
            if total > limit.into() || replicas.is_empty() {
                return Err(invalid(format!("name at least one service; the limit is {limit} instances")));
            }
            for (name, service) in workload.services() {
                let wanted = replicas.get(name).copied().unwrap_or_default();
                service.check_replicas(wanted).map_err(invalid)?;
            }
            replicas.iter().try_for_each(|(service, &replicas)| {
                match workload.services().any(|(known, _)| known == service) {
                    true => Ok(transaction.append(
                        SUBJECT,
                        &Scaled { key: key(kind, name), service: service.clone(), replicas },
                    )?),
                    false => Err(no_such_service(workload, service)),
                }
            })
        });
        change.await
    }

    /// Stops and deletes a workload in the background. Its volumes stay.
    pub(crate) async fn remove(&self, caller: &Caller, kind: Kind, name: &str) -> Result<(), Failure> {
        let has_trash = !kind.is_batch() && trash::is_available(&self.host).await;
        self.change(caller, kind, name, |_, workload, transaction| {
            if has_trash && workload.status.phase != Phase::Removing {
                let mut entry = trash::Entry::new(&kind.to_string(), name, 0);
                let volumes =
                    BTreeSet::from_iter(workload.active_services().flat_map(|service| &service.volumes));
                entry.needs = volumes.into_iter().map(|volume| format!("volume/{volume}")).collect();
                entry.privileged = workload.revisions.iter().any(|revision| revision.privileged);
                trash::keep(transaction, &entry)?;
            }
            Ok(transaction.append(SUBJECT, &Removing { key: key(kind, name) })?)
        })
        .await
    }
}
