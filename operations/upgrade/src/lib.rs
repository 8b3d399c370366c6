//! Rolling upgrades of a cluster from signed packages.
//!
//! The log holds the packages and the progress. The leader chooses the next node, and each node verifies and
//! stages its own package. The trial and the rollback are those of `stead-release`, whose launcher the
//! program must run.
//!
//! Only files on a node's host can make it trust a signing key, or name its release channel. No route or
//! event can.

mod agent;
mod api;
mod build;
mod channel;
pub mod cli;
mod coordinator;
mod download;
mod errors;
mod package;
mod plan;
mod service;
mod stage;
mod state;
mod trust;
mod watch;

pub use build::Build;

use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};
use stead_release::Candidate;

/// `stead cluster upgrade` and its console page. It requires `stead_setup::SetupModule`.
pub struct UpgradeModule {
    build: Build,
    trial: Option<Candidate>,
}

impl UpgradeModule {
    /// `build` describes this program. `trial` is set if the launcher has started it as a candidate.
    pub fn new(build: Build, trial: Option<Candidate>) -> Self {
        Self { build, trial }
    }
}

#[async_trait]
impl Module for UpgradeModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("upgrade", "Rolling upgrades from signed packages")
            .always_on()
            .settings::<watch::Settings>()
            .state(state::schema())
            .sentences("", state::SENTENCES)
            .routes(api::routes())
            .declare(ConsoleNeeds("may_manage_cluster"))
            .declare(ConsolePage { title: "Upgrade", icon: "upload", script: include_str!("../console.js") });
        errors::PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let upgrades = service::Upgrades::start(host, self.build.clone())?;
        host.spawn("upgrade-agent", agent::run(upgrades.clone(), self.trial.clone()));
        watch::start(&upgrades)?;
        host.spawn_on_leader("upgrade-coordinator", move || coordinator::run(upgrades.clone()));
        Ok(())
    }
}
