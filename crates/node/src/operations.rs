//! The node's own work behind the API: status, verification, checkpoints, scrub, collection, rebuild.

mod status;
mod verify;

use super::clock::{self, ClusterClock};
use super::power::{self, LastPower, Waker};
use super::{address, collect, disks, doctor, drill, members, overview, planner, removal, scrub};
use crate::config::Live;
use crate::directory::Directory;
use async_trait::async_trait;
use ed25519_dalek::SigningKey;
use http::StatusCode;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use stead_client::wire;
use stead_cluster::RaftLog;
use stead_event::{NodeId, Position, Tenant, Timestamp};
use stead_gateway::{Caller, Identity, ReadContext, WriteContext};
use stead_gateway_api::{ApiError, Operations, Progress};
use stead_log::Checkpoint;
use stead_module::codes;
use stead_module::{Host, Registry};
use stead_runtime::blocking;

/// Creates sign-in links. The console module provides it.
pub type ConsoleLinks = Box<dyn Fn(&Identity) -> Result<wire::ConsoleLink, ApiError> + Send + Sync>;

/// What only a running node has.
pub struct Running {
    /// Consensus.
    pub raft: Arc<RaftLog>,
    /// Writes.
    pub write: WriteContext,
    /// Signs.
    pub key: SigningKey,
    /// The core's own module handle.
    pub host: Host,
}

/// The work, over a running node or a directory that is only read.
pub struct NodeOperations {
    pub(super) data: PathBuf,
    pub(super) read: ReadContext,
    pub(super) clock: Arc<ClusterClock>,
    /// The settings, as it was started with them and as they are now.
    pub(super) live: Arc<Live>,
    pub(super) running: Option<Running>,
    pub(super) registry: Registry,
    held: Option<(Directory, SigningKey)>,
    began: Instant,
    pub(super) started: Timestamp,
    /// The root access key, where there is one.
    root_key: Option<String>,
    /// What the last scrub and the last collection found.
    pub(super) found: Mutex<wire::Upkeep>,
    /// When blocks were read back, and whether they are now.
    pub(super) scrubs: Arc<scrub::Scrubs>,
    /// Results of the expensive health checks.
    pub(super) findings: super::health::Findings,
    /// Cached size of the history.
    history_size: super::history_size::HistorySize,
    /// What meters and UPSes said last.
    pub(super) power: LastPower,
    /// Wakes other nodes, where this one runs.
    pub(super) waker: Option<Arc<Waker>>,
}

impl NodeOperations {
    pub(super) fn new(
        data: &Path,
        ambient: &super::Ambient,
        read: ReadContext,
        live: Arc<Live>,
        registry: Registry,
        running: Option<Running>,
    ) -> Self {
        let (began, started) = (read.clock.instant(), read.now());
        let power = LastPower::default();
        let scrubs = scrub::Scrubs::load(data, started);
        let found = wire::Upkeep {
            scrub: scrubs.last(),
            ..wire::Upkeep::default()
        };
        let waker = running.as_ref().map(|running| {
            let raft = running.raft.clone();
            Waker::new(raft, live.clone(), read.clone(), power.clone())
        });
        Self {
            data: data.to_owned(),
            findings: super::health::Findings::load(data, running.is_some()),
            clock: ambient.cluster_clock.clone(),
            read,
            live,
            running,
            registry,
            held: None,
            began,
            started,
            root_key: None,
            history_size: Default::default(),
            found: Mutex::new(found),
            scrubs,
            power,
            waker,
        }
    }

    /// Keeps the directory locked as long as this lives.
    pub(super) fn holding(mut self, directory: Directory, key: SigningKey) -> Self {
        self.held = Some((directory, key));
        self
    }

    /// Lets the owner at the socket use the root access key.
    pub(super) fn rooted(mut self, access_key: &str) -> Self {
        self.root_key = Some(access_key.to_owned());
        self
    }

    /// The endpoints as clients reach them.
    pub fn public_endpoints(&self) -> BTreeMap<String, String> {
        match self.running {
            Some(_) => self
                .live
                .begun()
                .proxy
                .public_endpoints(&self.registry.endpoints()),
            None => BTreeMap::new(),
        }
    }

