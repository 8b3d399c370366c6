//! The worker that follows the log and the settings, and updates this node's interface.

use crate::devices::{self, ServerKey, Status};
use crate::interface::{Interface, Plan};
use crate::monitor::Monitor;
use crate::networks::{Networks, member_addresses};
use crate::settings::Settings;
use crate::{NAME, PROGRAMS};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use stead_accounts::{Directory, Result};
use stead_engine::programs;
use stead_event::Tenant;
use stead_module::settings::Watch;
use stead_module::{Failure, Host};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until};

/// The interval of lease renewals, retries and statistics.
const RENEWAL: Duration = Duration::from_secs(5);
/// Limits the updates while the system log is busy.
const MIN_INTERVAL: Duration = Duration::from_millis(200);
const MEMBERS_INTERVAL: Duration = Duration::from_secs(10);

type Members = BTreeSet<Ipv4Addr>;

pub struct Server {
    host: Host,
    monitor: Arc<Monitor>,
    /// `None` once the module has stopped.
    interface: Mutex<Option<Interface>>,
}

impl Server {
    pub fn start(host: &Host) -> Result<(), Failure> {
        let server = Arc::new(Self {
            host: host.clone(),
            monitor: Monitor::start(host),
            interface: Mutex::new(Some(Interface::new(&host.context().node))),
        });
        host.provide(server.clone());
        // Listing the members waits for the leader, which must not delay a renewal.
        let ((sender, members), own) = (watch::channel(Members::new()), host.clone());
        host.spawn("vpn-members", async move {
            while sender.send(member_addresses(&own).await).is_ok() {
                sleep(MEMBERS_INTERVAL).await;
            }
        });
        host.spawn(NAME, server.run(host.watch_settings()?, members));
        Ok(())
    }

    pub async fn stop(&self) {
        let interface = self.interface.lock().await.take();
        if let Some(mut interface) = interface.filter(|_| programs::missing(&PROGRAMS).is_none())
            && let Err(error) = interface.remove().await
        {
            tracing::warn!(%error, "cannot remove the VPN interface");
        }
    }

    async fn run(self: Arc<Self>, mut settings: Watch<Settings>, mut members: watch::Receiver<Members>) {
        let (context, system, mut renewal) = (self.host.context(), Tenant::system(), Instant::now());
        loop {
            let (position, is_due) = (context.views.position(&system), renewal <= Instant::now());
            if is_due {
                renewal = Instant::now() + RENEWAL;
            }
            let addresses = members.borrow_and_update().clone();
            self.monitor.set_outcome(self.update(&addresses, is_due).await);
            sleep(MIN_INTERVAL).await;
            tokio::select! {
                () = sleep_until(renewal) => {}
                _ = context.tail.wait_past(&system, position) => {}
                _ = settings.changed() => {}
                Ok(()) = members.changed() => {}
            }
        }
    }

    /// Returns the number of admitted devices. After any failure, the node admits none.
    async fn update(&self, members: &Members, is_due: bool) -> Result<usize, String> {
        if let Some(lack) = programs::missing(&PROGRAMS) {
            return Err(format!("this node {lack}"));
        }
        let mut interface = self.interface.lock().await;
        let interface = interface.as_mut().ok_or("the module has stopped")?;
        let outcome = match self.plan(members) {
            Ok(Some(plan)) if !is_due && interface.has_applied(&plan) => Ok(plan.peers.len()),
            Ok(Some(plan)) => match interface.apply(&plan).await {
                Ok(()) => Ok(plan.peers.len()),
                Err(error) => Err(format!("cannot set up the VPN interface: {error}")),
            },
            Ok(None) => Ok(0),
            Err(error) => Err(error.body.detail),
        };
        if matches!(outcome, Ok(0) | Err(_)) {
            let removed = interface.remove().await;
            removed.map_err(|error| format!("cannot remove the VPN interface: {error}"))?;
        } else if is_due {
            self.monitor.read_usage(&interface.name).await;
        }
        outcome
    }

    /// `None` without an active device.
    fn plan(&self, members: &Members) -> Result<Option<Plan>> {
        let (host, settings) = (&self.host, self.host.settings::<Settings>()?);
        let (rows, now) = (Directory::of_module(&host.context().views, NAME)?, host.context().now());
        let mut active = devices::with_owners(host, &rows)?;
        active.retain(|(device, owner)| device.status(owner, settings.network, now) == Status::Active);
        let Some(server) = ServerKey::read(&rows)?.filter(|_| !active.is_empty()) else {
            return Ok(None);
        };
        let peers = active.into_iter().map(|(device, _)| (device.public_key, device.address));
        Ok(Some(Plan {
            private_key: server.open(host)?.private_key(),
            port: settings.port,
            networks: Networks::read(host, &settings, members)?,
            peers: BTreeMap::from_iter(peers),
        }))
    }
}
