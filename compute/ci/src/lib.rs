//! Pipelines in the step syntax of Drone and Woodpecker.
//!
//! There is one runner, in the `stead ci run` command. A run on the cluster is a workload whose instance is that
//! command, so it is scheduled, logged and restarted like any other.

mod api;
mod builtin;
mod checkout;
mod cli;
mod driver;
mod files;
mod forge;
mod local;
mod output;
mod publish;
mod resource;
mod run;
mod runner;
mod schedule;
mod state;
mod trigger;
mod trust;
mod variables;

use std::sync::Arc;
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, Requirement, async_trait};
use stead_scheduler::{CONSOLE_SCRIPT, Scheduler};
use stead_workload::Kind;

/// The `ci` module. Register it after `compute`.
pub struct CiModule;

#[async_trait]
impl Module for CiModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new("ci", "Runs pipelines, and accepts their webhooks"))
            .outbound()
            .needs_keys()
            .declare(Requirement::Root)
            .declare(stead_scheduler::required_programs(Some(vec![driver::GIT])))
            .state(state::schema())
            .declare(stead_module::log_archive::RoutineKinds(&["delivered", "scheduled"]))
            .declare(stead_module::log_archive::UnattendedKinds(&["started"]))
            .routes(stead_scheduler::api::routes(Kind::Run).into_iter().chain(api::routes()))
            .declare(stead_cli::Commands::new(cli::run))
            .declare(ConsolePage { title: "Pipelines", icon: "plan", script: CONSOLE_SCRIPT })
            .declare(ConsoleNeeds("may_manage_cluster"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let pipelines = Arc::new(state::Pipelines::new(host)?);
        host.run_jobs(pipelines.clone());
        host.provide(pipelines);
        Scheduler::add_driver(host, driver::Runs(host.clone()))
    }
}
