//! Makes this node's containers, volumes and network match the log.

pub mod addresses;
mod buckets;
mod devices;
mod disks;
mod dns;
pub mod file_task;
mod firewall;
pub mod format;
mod freeze;
mod gang;
mod health;
mod launch;
mod layers;
pub mod log_search;
pub mod logs;
pub mod mounts;
mod network;
pub mod operations;
mod overlay;
pub(crate) mod seeds;
pub mod sessions;
mod supervisor;
mod suspend;
mod volumes;

use crate::rpc::{ComputeWake, Report, Warning};
use crate::{Driver, Scheduler, Settings, Snapshot, missing_programs};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_engine::{Engine, programs};
use stead_engine::{NO_MEMORY_LIMITS, has_memory_cgroup, try_list};
use stead_module::{Failure, Host};
use stead_runtime::blocking;
use stead_workload::{Capacity, Kind, Observed, State};
use supervisor::{Supervisor, Wanted};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// The network is set up again at this interval, in case something else has changed it.
const REFRESH: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);
/// Memory that is left for Stead and the system.
const RESERVED_BYTES: u64 = 512 << 20;
/// An entry of the reported paths of a node that cannot limit memory.
pub const NO_MEMORY_CGROUP: &str = "cgroup_disable=memory";

pub struct Agent {
    scheduler: Arc<Scheduler>,
    root: PathBuf,
    engine: Engine,
    settings: Settings,
    /// The supervisors, by instance id.
    instances: Mutex<BTreeMap<String, (watch::Sender<Wanted>, Observed)>>,
    overlay: overlay::Overlay,
    volumes: volumes::Locks,
    sessions: sessions::Sessions,
    one_offs: operations::OneOffs,
    /// The last measurement of each mounted volume, by lease.
    space: Mutex<BTreeMap<String, operations::VolumeSpace>>,
    /// By lease, why the edits of a project were not applied to the volume.
    conflicts: Mutex<BTreeMap<String, Option<String>>>,
    pub suspension: suspend::Suspension,
}

impl Agent {
    pub fn root(host: &Host) -> PathBuf {
        std::path::absolute(host.data()).unwrap_or_else(|_| host.data().to_owned()).join("compute")
    }

    pub fn engine(host: &Host) -> Engine {
        Engine::new(Self::root(host))
    }

    pub fn start(scheduler: &Arc<Scheduler>) -> Result<Arc<Self>, Failure> {
        let host = &scheduler.host;
        let agent = Arc::new(Self {
            scheduler: scheduler.clone(),
            root: Self::root(host),
            engine: Self::engine(host),
            settings: host.settings()?,
            instances: Mutex::default(),
            overlay: overlay::Overlay::new(host),
            volumes: Default::default(),
            sessions: Default::default(),
            one_offs: Default::default(),
            space: Mutex::default(),
            conflicts: Mutex::default(),
            suspension: Default::default(),
        });
        let this = agent.clone();
        // Waits until all drivers have started.
        host.serve("agent", async move { this.host().spawn("agent", this.clone().run()) });
        Ok(agent)
    }

    fn host(&self) -> &Host {
        &self.scheduler.host
    }

    fn driver(&self, kind: Kind) -> Option<Arc<Box<dyn Driver>>> {
        self.host()
            .registry()
            .services::<Box<dyn Driver>>()
            .into_iter()
            .find(|driver| driver.module() == kind.module())
    }

    pub fn engines(&self) -> BTreeMap<String, String> {
        let is_cluster = self.scheduler.snapshot().is_ok_and(|snapshot| snapshot.peers.len() > 1);
        let describe = |driver: Arc<Box<dyn Driver>>| {
            let needed = [driver.programs(), vec![(programs::runtime(), "runc")]].concat();
            (
                driver.module().to_owned(),
                missing_programs(needed, is_cluster).or_else(|| self.overlay.failure()).unwrap_or_default(),
            )
        };
        self.host().registry().services().into_iter().map(describe).collect()
    }

