//! Gives an instance its leased devices, and notices when one is disconnected.

use super::supervisor::{Assignment, StartError, Supervisor};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use stead_workload::{Lease, RAW_USB, Task, is_device_id};
use tokio::time::sleep;

const POLL: Duration = Duration::from_millis(500);
pub(super) const DISCONNECTED: &str = "its device was disconnected";

impl Supervisor {
    /// Has one [token](crate::Attachment::token) on each line.
    fn tokens_file(&self) -> PathBuf {
        self.container.directory.join("devices")
    }

    fn tokens(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.tokens_file()).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// After renumbering or a failover, a path without a lease may lead to the device of another workload.
    async fn check_unleased(
        &self,
        assignment: &Assignment,
        paths: BTreeSet<String>,
    ) -> Result<(), StartError> {
        let scheduler = &self.agent.scheduler;
        let state = scheduler.snapshot()?;
        let others = Vec::from_iter(state.active().filter(|one| one.id != assignment.workload.id));
        let leases = stead_workload::leases_of(others.iter().copied());
        let Some(provider) = scheduler.device_provider().filter(|_| !paths.is_empty() && !leases.is_empty())
        else {
            return Ok(());
        };
        let inventory = provider.inventory(paths).await;
        let own = inventory.nodes.iter().find(|report| report.node == scheduler.node());
        let own = own.ok_or_else(|| StartError::Waiting("its node has not listed its devices yet".into()))?;
        for (path, (location, _)) in &own.paths {
            // Only the node of an imported device can tell its id.
            let is_imported = !own.devices.iter().any(|device| device.overlaps(location));
            let is_leased = |lease: &&Lease| match inventory.find(lease, &leases) {
                Ok((_, device)) => device.overlaps(location),
                Err(_) => is_imported && lease.excludes(lease),
            };
            if let Some(Lease { id, .. }) = leases.iter().find(is_leased) {
                return Err(StartError::Waiting(format!(
                    "{path} is device {id}, which another workload has leased"
                )));
            }
        }
        Ok(())
    }

    /// Replaces the ids and paths that have a lease with the device files that they mean now.
    pub(super) async fn attach_devices(
        &self,
        assignment: &Assignment,
        task: &mut Task,
    ) -> Result<(), StartError> {
        let leases = &assignment.task.options.leases;
        let is_leased = |source: &String| leases.iter().any(|lease| lease.source == *source);
        task.devices.retain(|_, source| !is_leased(source));
        self.check_unleased(assignment, task.devices.values().cloned().collect()).await?;
        task.options.hardware.usb.clear();
        if leases.is_empty() {
            return Ok(());
        }
        let provider = self.agent.scheduler.device_provider();
        let provider =
            provider.ok_or_else(|| StartError::Waiting("its node does not run `devices`".into()))?;
        let mut tokens = String::new();
        for lease in leases {
            let waiting = |reason: &str| StartError::Waiting(format!("device {} {reason}", lease.id));
            let attached = provider.attach(&self.id, lease).await;
            let attached = attached.map_err(|reason| waiting(&reason))?;
            tokens += &format!("{}\n", attached.token);
            if task.machine.is_some() {
                let raw = attached.paths.iter().filter(|(file, _)| file.starts_with(RAW_USB));
                task.options.hardware.usb.extend(raw.map(|(_, path)| path.clone()));
                continue;
            }
            let entries = assignment.task.devices.iter();
            for (target, _) in entries.filter(|(_, source)| **source == lease.source) {
                if is_device_id(target) {
                    task.devices.extend(attached.paths.clone());
                    continue;
                }
                let file = lease.select(&attached.files, target);
                let (file, path) = file
                    .and_then(|file| attached.paths.get_key_value(file))
                    .ok_or_else(|| waiting("has no device file; its node may lack the driver"))?;
                task.devices.insert(target.clone(), path.clone());
                // libusb derives the path from the current bus and device numbers.
                if file.starts_with(RAW_USB) {
                    task.devices.insert(file.clone(), path.clone());
                }
            }
        }
        Ok(std::fs::write(self.tokens_file(), tokens)?)
    }

    /// Whether a device is disconnected. A process can see an unplug before sysfs shows it, so this waits first.
    pub(super) async fn has_lost_device(&self, assignment: &Assignment) -> bool {
        if assignment.task.options.leases.is_empty() {
            return false;
        }
        sleep(POLL).await;
        let provider = self.agent.scheduler.device_provider();
        provider.is_some_and(|provider| !self.tokens().iter().all(|token| provider.is_attached(token)))
    }

    /// Returns when a device is disconnected.
    pub(super) async fn device_failure(&self, assignment: &Assignment) {
        if assignment.task.options.leases.is_empty() {
            return std::future::pending().await;
        }
        while !self.has_lost_device(assignment).await {}
    }

    pub(super) async fn release_devices(&self) {
        if let Some(provider) = self.agent.scheduler.device_provider() {
            provider.release(&self.id, self.tokens()).await;
        }
    }
}
