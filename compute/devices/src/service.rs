//! The cluster's inventory, and the devices of this node's instances.

use crate::import::Import;
use crate::monitor::{self, Monitor};
use crate::sysfs::{self, Found, Machine};
use crate::tunnel::{self, Inbox};
use crate::{Settings, export, usbip};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_module::streams::Sessions;
use stead_module::{Failure, Host, async_trait};
use stead_runtime::blocking;
use stead_scheduler::{Attachment, DeviceProvider, Scheduler};
use stead_workload::{Device, Inventory, Kind, Lease, NodeDevices};

const SCAN_TIMEOUT: Duration = Duration::from_secs(2);

stead_module::requests! {
    /// Asks for a node's devices, and where these paths lead.
    DeviceScan(BTreeSet<String>) -> NodeDevices;
}

pub struct Devices {
    pub host: Host,
    pub scheduler: Arc<Scheduler>,
    pub machine: Machine,
    pub monitor: Monitor,
    excluded: Vec<String>,
    /// By session.
    pub inboxes: Sessions<Inbox>,
    /// By location, each exported device as it was before it lost its driver.
    pub exports: Mutex<BTreeMap<String, Device>>,
    /// By instance.
    pub imports: Mutex<BTreeMap<String, Vec<Import>>>,
    /// Held while an import chooses a virtual port.
    pub ports: tokio::sync::Mutex<()>,
    /// By instance, why its last attempt to attach a device failed.
    pub failures: Mutex<BTreeMap<String, String>>,
}

impl Devices {
    pub async fn start(host: &Host) -> Result<(), Failure> {
        let settings = host.settings::<Settings>()?;
        let devices = Arc::new(Self {
            host: host.clone(),
            scheduler: host.require()?,
            machine: Machine {
                root: settings.root.unwrap_or_else(|| "/".into()),
                node: host.context().node.0.clone(),
            },
            monitor: Monitor::default(),
            excluded: settings.exclude,
            inboxes: Sessions::default(),
            exports: Mutex::default(),
            imports: Mutex::default(),
            ports: Default::default(),
            failures: Mutex::default(),
        });
        devices.release_recorded().await;
        host.handle(&devices, |this, DeviceScan(paths)| async move {
            Ok(blocking(move || this.report(&paths)).await)
        });
        host.handle(&devices, export::handle);
        host.handle(&devices, tunnel::receive);
        monitor::start(&devices);
        host.provide::<Box<dyn DeviceProvider>>(Arc::new(Box::new(Provider(devices.clone()))));
        host.provide(devices);
        Ok(())
    }

    fn is_own(&self, found: &Found) -> bool {
        let device = &found.device;
        let names = |id: &String| device.overlaps(id) || device.id.split('.').next() == Some(id.as_str());
        !sysfs::is_imported(&found.directory) && !self.excluded.iter().any(names)
    }

    /// Blocking.
    fn report(&self, paths: &BTreeSet<String>) -> NodeDevices {
        let (all, mut report) = (self.machine.scan(), NodeDevices::default());
        for path in paths.iter().filter(|path| path.starts_with('/')) {
            let Some((found, role)) = self.machine.resolve(path, &all) else {
                continue;
            };
            let imports = self.imports.lock();
            let import = imports.values().flatten().find(|one| one.directory == found.directory);
            let own = self.is_own(found).then_some(&found.device.location);
            let location = import.map(|import| &import.location).or(own);
            report.paths.extend(location.map(|location| (path.clone(), (location.clone(), role))));
        }
        for Found { mut device, .. } in all.into_iter().filter(|found| self.is_own(found)) {
            device.kind = self.exports.lock().get(&device.location).map_or(device.kind, |old| old.kind);
            report.devices.push(device);
        }
        report.export_problem = usbip::problem(&self.machine, usbip::EXPORTER);
        report.import_problem = usbip::problem(&self.machine, usbip::IMPORTER);
        report
    }

    pub async fn inventory(&self, paths: BTreeSet<String>) -> Inventory {
        let (members, mut inventory) = (self.host.cluster().nodes().await, Inventory::default());
        for (node, response) in self.host.request_members(&DeviceScan(paths), SCAN_TIMEOUT).await {
            let member = members.iter().find(|one| one.node == node && !one.label.is_empty());
            let name = member.map_or_else(|| node.short().to_string(), |one| one.label.clone());
            match response {
                Ok(mut report) => {
                    (report.node, report.name) = (node.0, name);
                    inventory.nodes.push(report);
                }
                Err(error) => {
                    if matches!(error, stead_module::MemberError::Unreachable) {
                        inventory.slow.push(name.clone());
                    }
                    inventory.unavailable.push(name);
                }
            }
        }
        inventory.nodes.sort_by(|one, other| one.name.cmp(&other.name));
        inventory
    }