    pub fn problems(&self) -> BTreeSet<String> {
        let lacks_limits = !has_memory_cgroup() && !self.engines().is_empty();
        let lacks =
            self.engines().into_values().chain(self.overlay.failure()).filter(|problem| !problem.is_empty());
        lacks
            .map(|problem| format!("this node {problem}"))
            .chain(self.overlay.conflicts())
            .chain(lacks_limits.then(|| NO_MEMORY_LIMITS.to_owned()))
            .collect()
    }

    /// A warning for each workload whose memory this node cannot limit.
    fn memory_warnings(&self) -> Vec<Warning> {
        if has_memory_cgroup() {
            return Vec::new();
        }
        // A health check reports unreadable tables.
        let snapshot = self.scheduler.snapshot().unwrap_or_default();
        let mut affected = BTreeSet::new();
        for (workload, instance) in snapshot.instances_on(self.scheduler.node()) {
            let service = workload.service_of(instance);
            if workload.kind != Kind::Vm && service.is_some_and(|own| own.needs.memory_bytes > 0) {
                affected.insert(workload.id);
            }
        }
        let warning = |id| Warning { workload: Some(id), text: NO_MEMORY_LIMITS.to_owned() };
        affected.into_iter().map(warning).collect()
    }

    pub fn report(&self, paths: BTreeSet<String>) -> Report {
        let (settings, system) = (&self.settings, rustix::system::sysinfo());
        let (cores, memory) = (
            std::thread::available_parallelism().map_or(1, usize::from) as u64,
            system.totalram * u64::from(system.mem_unit),
        );
        let capacity = Capacity {
            architecture: stead_engine::architecture().into(),
            cpu_millis: settings.cpus.unwrap_or(cores).saturating_mul(1000),
            memory_bytes: settings
                .memory_mib
                .map_or(memory.saturating_sub(RESERVED_BYTES), |mib| mib.saturating_mul(1 << 20)),
            watts: settings.budget_watts,
            watts_per_cpu: settings.watts_per_cpu,
            paths: paths
                .into_iter()
                .filter(|path| crate::homes::probe(path))
                .chain((!has_memory_cgroup()).then(|| NO_MEMORY_CGROUP.to_owned()))
                .collect(),
            engines: self.engines(),
        };
        let instances =
            self.instances.lock().iter().map(|(id, (_, observed))| (id.clone(), observed.clone())).collect();
        Report {
            capacity,
            peer: self.overlay.peer(),
            instances,
            warnings: self
                .overlay
                .conflicts()
                .into_iter()
                .map(|text| Warning { workload: None, text })
                .chain(self.full_volumes())
                .chain(self.seed_conflicts())
                .chain(self.memory_warnings())
                .collect(),
        }
    }

    /// Changes an instance's report, and tells the coordinator if its state has changed.
    fn observe(&self, id: &str, change: impl FnOnce(&mut Observed)) {
        let has_changed = self.instances.lock().get_mut(id).is_some_and(|(_, observed)| {
            let before = observed.state;
            change(observed);
            before != observed.state
        });
        if has_changed {
            self.wake_coordinator();
        }
    }

    fn wake_coordinator(&self) {
        let host = self.host().clone();
        self.host().spawn("wake", async move { drop(host.request_all(&ComputeWake, RETRY).await) });
    }

