//! The running installers that report to this member. They are not in the log, because anyone can start one.

use crate::protocol::{Order, Phase, Reply, Report};
use crate::state::{Snapshot, Stage};
use crate::{Netboot, joining};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::Host;
use stead_module::state::StateError;
use tokio::time::Instant;

/// An installer that has not reported for this long is forgotten, with any order that it has not fetched.
const EXPIRY: Duration = Duration::from_secs(60);
/// A machine that reboots has several until the old ones expire.
const MAX_PER_MACHINE: usize = 4;
pub const RPC_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Serialize, Deserialize)]
pub struct Installer {
    /// Its public key.
    pub node: String,
    pub machine: String,
    pub report: Report,
    pub idle_ms: u64,
}

impl Installer {
    pub fn is_busy(&self) -> bool {
        matches!(self.report.phase, Phase::Installing(_) | Phase::Installed)
    }
}

pub struct Entry {
    installer: Installer,
    seen: Instant,
    order: Option<Order>,
}

/// By public key.
pub type Installers = BTreeMap<String, Entry>;

stead_module::requests! {
    NetbootInstallers -> Vec<Installer>;
    pub NetbootOrder { node: String, order: Order } -> ();
}

pub fn start(netboot: &Arc<Netboot>) {
    let host = &netboot.host;
    host.handle(netboot, |netboot, NetbootInstallers| async move { Ok(netboot.local_installers()) });
    host.handle(netboot, |netboot, NetbootOrder { node, mut order }| async move {
        // The installer can reach this member, which may not be true of the one that took the approval.
        order.ticket = joining::ticket(&netboot.host).await?;
        let mut installers = netboot.installers.lock();
        let entry = installers.get_mut(&node).ok_or("the installer has stopped reporting")?;
        if entry.installer.is_busy() {
            return Err("the machine is already being installed".into());
        }
        entry.installer.report.phase = Phase::Installing("starting".into());
        entry.order = Some(order);
        Ok(())
    });
}

/// The installers at all members, each with the member that it reports to. The most recently seen come first.
pub async fn all(host: &Host) -> Vec<(NodeId, Installer)> {
    let mut all = Vec::new();
    for (member, installers) in host.request_all(&NetbootInstallers, RPC_TIMEOUT).await {
        all.extend(installers.into_iter().flatten().map(|installer| (member.clone(), installer)));
    }
    all.sort_by_key(|(_, installer)| installer.idle_ms);
    all
}

impl Netboot {
    pub fn local_installers(&self) -> Vec<Installer> {
        let mut installers = self.installers.lock();
        installers.retain(|_, entry| entry.seen.elapsed() < EXPIRY);
        let describe = |entry: &Entry| Installer {
            idle_ms: entry.seen.elapsed().as_millis() as u64,
            ..entry.installer.clone()
        };
        installers.values().map(describe).collect()
    }

    /// Handles a report that is authenticated as coming from `node`.
    pub async fn on_report(&self, node: &str, report: Report) -> Result<Reply, StateError> {
        let (state, macs) = (Snapshot::read(&self.host).await?, &report.hardware.macs);
        let Some(machine) = state.machines.iter().find(|machine| macs.contains(&machine.mac)) else {
            let mac = macs.first().map_or("MAC".into(), ToString::to_string);
            return Ok(Reply::Refused(format!(
                "This machine is not listed. On a member, run: stead netboot add NAME --mac {mac}"
            )));
        };
        if report.phase == Phase::Installed && machine.is_approved_for(node) {
            if machine.stage == Stage::Approved {
                state.advance(&self.host, machine, Stage::Installed).await?;
            }
            self.installers.lock().remove(node);
            return Ok(Reply::Reboot);
        }
        if !machine.may_boot() || report.phase == Phase::Installed {
            return Ok(Reply::Refused(format!(
                "This machine is installed. To install it again, run `stead netboot remove {0}`, add it again, and reboot.",
                machine.name
            )));
        }
        Ok(self.record(Installer { node: node.into(), machine: machine.name.clone(), report, idle_ms: 0 }))
    }

    fn record(&self, mut installer: Installer) -> Reply {
        let mut others = self.local_installers();
        others.retain(|other| other.machine == installer.machine && other.node != installer.node);
        if others.len() >= MAX_PER_MACHINE {
            return Reply::Refused("Too many installers report this machine's address. Retrying.".into());
        }
        let mut installers = self.installers.lock();
        // The order is repeated until the installer reports that it has started it.
        let order = installers.remove(&installer.node).and_then(|entry| entry.order);
        let order = order.filter(|order| installer.report.order.as_ref() != Some(&order.id));
        if order.is_some() {
            installer.report.phase = Phase::Installing("starting".into());
        }
        let reply = order.clone().map_or(Reply::Wait, |order| Reply::Install(Box::new(order)));
        let seen = Instant::now();
        installers.insert(installer.node.clone(), Entry { installer, seen, order });
        reply
    }
}