    pub(super) fn uptime(&self) -> Duration {
        self.read.clock.instant().saturating_duration_since(self.began)
    }

    fn log_dir(&self) -> PathBuf {
        self.data.join("log")
    }

    fn key(&self) -> Option<&SigningKey> {
        self.running
            .as_ref()
            .map(|running| &running.key)
            .or(self.held.as_ref().map(|(_, key)| key))
    }

    /// What needs a running node, where there is none.
    fn needs_node(&self) -> ApiError {
        let message = format!("no node runs on {}", self.data.display());
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, codes::NOT_RUNNING, message)
            .next(format!("start it with `stead up --data {}`", self.data.display()))
    }

    /// Keeps that this node has others beside it, and the port where they reach it.
    fn remember_mesh(&self, running: &Running) -> Result<(), ApiError> {
        let Some(port) = running.raft.mesh_port() else {
            return Ok(());
        };
        members::founded(&self.data, port)
            .map_err(|failure| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, codes::FILE, failure.message))
    }

    fn waker(&self) -> Result<&Arc<Waker>, ApiError> {
        self.waker.as_ref().ok_or_else(|| self.needs_node())
    }

    /// The cluster's state, where a lab is asked about as it is now.
    async fn planned_over(
        &self,
        buckets: Option<Vec<wire::Bucket>>,
    ) -> Result<Option<stead_plan::live::Live>, ApiError> {
        match buckets {
            Some(buckets) => Ok(Some(planner::state(&self.cluster().await?, &buckets))),
            None => Ok(None),
        }
    }

    /// What a running node has, for what cannot be done without one.
    pub(super) fn running(&self) -> Result<&Running, ApiError> {
        self.running.as_ref().ok_or_else(|| self.needs_node())
    }
}

#[async_trait]
impl Operations for NodeOperations {
    async fn status(&self) -> Result<wire::Status, ApiError> {
        self.status_now().await
    }

    async fn checkpoint(&self, tenant: &Tenant) -> Result<String, ApiError> {
        let key = self.key().ok_or_else(|| self.needs_node())?;
        let head = self.read.tail.head(tenant);
        Checkpoint::sign(key, tenant, head, self.read.now())
            .map(|checkpoint| checkpoint.to_line())
            .ok_or_else(|| {
                ApiError::invalid(format!("the log of {tenant} is empty: there is nothing to sign")).next(
                    "make a bucket or store something first; `stead log --tenant system` is never empty",
                )
            })
    }

    async fn verify(
        &self,
        tenant: Option<Tenant>,
        against: Option<String>,
        progress: Progress,
    ) -> Result<wire::Verified, ApiError> {
        let tenants = tenant.map_or_else(|| self.read.views.tenants(), |tenant| vec![tenant]);
        let mut logs = Vec::new();
        for tenant in tenants {
            logs.push(self.verify_log(tenant, progress.clone()).await?);
        }
        let checkpoint = match against {
            Some(text) => Some(self.check(text, progress).await?),
            None => None,
        };
        let ok = logs.iter().all(|log| log.damage.is_none())
            && checkpoint.as_ref().is_none_or(|verdict| verdict.ok);
        Ok(wire::Verified { ok, logs, checkpoint })
    }

    async fn scrub(
        &self,
        bytes_per_second: Option<u64>,
        progress: Progress,
    ) -> Result<wire::Scrubbed, ApiError> {
        scrub::by_hand(self, bytes_per_second, progress).await
    }

    async fn collect(
        &self,
        options: wire::Collect,
        _progress: Progress,
    ) -> Result<wire::Collected, ApiError> {
        collect::run(self, options).await
    }

    async fn collect_cluster(&self, options: wire::Collect) -> Result<wire::ClusterCollected, ApiError> {
        super::reclaim::on_all_nodes(self, options).await
    }

    async fn empty_disk(&self, path: &str, progress: Progress) -> Result<wire::EmptiedDisk, ApiError> {
        self.running()?;
        disks::empty(&self.read.store, path, progress).await
    }

