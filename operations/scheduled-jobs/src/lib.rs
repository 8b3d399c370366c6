//! Lists the scheduled jobs of all modules and members. The modules own and run them.

mod api;
mod cli;

use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};

/// The list of scheduled jobs.
#[derive(Default)]
#[non_exhaustive]
pub struct SchedulesModule;

#[async_trait]
impl Module for SchedulesModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("schedules", "The last and next runs of scheduled jobs")
            .always_on()
            .per_tenant()
            .routes([api::route()])
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Monitoring))
            .declare(ConsoleNeeds("may_operate"))
            .declare(ConsolePage { title: "Schedules", icon: "clock", script: include_str!("../console.js") })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        api::start(host);
        Ok(())
    }
}