    async fn run(self: Arc<Self>) {
        let (mut is_current, mut is_serving, mut pruned) = (false, false, Instant::now());
        loop {
            let Ok(snapshot) = self.scheduler.snapshot() else {
                sleep(RETRY).await;
                continue;
            };
            if snapshot.revision == 0 {
                match self.engine.containers() {
                    Ok(containers) if containers.is_empty() => {
                        self.scheduler.changed(0).await;
                        continue;
                    }
                    Ok(_) => {}
                    // The machine's network must stay unchanged until a workload is known to exist.
                    Err(error) => {
                        tracing::warn!(%error, "cannot list the containers");
                        let _ = timeout(REFRESH, self.scheduler.changed(0)).await;
                        continue;
                    }
                }
            }
            if !self.claim_network() {
                sleep(RETRY).await;
                continue;
            }
            is_serving = is_serving
                || self
                    .serve_volumes()
                    .await
                    .inspect_err(|error| tracing::warn!(%error, "cannot serve volumes"))
                    .is_ok();
            let is_connected = self.update_network(&snapshot).await;
            // An old view could revive an instance that has moved, or stop one that was assigned since.
            if !is_current && self.scheduler.current().await.is_ok() {
                is_current = true;
                continue;
            }
            if is_current {
                self.reconcile(&snapshot);
                let (this, snapshot, is_due) =
                    (self.clone(), snapshot.clone(), pruned.elapsed() >= PRUNE_INTERVAL);
                pruned = if is_due { Instant::now() } else { pruned };
                let prune = move || {
                    this.prune_logs(&snapshot).and(this.prune_writable_layers(&snapshot)).and(if is_due {
                        this.engine.prune_layers()
                    } else {
                        Ok(())
                    })
                };
                blocking(prune)
                    .await
                    .unwrap_or_else(|error| tracing::warn!(%error, "cannot remove old logs or layers"));
            }
            self.sessions.expire();
            let _ = timeout(
                if is_connected && is_current { REFRESH } else { RETRY },
                self.scheduler.changed(snapshot.revision),
            )
            .await;
        }
    }

    fn reconcile(self: &Arc<Self>, snapshot: &Snapshot) {
        let assigned: BTreeMap<_, _> = snapshot
            .instances_on(self.scheduler.node())
            .map(|(workload, instance)| (workload.instance_id(instance), (workload, instance)))
            .collect();
        let mut instances = self.instances.lock();
        let mut on_disk: Vec<String> = Vec::new();
        for listing in [self.engine.containers(), try_list(&self.root.join("results"))] {
            match listing {
                Ok(names) => on_disk.extend(names),
                // Known instances must still start and stop. A later pass finds the orphaned ones.
                Err(error) => tracing::warn!(%error, "cannot list the instances on disk"),
            }
        }
        let on_disk = on_disk.iter().filter_map(|name| name.split('.').next()).map(str::to_owned);
        let live = assigned.iter().filter(|(_, (_, instance))| instance.is_live()).map(|(id, _)| id.clone());
        for id in on_disk.chain(live).chain(instances.keys().cloned()).collect::<BTreeSet<_>>() {
            let assignment = assigned.get(&id).filter(|(_, instance)| instance.is_live());
            let wanted = assignment.map_or(Wanted::Gone, |(_, instance)| {
                if instance.stopping { Wanted::Stopped } else { Wanted::Running }
            });
            match instances.get(&id) {
                // The report of an exited instance keeps its message.
                Some((sender, _)) if sender.is_closed() && !assigned.contains_key(&id) => {
                    drop(instances.remove(&id))
                }
                Some((sender, _)) => drop(sender.send_replace(wanted)),
                None => {
                    // After a restart of the node, a container keeps its traffic while it is checked again.
                    let is_ready = assignment.is_some_and(|(_, instance)| instance.ready)
                        && self.engine.container(&id).is_running();
                    let ((sender, receiver), state) =
                        (watch::channel(wanted), if is_ready { State::Ready } else { State::Preparing });
                    instances.insert(id.clone(), (sender, Observed { state, ..Observed::default() }));
                    let assignment =
                        assignment.map(|(workload, instance)| ((*workload).clone(), (*instance).clone()));
                    self.host()
                        .spawn("instance", Supervisor::new(self.clone(), id).supervise(assignment, receiver));
                }
            }
        }
    }
}