    fn check_backup_keys(&self) -> Result<(), ApiError> {
        super::key_files::check_shared(self).map_err(|failure| {
            ApiError::new(StatusCode::CONFLICT, codes::KEY_FILE, failure.message).next(failure.next)
        })
    }

    fn record_backup(&self, outcome: wire::LastBackup) -> Result<(), ApiError> {
        super::last_backup::record(self, outcome).map_err(|error| ApiError::internal(error.to_string()))
    }

    async fn rebuild(&self, progress: Progress) -> Result<wire::Rebuilt, ApiError> {
        let told = move |done, total| progress(wire::Progress { done, total });
        let report = match &self.running {
            Some(_) => self.read.views.rebuild(told).await?,
            None => {
                let (data, mut told) = (self.data.clone(), told);
                let schemas = crate::module_state::schemas(&self.registry)?;
                blocking(move || stead_view::rebuild_offline_with(&data, &schemas, &mut told)).await?
            }
        };
        Ok(wire::Rebuilt {
            equal: report.equal,
            events: report.events,
            tables: report.tables,
            different: report.different,
        })
    }

    async fn cluster(&self) -> Result<wire::Cluster, ApiError> {
        let running = self.running()?;
        Ok(members::cluster(&running.raft, &self.read.node).await)
    }

    async fn plan_cluster(&self, buckets: Vec<wire::Bucket>) -> Result<wire::PlanInventory, ApiError> {
        planner::cluster(&planner::state(&self.cluster().await?, &buckets))
    }

    async fn plan_check(
        &self,
        asked: wire::PlanCheck,
        buckets: Option<Vec<wire::Bucket>>,
    ) -> Result<wire::PlanChecked, ApiError> {
        let live = self.planned_over(buckets).await?;
        blocking(move || planner::check(&asked.inventory, live)).await
    }

    async fn plan_what_if(
        &self,
        asked: wire::PlanWhatIf,
        buckets: Option<Vec<wire::Bucket>>,
    ) -> Result<wire::PlanForecast, ApiError> {
        let live = self.planned_over(buckets).await?;
        blocking(move || planner::what_if(&asked, live)).await
    }

    async fn plan_draw(
        &self,
        asked: wire::PlanDraw,
        buckets: Option<Vec<wire::Bucket>>,
    ) -> Result<wire::PlanPicture, ApiError> {
        let live = self.planned_over(buckets).await?;
        blocking(move || planner::draw(&asked, live)).await
    }

    async fn ticket(&self) -> Result<String, ApiError> {
        let running = self.running()?;
        let ticket = running.raft.ticket().await.map_err(members::api_error)?;
        self.remember_mesh(running)?;
        Ok(ticket.to_string())
    }

    async fn approve(&self, code: &str) -> Result<String, ApiError> {
        let running = self.running()?;
        let node = running.raft.approve(code).await.map_err(members::api_error)?;
        self.remember_mesh(running)?;
        Ok(node.to_string())
    }

    async fn stop_cluster(&self) -> Result<wire::Stopped, ApiError> {
        let raft = &self.running()?.raft;
        // Asked before, while there is somebody who knows.
        let nodes = raft.nodes().await;
        let sleeps = |deaf: &NodeId| nodes.iter().any(|node| node.asleep && node.node == *deaf);
        let (asleep, deaf): (Vec<_>, Vec<_>) = raft.stop_all().await.into_iter().partition(sleeps);
        let names = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
        Ok(wire::Stopped {
            deaf: names(deaf),
            asleep: names(asleep),
        })
    }

    async fn wake_node(&self, node: &str) -> Result<wire::Woken, ApiError> {
        power::wake_node(&self.running()?.raft, node).await
    }

    async fn start_plan(&self, all: bool) -> Result<wire::StartPlan, ApiError> {
        Ok(self.waker()?.plan(all).await)
    }

    async fn start_cluster(&self) -> Result<wire::StartPlan, ApiError> {
        Ok(self.waker()?.begin_all().await)
    }

