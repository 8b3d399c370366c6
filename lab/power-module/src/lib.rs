//! The `power` module: meters, UPS shutdown, Wake-on-LAN and sleep.
//!
//! It always runs, because any member may be asked to wake another. It has no task or timer until a source, a UPS or
//! sleep is configured.

pub mod cli;
mod meter_file;
mod monitor;
mod order;
mod outage;
mod report;
mod routes;
mod rpc;
mod settings;
mod sleep;
mod stop_order;
mod waker;

use settings::Power;
use std::sync::Arc;
use stead_module::machine::{PowerReadings, WakeFacts};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use waker::Waker;

/// Power meters, UPS shutdown, Wake-on-LAN and sleep.
pub struct PowerModule;

#[async_trait]
impl Module for PowerModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("power", "Power meters, UPS shutdown, Wake-on-LAN and sleep")
            .always_on()
            .settings::<Power>()
            .routes(routes::all())
            .declare(WakeFacts(settings::wake_facts))
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Monitoring))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let settings = host.settings::<Power>()?;
        let readings = PowerReadings::default();
        let waker = Waker::new(host.clone(), settings.clone(), readings.clone());
        host.provide(Arc::new(readings.clone()));
        host.provide(waker.clone());
        let notices = rpc::serve(&waker, settings.wake_to.clone(), readings.clone());
        sleep::spawn(host, &settings);
        monitor::spawn(host, &settings, waker, readings.clone(), notices)?;
        host.health_check(move || report::checks(readings.get(), settings.breaker_watts));
        Ok(())
    }
}
