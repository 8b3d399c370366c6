//! Reports whether the disks and the swap of a node are encrypted.
//!
//! It reads only `/proc` and `/sys`, so it needs neither root nor device files. A result is information, and
//! affects the node's health only with `encryption.required`.

mod devices;
mod finding;
mod mounts;
mod report;
mod system;
#[cfg(test)]
mod tests;

pub use mounts::fuzz;
pub use report::{CHECK, Disk, checks};

use parking_lot::Mutex;
use report::Item;
use std::sync::Arc;
use std::time::Duration;
use stead_block::DirectoryState;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::codes::{Code, Page};
use stead_module::{Failure, Host, Manifest, Module, async_trait};
use stead_runtime::Threads;

const INTERVAL: Duration = Duration::from_secs(30);
/// An unresponsive network file system blocks the inspection.
const TIMEOUT: Duration = Duration::from_secs(5);

const NOT_ENCRYPTED: Page = Page {
    code: Code(930),
    title: "Disk is not encrypted",
    meaning: "encryption.required is set, and a disk or the swap is not encrypted, or Stead cannot tell.",
    next: "run `stead doctor` on that node, and see `stead guide encrypting-disks`",
};

stead_module::settings! {
    /// Disk encryption.
    struct Settings in "encryption" {
        /// Makes a node degraded unless its disks and its swap are known to be encrypted
        /// ([monitoring.md](monitoring.md#disk-encryption)). It does not encrypt anything.
        live required: bool = false;
    }
}

/// The `encryption` module.
pub struct EncryptionModule;

#[async_trait]
impl Module for EncryptionModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("encryption", "Reports which disks are encrypted")
            .always_on()
            .settings::<Settings>()
            .error_page(NOT_ENCRYPTED)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let states = Family::<[(&str, String); 2], Gauge>::default();
        host.context().metrics.register(host.name(), |registry| {
            registry.register("state", "1 for the state of each directory, and of swap", states.clone());
        });
        let latest = Arc::new(Mutex::new(inspect(host).await));
        let (node, items) = (host.clone(), latest.clone());
        host.spawn("encryption", async move {
            loop {
                states.clear();
                for item in items.lock().iter() {
                    let state = item.finding.state.to_string().replace(' ', "_");
                    states.get_or_create(&[("path", item.subject.clone()), ("state", state)]).set(1);
                }
                tokio::time::sleep(INTERVAL).await;
                let found = inspect(&node).await;
                *items.lock() = found;
            }
        });
        let node = host.clone();
        host.health_check(move || {
            let required = node.settings::<Settings>().is_ok_and(|settings| settings.required);
            let check = |item: &Item| (NOT_ENCRYPTED.code, item.check(required));
            latest.lock().iter().map(check).collect()
        });
        Ok(())
    }
}

async fn inspect(host: &Host) -> Vec<Item> {
    static THREADS: Threads = Threads::new(4);
    let (data, store) = (host.data().to_owned(), host.context().store.clone());
    let work = THREADS.run(move || {
        let disks = store.directories().into_iter().map(|directory| {
            let is_online = !matches!(directory.state, DirectoryState::Offline | DirectoryState::Failed);
            Disk::new(directory.path, is_online)
        });
        report::inspect(&system::System::new("/"), &data, &Vec::from_iter(disks))
    });
    let found = tokio::time::timeout(TIMEOUT, work).await;
    found.unwrap_or_else(|_| vec![Item::timed_out(host.data())])
}
