//! The health check, the metrics, and each device's last handshake and traffic.

use crate::settings::Settings;
use crate::{NAME, UNAVAILABLE};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_engine::programs::run;
use stead_metrics::prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use stead_module::health::{self, Check};
use stead_module::text::count;
use stead_module::{Host, MemberError};

/// WireGuard discards a session after this time, and a connected device renews it earlier.
const SESSION_SECS: i64 = 180;
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

/// WireGuard's counters of one device, from the node's point of view.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Usage {
    /// In Unix time, or 0.
    pub handshake_secs: i64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

/// By public key.
pub type Usages = BTreeMap<String, Usage>;

stead_module::requests! {
    VpnUsage -> Usages;
}

pub struct Monitor {
    host: Host,
    outcome: Mutex<Option<Result<usize, String>>>,
    usages: Mutex<Usages>,
    devices: Gauge,
    connected: Gauge,
    received: Counter,
    sent: Counter,
}

impl Monitor {
    pub fn start(host: &Host) -> Arc<Self> {
        let monitor = Arc::new(Self {
            host: host.clone(),
            outcome: Mutex::default(),
            usages: Mutex::default(),
            devices: Gauge::default(),
            connected: Gauge::default(),
            received: Counter::default(),
            sent: Counter::default(),
        });
        host.context().metrics.register(NAME, |registry| {
            registry.register("devices", "Devices that this node admits", monitor.devices.clone());
            registry.register(
                "connected_devices",
                "Devices with a handshake on this node in the last three minutes",
                monitor.connected.clone(),
            );
            registry.register("received_bytes", "Bytes received from devices", monitor.received.clone());
            registry.register("sent_bytes", "Bytes sent to devices", monitor.sent.clone());
        });
        host.handle(&monitor, |monitor, VpnUsage| async move { Ok(monitor.usages.lock().clone()) });
        let this = monitor.clone();
        host.health_check(move || Vec::from_iter(this.check().map(|check| (UNAVAILABLE, check))));
        monitor
    }

    fn check(&self) -> Option<Check> {
        let (outcome, settings) = (self.outcome.lock().clone()?, self.host.settings::<Settings>().ok()?);
        Some(match outcome {
            Err(problem) => health::warn(NAME, problem, "see docs/reference/networking.md"),
            Ok(_) if settings.endpoint.is_none() => health::warn(
                NAME,
                "vpn.endpoint is not set, so no device can be added",
                "run `stead config set vpn.endpoint HOST:PORT`",
            ),
            Ok(0) => health::ok(NAME, "no active devices"),
            Ok(devices) => {
                let devices = count(devices as u64, "device");
                health::ok(NAME, format!("admits {devices} on UDP port {}", settings.port))
            }
        })
    }

    /// Records the number of admitted devices, or the reason why there are none.
    pub fn set_outcome(&self, outcome: Result<usize, String>) {
        let devices = outcome.clone().unwrap_or(0);
        self.devices.set(devices as i64);
        if devices == 0 {
            self.set_usages(Usages::new());
        }
        *self.outcome.lock() = Some(outcome);
    }

    pub async fn read_usage(&self, interface: &str) {
        let peer = |line: &str| match Vec::from_iter(line.split('\t'))[..] {
            [key, _, _, _, handshake, received, sent, _] => {
                let usage = Usage {
                    handshake_secs: handshake.parse().ok()?,
                    received_bytes: received.parse().ok()?,
                    sent_bytes: sent.parse().ok()?,
                };
                Some((key.to_owned(), usage))
            }
            _ => None,
        };
        match run("wg", &[&"show", &interface, &"dump"]).await {
            // The first line describes the interface, and has its private key.
            Ok(dump) => self.set_usages(dump.lines().skip(1).filter_map(peer).collect()),
            Err(error) => tracing::debug!(%error, "cannot read the VPN's statistics"),
        }
    }

    fn set_usages(&self, new: Usages) {
        let (mut usages, now) = (self.usages.lock(), self.host.context().now().as_secs());
        for (key, usage) in &new {
            let old = usages.get(key).copied().unwrap_or_default();
            self.received.inc_by(usage.received_bytes.saturating_sub(old.received_bytes));
            self.sent.inc_by(usage.sent_bytes.saturating_sub(old.sent_bytes));
        }
        let connected = new.values().filter(|usage| now - usage.handshake_secs < SESSION_SECS);
        self.connected.set(connected.count() as i64);
        *usages = new;
    }
}

/// The usage on all nodes together, and the number of nodes that did not respond.
pub async fn cluster_usage(host: &Host) -> (Usages, usize) {
    let (mut totals, mut unavailable) = (Usages::new(), 0);
    for (_, response) in host.request_members(&VpnUsage, RPC_TIMEOUT).await {
        unavailable += usize::from(!matches!(response, Ok(_) | Err(MemberError::Unsupported)));
        for (key, usage) in response.unwrap_or_default() {
            let total = totals.entry(key).or_default();
            total.handshake_secs = total.handshake_secs.max(usage.handshake_secs);
            total.received_bytes += usage.received_bytes;
            total.sent_bytes += usage.sent_bytes;
        }
    }
    (totals, unavailable)
}