    async fn machines(&self) -> Result<Vec<wire::NodeMachine>, ApiError> {
        Ok(power::machines(&self.running()?.raft).await)
    }

    async fn drawn(&self) -> Result<Vec<wire::NodePower>, ApiError> {
        Ok(power::drawn(&self.running()?.raft).await)
    }

    async fn begin_drill(&self, wanted: &wire::BeginDrill) -> Result<wire::Drill, ApiError> {
        drill::begin(&self.running()?.raft, &self.read.node, wanted).await
    }

    fn clock_status(&self) -> Result<wire::ClockStatus, ApiError> {
        Ok(clock::status(self))
    }

    async fn confirm_clock(&self, request: &wire::ConfirmClock) -> Result<wire::ClockStatus, ApiError> {
        clock::confirm(self, request.time).await
    }

    async fn end_drill(&self) -> Result<Vec<String>, ApiError> {
        let deaf = self.running()?.raft.end_drill().await;
        Ok(deaf.iter().map(ToString::to_string).collect())
    }

    async fn drain_node(&self, node: &str, drain: bool) -> Result<(), ApiError> {
        let running = self.running()?;
        let nodes = running.raft.nodes().await;
        let found = members::find(&nodes, node).map_err(members::api_error)?;
        let drained = running.raft.drain(&found.node, drain).await;
        drained.map_err(members::api_error)
    }

    async fn look_for_node(&self, node: &str, addresses: &[String]) -> Result<(), ApiError> {
        address::look_for(&self.running()?.raft, node, addresses).await
    }

    async fn remove_node(&self, node: &str, force: bool) -> Result<(), ApiError> {
        removal::remove(&self.running()?.raft, node, force).await
    }

    async fn doctor(&self) -> Result<wire::Doctor, ApiError> {
        Ok(doctor::examine(self).await)
    }

    fn console_link(&self, who: &Identity) -> Result<wire::ConsoleLink, ApiError> {
        self.registry
            .service::<ConsoleLinks>()
            .ok_or_else(|| self.needs_node())?(who)
    }

    async fn config(&self) -> Result<wire::Config, ApiError> {
        let now = self.read.views.config()?.now()?;
        let now = now.map(|record| (record.revision, record.document));
        let (revision, document) = now.unwrap_or_default();
        let mesh = self.running.as_ref().and_then(|running| running.raft.mesh_port());
        Ok(self.live.show(revision, document, mesh))
    }

    async fn set_config(
        &self,
        wanted: wire::SetConfig,
        caller: Caller,
    ) -> Result<wire::ConfigChanged, ApiError> {
        crate::config::change::set(
            self.live.schema(),
            &self.running()?.raft,
            &self.running()?.write,
            wanted,
            caller,
        )
        .await
    }

    fn facts(&self) -> wire::NodeFacts {
        overview::facts(self)
    }

    async fn warnings(&self) -> Vec<wire::Warning> {
        super::health::evaluate(self).await.warnings()
    }

    async fn upkeep(&self) -> wire::Upkeep {
        overview::upkeep(self)
    }

    fn power(&self) -> Option<wire::Power> {
        self.power.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn root_key(&self) -> Option<String> {
        self.root_key.clone()
    }

    fn place(&self, tenant: &Tenant, position: Position) -> Option<wire::Place> {
        let dir = self.log_dir().join(tenant.as_str());
        let mut best: Option<(u64, PathBuf)> = None;
        for entry in std::fs::read_dir(dir).ok()?.flatten() {
            let name = entry.file_name();
            let name = name.to_str()?;
            let first = name
                .strip_suffix(".jsonl")
                .or_else(|| name.strip_suffix(".jsonl.zst"));
            let Some(first) = first.and_then(|first| first.parse::<u64>().ok()) else {
                continue;
            };
            if first <= position && best.as_ref().is_none_or(|(known, _)| first > *known) {
                best = Some((first, entry.path()));
            }
        }
        let (first, path) = best?;
        Some(wire::Place {
            file: path.display().to_string(),
            line: position - first + 1,
        })
    }
}
