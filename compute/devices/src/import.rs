//! Attaches another node's USB device to this one.

use crate::export::DeviceExport;
use crate::service::Devices;
use crate::sysfs::Found;
use crate::tunnel::Tunnel;
use crate::usbip;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::MemberError;
use stead_runtime::{TaskKind, blocking};
use stead_workload::{Device, Lease, NodeDevices};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

const EXPORT_TIMEOUT: Duration = Duration::from_secs(30);
const ENUMERATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for udev to load a driver. Some devices have none.
const DRIVER_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(200);

/// An attached device. Dropping it unplugs the device.
pub struct Import {
    /// The id in its lease.
    pub id: String,
    /// Its location on its own node.
    pub location: String,
    pub directory: PathBuf,
    tunnel: AbortOnDropHandle<()>,
}

impl Import {
    pub fn is_connected(&self) -> bool {
        !self.tunnel.is_finished() && self.directory.exists()
    }
}

impl Devices {
    /// The error completes "device ID ...".
    pub async fn import(
        self: &Arc<Self>,
        instance: &str,
        lease: &Lease,
        (owner, device): (NodeDevices, Device),
    ) -> Result<Import, String> {
        let failed = |problem: String| format!("is on node {}, but {problem}", owner.name);
        if !device.is_exportable() {
            return Err(failed("only whole USB devices can be attached from another node".into()));
        }
        let loaded = usbip::load(&self.machine, usbip::IMPORTER).await;
        loaded.map_err(|problem| failed(format!("the instance's node {problem}")))?;
        let request = DeviceExport {
            instance: instance.to_owned(),
            lease: lease.to_string(),
            session: hex::encode(self.host.context().rng.bytes::<16>()),
        };
        let tunnel = Tunnel::open(self, &request.session, &owner.node);
        let address = self.host.request(&NodeId(owner.node.clone()), &request, EXPORT_TIMEOUT).await;
        let address = address.map_err(|error| match error {
            MemberError::Failed(problem) => failed(format!("that node {problem}")),
            other => failed(other.to_string()),
        })?;
        let (machine, choosing_port) = (self.machine.clone(), self.ports.lock().await);
        let attached = blocking(move || usbip::import(&machine, address)).await;
        drop(choosing_port);
        let (socket, port) = attached.map_err(|error| failed(format!("USB/IP failed: {error}")))?;
        let (id, disconnects) = (lease.id.clone(), self.monitor.disconnects.clone());
        let mut stop = self.host.tasks().shutdown_signal();
        let task = self.host.tasks().spawn(TaskKind::Background, "USB import", async move {
            let result = tokio::select! {
                result = tunnel.run(socket) => result,
                () = stop.wait() => return,
            };
            let reason = result.err().map_or("the kernel detached it".into(), |error| error.to_string());
            tracing::warn!(device = id, reason, "lost a USB device of another node");
            disconnects.inc();
        });
        let tunnel = AbortOnDropHandle::new(task);
        let directory = self.enumerated(&port, &tunnel).await;
        Ok(Import {
            id: lease.id.clone(),
            location: device.location,
            directory: directory.ok_or_else(|| failed("it did not respond through USB/IP".into()))?,
            tunnel,
        })
    }

    /// Waits until the kernel has configured the device at a virtual port, and a driver has created its
    /// files.
    async fn enumerated(&self, port: &str, tunnel: &AbortOnDropHandle<()>) -> Option<PathBuf> {
        let (began, mut configured) = (Instant::now(), None);
        while !tunnel.is_finished() && began.elapsed() < ENUMERATION_TIMEOUT {
            sleep(POLL).await;
            let (machine, port) = (self.machine.clone(), port.to_owned());
            let read = move || Some(Found::usb(&usbip::imported(&machine, &port)?, &machine.node));
            if let Some(found) = blocking(read).await {
                let waited = configured.get_or_insert_with(Instant::now).elapsed();
                if found.device.files.len() > 1 || waited >= DRIVER_TIMEOUT {
                    // The drivers of further interfaces follow the first.
                    sleep(POLL).await;
                    return Some(found.directory);
                }
            }
        }
        None
    }
}
