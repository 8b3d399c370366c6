//! Serves a USB device of this node to the node that runs its lease holder.

use crate::service::Devices;
use crate::sysfs::Found;
use crate::tunnel::Tunnel;
use crate::usbip::{self, Address};
use std::collections::btree_map::Entry;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stead_engine::ignore_missing;
use stead_engine::try_list;
use stead_runtime::blocking;
use stead_workload::Lease;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

const LEASE_POLL: Duration = Duration::from_secs(1);
const RESET_POLL: Duration = Duration::from_millis(100);
const RESET_TIMEOUT: Duration = Duration::from_secs(5);

stead_module::requests! {
    /// Starts a tunnel to the node that, according to the log, runs the instance. Errors complete "node NAME
    /// ...".
    pub DeviceExport { instance: String, lease: String, session: String } -> Address;
}

type Reply = oneshot::Sender<Result<Address, String>>;

pub async fn handle(devices: Arc<Devices>, request: DeviceExport) -> Result<Address, String> {
    let lease = Lease::parse(&request.lease).ok_or("received an invalid lease")?;
    // An old view could give the device to an instance that has been replaced.
    let current = devices.scheduler.current().await;
    current.map_err(|failure| format!("cannot check the lease: {}", failure.message))?;
    let refused = |reason| format!("refuses, because the device {reason}");
    let peer = devices.check_holder(&request.instance, &lease).map_err(refused)?;
    let (_, device) = devices.locate(&lease).await.map_err(refused)?;
    let found = devices.local(&device.location).await.filter(|_| device.is_exportable());
    let found = found.ok_or("no longer has it")?;
    usbip::load(&devices.machine, usbip::EXPORTER).await?;
    match devices.exports.lock().entry(device.location.clone()) {
        Entry::Vacant(entry) => entry.insert(device),
        Entry::Occupied(_) => return Err("is still ending its previous connection".into()),
    };
    // The request can be cancelled, but the device must always return to its driver.
    let ((reply, response), this) = (oneshot::channel(), devices.clone());
    devices.host.spawn("USB export", async move {
        let tunnel = Tunnel::open(&this, &request.session, &peer);
        this.serve(&found, tunnel, (request.instance.as_str(), &lease), reply).await;
        let reset = async {
            while usbip::is_serving(&found.directory) {
                sleep(RESET_POLL).await;
            }
        };
        let _ = timeout(RESET_TIMEOUT, reset).await;
        this.release_port(found.device.port.clone()).await;
        this.exports.lock().remove(&found.device.location);
    });
    response.await.map_err(|_| "is stopping")?
}

impl Devices {
    /// Has an empty file for each exported port, so that a node can release them after a crash.
    fn records(&self) -> PathBuf {
        self.host.data().join("compute/usb-exports")
    }

    async fn serve(&self, found: &Found, tunnel: Tunnel, (instance, lease): (&str, &Lease), reply: Reply) {
        let (machine, device, records) = (self.machine.clone(), found.clone(), self.records());
        let exported = blocking(move || {
            std::fs::create_dir_all(&records)?;
            std::fs::write(records.join(&device.device.port), "")?;
            usbip::export(&machine, &device)
        });
        let (socket, address) = match exported.await {
            Ok(exported) => exported,
            Err(error) => return drop(reply.send(Err(format!("cannot export it: {error}")))),
        };
        // Without an importer, the tunnel's first heartbeat fails.
        let _ = reply.send(Ok(address));
        tracing::info!(device = lease.id, instance, "exported a USB device");
        let lease_ended = async {
            while self.check_holder(instance, lease).is_ok() {
                sleep(LEASE_POLL).await;
            }
        };
        let reason = tokio::select! {
            result = tunnel.run(socket) => {
                result.err().map_or("it was disconnected".into(), |error| error.to_string())
            }
            () = lease_ended => "its holder has ended".to_owned(),
        };
        tracing::info!(device = lease.id, reason, "stopped exporting a USB device");
    }

    async fn release_port(&self, port: String) {
        let (machine, record) = (self.machine.clone(), self.records().join(&port));
        let released: io::Result<()> = blocking(move || {
            usbip::unexport(&machine, &port)?;
            ignore_missing(std::fs::remove_file(record))
        })
        .await;
        released.unwrap_or_else(|error| tracing::warn!(%error, "cannot return a USB device to its driver"));
    }

    /// Returns all exported devices to their drivers. No tunnel may be running.
    pub async fn release_recorded(&self) {
        let ports = try_list(&self.records())
            .inspect_err(|error| tracing::warn!(%error, "cannot list the exported USB devices"))
            .unwrap_or_default();
        for port in ports {
            self.release_port(port).await;
        }
    }
}