    /// The node and the device of a lease. The error completes "device ID ...".
    pub async fn locate(&self, lease: &Lease) -> Result<(NodeDevices, Device), &'static str> {
        let inventory = self.inventory(BTreeSet::new()).await;
        let leases =
            self.scheduler.snapshot().map_err(|_| "may be leased: the workloads are unreadable")?.leases();
        let (node, device) = inventory.find(lease, &leases)?;
        Ok((node.clone(), device.clone()))
    }

    pub async fn local(&self, location: &str) -> Option<Found> {
        let machine = self.machine.clone();
        let mut all = blocking(move || machine.scan()).await.into_iter();
        all.find(|found| found.device.location == location && self.is_own(found))
    }

    /// The kind and the node of a live instance that has this lease.
    fn holder(&self, id: &str, lease: &Lease) -> Option<(Kind, String)> {
        self.scheduler.snapshot().ok()?.active().find_map(|workload| {
            let mut live = workload.instances.iter().filter(|one| one.is_live());
            let instance = live.find(|one| workload.instance_id(one) == id)?;
            let leases = &workload.service_of(instance)?.needs.leases;
            leases.contains(lease).then(|| (workload.kind, instance.node.clone()))
        })
    }

    /// The node of an instance, if the log gives it this lease. The error completes "device ID ...".
    pub fn check_holder(&self, instance: &str, lease: &Lease) -> Result<String, &'static str> {
        let (_, node) = self.holder(instance, lease).ok_or("is not leased to this instance")?;
        Ok(node)
    }

    /// The device that an instance has already imported.
    async fn imported(&self, instance: &str, lease: &Lease) -> Option<Found> {
        let directory = {
            let mut imports = self.imports.lock();
            let own = imports.get_mut(instance)?;
            own.retain(Import::is_connected);
            own.iter().find(|import| import.id == lease.id)?.directory.clone()
        };
        let node = self.machine.node.clone();
        Some(blocking(move || Found::usb(&directory, &node)).await)
    }

    async fn connect(self: &Arc<Self>, instance: &str, lease: &Lease) -> Result<Found, String> {
        const GONE: &str = "was disconnected";
        let (kind, _) = self.holder(instance, lease).ok_or("is not leased to this instance")?;
        if let Some(found) = self.imported(instance, lease).await {
            return Ok(found);
        }
        let (owner, device) = self.locate(lease).await?;
        if owner.node != self.machine.node {
            let import = self.import(instance, lease, (owner, device)).await?;
            self.imports.lock().entry(instance.to_owned()).or_default().push(import);
            return Ok(self.imported(instance, lease).await.ok_or(GONE)?);
        }
        if self.exports.lock().keys().any(|location| device.overlaps(location)) {
            return Err("is still attached to another node".into());
        }
        let found = self.local(&device.location).await.ok_or(GONE)?;
        // QEMU takes the device from its driver.
        if kind == Kind::Vm {
            let checked = usbip::check_disks(&self.machine, &found);
            checked.map_err(|error| format!("cannot be passed through: {error}"))?;
        }
        Ok(found)
    }
}

struct Provider(Arc<Devices>);

#[async_trait]
impl DeviceProvider for Provider {
    async fn inventory(&self, paths: BTreeSet<String>) -> Inventory {
        self.0.inventory(paths).await
    }

    async fn attach(&self, instance: &str, lease: &Lease) -> Result<Attachment, String> {
        let connected = self.0.connect(instance, lease).await;
        match &connected {
            Ok(_) => self.0.failures.lock().remove(instance),
            Err(reason) => {
                self.0.failures.lock().insert(instance.to_owned(), format!("device {} {reason}", lease.id))
            }
        };
        let (found, mut attachment) = (connected?, Attachment::default());
        attachment.token = sysfs::token(&found.directory).ok_or("was disconnected")?;
        let path = |file: &String| (file.clone(), self.0.machine.path(file).display().to_string());
        attachment.paths = found.device.files.iter().map(path).collect();
        attachment.files = found.device.files;
        Ok(attachment)
    }

    fn is_attached(&self, token: &str) -> bool {
        sysfs::connected(token).is_some()
    }

    async fn release(&self, instance: &str, tokens: Vec<String>) {
        self.0.failures.lock().remove(instance);
        self.0.imports.lock().remove(instance);
        for token in tokens {
            let Some(directory) =
                sysfs::connected(&token).filter(|one| !sysfs::is_imported(one)).map(Path::to_owned)
            else {
                continue;
            };
            let machine = self.0.machine.clone();
            let restored = blocking(move || usbip::restore_drivers(&machine, &directory)).await;
            restored
                .unwrap_or_else(|error| tracing::warn!(%error, "cannot return a USB device to its driver"));
        }
    }
}
