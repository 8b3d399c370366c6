//! Leases the devices of a deployment. The `devices` module finds and attaches them.

use crate::submit::check_fit;
use crate::{Scheduler, Snapshot, homes};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stead_module::codes::Code;
use stead_module::{Failure, async_trait};
use stead_workload::{Deployment, Inventory, Kind, Lease, LeaseError, Revision, leases_of, unleased_paths};
use tokio::time::{Instant, sleep};

/// Another workload holds a device.
pub const DEVICE_IN_USE: Code = Code(920);
/// A name matches no device, or several.
pub const DEVICE_NOT_FOUND: Code = Code(921);
/// Long enough for a failed node to count as offline.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(20);
const INVENTORY_RETRY: Duration = Duration::from_millis(500);

/// A device that is ready on this node.
#[derive(Default)]
pub struct Attachment {
    /// Its device files, by their usual paths, in the order of
    /// [`Device::files`](stead_workload::Device::files).
    pub files: Vec<String>,
    /// The actual path of each file.
    pub paths: BTreeMap<String, String>,
    /// One line that identifies this connection of the device, also after a restart of the node.
    pub token: String,
}

/// Finds devices, and makes them available on this node. Provide it as `Box<dyn DeviceProvider>`.
#[async_trait]
pub trait DeviceProvider: Send + Sync {
    /// Asks all nodes for their devices, and where these paths lead.
    async fn inventory(&self, paths: BTreeSet<String>) -> Inventory;

    /// Makes a lease's device available to an instance. It can be repeated. The error is the reason to wait.
    async fn attach(&self, instance: &str, lease: &Lease) -> Result<Attachment, String>;

    /// Whether the device is still connected as it was when [`Self::attach`] returned this token.
    fn is_attached(&self, token: &str) -> bool;

    /// Returns the devices of an instance that has ended to their own drivers.
    async fn release(&self, instance: &str, tokens: Vec<String>);
}

fn in_use(message: String) -> Failure {
    Failure::new(DEVICE_IN_USE, message)
        .next("remove the device from its holder first; see `stead device list`")
}

/// Without the report of an online node, a path to one of its devices would get no lease.
async fn complete_inventory(
    provider: &dyn DeviceProvider,
    paths: BTreeSet<String>,
) -> Result<Inventory, Failure> {
    let deadline = Instant::now() + INVENTORY_TIMEOUT;
    loop {
        let inventory = provider.inventory(paths.clone()).await;
        match inventory.slow.first() {
            None => return Ok(inventory),
            Some(_) if Instant::now() < deadline => sleep(INVENTORY_RETRY).await,
            Some(node) => {
                let message = format!("node {node} did not report its devices in time");
                return Err(Failure::new(crate::NO_NODE, message).next("repeat the command"));
            }
        }
    }
}

impl Snapshot {
    /// All leases on devices.
    pub fn leases(&self) -> Vec<Lease> {
        leases_of(self.active())
    }

    /// The paths in `/dev` that services open without a lease.
    pub fn unleased_paths(&self) -> BTreeSet<String> {
        let services = self.active().flat_map(|workload| workload.services_in_use());
        let paths = services.flat_map(|(_, service)| unleased_paths(service));
        paths.cloned().collect()
    }

    /// Fails if another workload has a lease on one of the revision's devices.
    pub(crate) fn check_leases(&self, kind: Kind, name: &str, revision: &Revision) -> Result<(), Failure> {
        for other in self.active().filter(|one| (one.kind, one.name.as_str()) != (kind, name)) {
            for (service, held) in other.services_in_use() {
                let mut own = revision.services.values();
                if let Some(id) = own.find_map(|own| own.needs.common_device(&held.needs)) {
                    let holder = format!("{} {} (service {service})", other.kind, other.name);
                    return Err(in_use(format!("device {id} is in use by {holder}")));
                }
            }
        }
        Ok(())
    }
}

impl Scheduler {
    pub(crate) fn device_provider(&self) -> Option<Arc<Box<dyn DeviceProvider>>> {
        self.host.registry().service()
    }

    /// Adds the leases of a normalized deployment. They take effect when its revision is committed.
    ///
    /// `replaced` is passed to [`Inventory::lease`]. Returns why nodes cannot use USB/IP, which may explain why no node fits.
    pub(crate) async fn lease_devices(
        &self,
        kind: Kind,
        name: &str,
        deployment: &mut Deployment,
        replaced: &BTreeSet<String>,
    ) -> Result<Vec<String>, Failure> {
        deployment.clear_leases();
        let names = deployment.device_names();
        let Some(provider) = self.device_provider().filter(|_| !names.is_empty()) else {
            return Ok(Vec::new());
        };
        let state = self.current().await?;
        let inventory = complete_inventory(&**provider, &names | &state.unleased_paths()).await?;
        let (own, others): (Vec<_>, Vec<_>) =
            state.active().partition(|one| one.kind == kind && one.name == name);
        let leased = inventory.lease(deployment, own.first().copied(), &others, replaced);
        leased.map_err(|error| match error {
            LeaseError::InUse(message) => in_use(message),
            LeaseError::NotFound(message) => {
                Failure::new(DEVICE_NOT_FOUND, message).next("use an id from `stead device list`")
            }
            LeaseError::Invalid(message) => crate::invalid(message),
        })?;
        let has_leases = deployment.options().any(|(_, one)| !one.leases.is_empty());
        let may_need_usbip = has_leases && inventory.nodes.len() > 1;
        Ok(inventory.usbip_problems().filter(|_| may_need_usbip).collect())
    }

    /// Leases the devices that an app opens without a lease, in the services that its update replaces anyway.
    /// The hashes must be filled in.
    pub(crate) async fn lease_replaced(
        self: &Arc<Self>,
        app: &str,
        deployment: &mut Deployment,
    ) -> Result<(), Failure> {
        let state = self.current().await?;
        let Ok(previous) = state.find(Kind::App, app) else {
            return Ok(());
        };
        let replaced = deployment.replaced_without_lease(previous);
        if replaced.is_empty() {
            return Ok(());
        }

        let mut leased = deployment.clone();
        let attempt = async {
            self.lease_devices(Kind::App, app, &mut leased, &replaced).await?;
            let nodes = self.survey(homes::probes(&leased)).await.nodes;
            check_fit(Kind::App, &leased, &nodes)
        };
        // The path may mean another device on each node. Such an app works without a lease, so its update continues.
        if let Err(failure) = attempt.await {
            tracing::warn!(app, error = failure.message, "cannot lease the app's devices");
            return Ok(());
        }

        self.hash(&mut leased);
        *deployment = leased;
        Ok(())
    }
}
