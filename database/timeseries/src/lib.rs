//! Serves InfluxDB line protocol and Prometheus's remote write, remote read and query API, and records the
//! node's own metrics.

mod history;
mod query;
mod remote_read;
mod remote_write;
mod server;

pub use remote_write::fuzz_remote_write;

use stead_module::{Failure, Host, Manifest, Module, async_trait};

const NAME: &str = "timeseries";

/// Writes and queries the time series of databases. Register it after the `models` module.
pub struct TimeSeriesModule;

#[async_trait]
impl Module for TimeSeriesModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "InfluxDB line protocol and the Prometheus APIs")
            .listen("http", 8086)
            .routes([history::route()])
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let server = server::Server::new(host)?;
        history::start(host)?;
        host.serve(
            NAME,
            stead_module::net::serve(host.listener()?, server, host.listen_options(), host.runtime()),
        );
        Ok(())
    }
}
