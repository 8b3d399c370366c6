//! The state that the routes and the workers share.

use crate::build::Build;
use crate::errors::{DAMAGED_STATE, HALTED, PAGES};
use crate::plan::{Member, Report, Survey};
use crate::state::{Phase, SUBJECT, Snapshot};
use crate::trust;
use crate::watch::LastCheck;
use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::api::{ApiContext, ApiError, wire};
use stead_module::auth::{Caller, Identity};
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_module::state::{EventKind, Position, StateError};
use stead_module::{Failure, Host};
use stead_release::{Releases, Upgrade, UpgradeReport};
use stead_runtime::blocking;
use stead_setup::Restart;

pub const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

stead_module::requests! {
    GetReport as "upgrade_report" -> Report;
}

/// This node's part in the latest rollout.
#[derive(Clone, Default)]
pub struct Local {
    pub report: UpgradeReport,
    pub staged: Option<Upgrade>,
}

pub struct Upgrades {
    pub host: Host,
    pub build: Build,
    pub releases: Releases,
    pub restart: Arc<Restart>,
    pub local: Mutex<Local>,
    pub last_check: Mutex<Option<LastCheck>>,
    pub release_available: Gauge,
    running: Gauge,
    halted: Gauge,
    upgraded: Gauge,
}

pub fn internal_caller() -> Caller {
    Caller::new(Identity::local("upgrade"), Default::default())
}

impl Upgrades {
    pub fn start(host: &Host, build: Build) -> Result<Arc<Self>, Failure> {
        let upgrades = Arc::new(Self {
            host: host.clone(),
            build,
            releases: Releases::of(host.data()),
            restart: host.require()?,
            local: Mutex::default(),
            last_check: Mutex::default(),
            release_available: Gauge::default(),
            running: Gauge::default(),
            halted: Gauge::default(),
            upgraded: Gauge::default(),
        });
        crate::stage::remove_temporary_files(&upgrades.releases);
        host.context().metrics.register(host.name(), |registry| {
            registry.register("running", "1 while a cluster upgrade runs", upgrades.running.clone());
            registry.register("halted", "1 if the latest upgrade failed", upgrades.halted.clone());
            registry.register(
                "nodes_upgraded",
                "Nodes that passed the latest upgrade",
                upgrades.upgraded.clone(),
            );
            registry.register(
                "release_available",
                "1 if the latest successful check found a newer release than this node's",
                upgrades.release_available.clone(),
            );
        });
        host.handle(&upgrades, |upgrades, _: GetReport| async move { upgrades.report().await });
        let checked = upgrades.clone();
        host.health_check(move || {
            let checks = [checked.state_check(), checked.rollout_check()];
            checks.into_iter().flatten().collect()
        });
        host.provide(upgrades.clone());
        Ok(upgrades)
    }

    /// The current state. Requires a quorum.
    pub async fn read(&self) -> Result<Snapshot, StateError> {
        Snapshot::of(self.host.system_state().read(&internal_caller()).await?)
    }

    pub fn read_local(&self) -> Result<Snapshot, StateError> {
        Snapshot::of(self.host.system_state().read_local(&internal_caller())?)
    }

    pub async fn append(
        &self,
        caller: &Caller,
        revision: Position,
        event: &impl EventKind,
    ) -> Result<(), StateError> {
        let mut transaction = self.host.system_state().transaction(caller);
        transaction.expect(SUBJECT, revision);
        transaction.append(SUBJECT, event)?;
        transaction.commit().await.map(drop)
    }

    pub fn update_metrics(&self, snapshot: &Snapshot) {
        if let Some(rollout) = &snapshot.rollout {
            self.running.set((rollout.state == Phase::Running).into());
            self.halted.set((rollout.state == Phase::Halted).into());
            self.upgraded.set(rollout.upgraded.len() as i64);
        }
    }

    fn state_check(&self) -> Option<(Code, Check)> {
        let error = stead_release::check_state(&self.releases).err()?;
        let message = format!("this node starts its installed release instead of an upgraded one: {error}");
        let check = health::warn("upgrade", message, DAMAGED_STATE.next);
        Some((DAMAGED_STATE.code, check))
    }

    fn rollout_check(&self) -> Option<(Code, Check)> {
        let rollout = self.read_local().ok()?.rollout?;
        let check = match rollout.error.filter(|_| rollout.state == Phase::Halted) {
            Some(error) => {
                let message = format!("the upgrade to {} stopped: {error}", rollout.version);
                health::warn("upgrade", message, HALTED.next)
            }
            None => health::ok("upgrade", "no failed upgrade needs attention"),
        };
        Some((HALTED.code, check))
    }

    /// This node's findings, except for advice and for those about upgrades, which another upgrade may resolve.
    pub async fn warnings(&self) -> Result<Vec<wire::Warning>, Failure> {
        let mut warnings = self.host.require::<ApiContext>()?.node().warnings().await;
        let ignored = PAGES.iter().chain([&stead_module::ADVICE]);
        let ignored = Vec::from_iter(ignored.map(|page| page.code.to_string()));
        warnings.retain(|warning| !ignored.contains(&warning.code));
        Ok(warnings)
    }

    async fn report(&self) -> Result<Report, String> {
        if !self.restart.is_supported() {
            return Err("the node is starting".into());
        }
        let data = self.host.data().to_owned();
        let key_error = blocking(move || trust::keyring(&data).err()).await;
        let warnings = self.warnings().await.map_err(|failure| failure.message)?;
        let local = self.local.lock().clone();
        Ok(Report {
            build: self.build.clone(),
            key_error,
            upgrade: local.report,
            staged: local.staged.map(|upgrade| upgrade.rollout),
            warnings,
        })
    }

    /// Asks every member, including witnesses, for its report.
    pub async fn survey(&self) -> Result<Survey, ApiError> {
        let cluster = self.host.require::<ApiContext>()?.node().cluster().await?;
        let names = &Vec::from_iter(cluster.nodes.iter().map(|node| node.name.clone()));
        let members = cluster.nodes.into_iter().map(|node| async move {
            let report = match node.state.as_str() {
                "away" | "asleep" => Err(stead_module::MemberError::Offline),
                _ => self.host.request(&NodeId(node.id.clone()), &GetReport, REPORT_TIMEOUT).await,
            };
            let name = match names.iter().filter(|name| **name == node.name).count() {
                1 => node.name,
                _ => format!("{} ({})", node.name, NodeId::short_of(&node.id)),
            };
            Member { id: node.id, name, is_leader: node.leader, report }
        });
        Ok(Survey { members: join_all(members).await, can_lose: cluster.can_lose, because: cluster.because })
    }
}
