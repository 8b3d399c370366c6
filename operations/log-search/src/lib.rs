//! Searches the recent logs of all nodes and their workloads.
//!
//! Each node keeps its own lines, and a search asks all members. Nothing is replicated, so it needs
//! no quorum.

mod buffer;
mod cli;
mod search;

pub use buffer::record;

use std::sync::Arc;
use stead_cli::{Commands, Group};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};

/// Holds the buffer between a clean stop and the next start.
const SAVED_FILE: &str = "recent-log.json";

/// The `logs` module. The program passes its tracing events to [`record`].
pub struct LogsModule;

#[async_trait]
impl Module for LogsModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("logs", "Searches the logs of nodes and apps")
            .always_on()
            .routes([search::route()])
            .declare(Commands::new(cli::run).group(Group::Monitoring))
            .declare(ConsolePage { title: "Logs", icon: "log", script: include_str!("../console.js") })
            .declare(ConsoleNeeds("may_manage_cluster"))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let path = host.data().join(SAVED_FILE);
        stead_runtime::blocking(move || buffer::load(&path)).await;
        host.handle(&(), |(), request: search::NodeLogSearch| async move { Ok(buffer::search(&request)) });
        host.provide(Arc::new(search::Logs(host.clone())));
        Ok(())
    }

    async fn stop(&self, host: &Host) {
        let path = host.data().join(SAVED_FILE);
        if let Err(error) = stead_runtime::blocking(move || buffer::save(&path)).await {
            tracing::debug!(%error, "cannot save the recent log");
        }
    }
}
