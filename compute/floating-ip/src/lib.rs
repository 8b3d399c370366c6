//! A LAN address that one working node holds at a time.
//!
//! The address has the lifetime of the node's lease, and the kernel removes it when that ends. A node that is killed or
//! cut off therefore loses it before another one takes it.

use ipnet::Ipv4Net;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use stead_engine::programs::{self, ip};
use stead_module::codes::{Code, Page};
use stead_module::roles::{self, Fit, Lease, Need, Role, Standby, Tenure, Terms};
use stead_module::state::{EventKind, Schema, Table};
use stead_module::{Failure, Host, Manifest, Module, Requirement, async_trait, health};
use tokio::time::{Instant, sleep};

const NAME: &str = "floating-ip";
const PROBLEM: Code = Code(850);
const INTERVAL: Duration = Duration::from_secs(1);
/// A holder that fails to set the address for this long leaves it to the other nodes. It outlasts a previous lease.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which such a node is the last resort.
const QUARANTINE: Duration = Duration::from_secs(600);
/// Announcements are repeated, because switches and clients can miss one.
const ANNOUNCEMENTS: u32 = 5;
const PROGRAMS: [(&str, &str); 2] = [("ip", "iproute2"), ("arping", "iputils-arping")];
const HOLDER: Table<String> = Table::new("holder");
const TERMS: Terms = Terms {
    duration: Duration::from_secs(7),
    subject: NAME,
    holder: HOLDER,
    record: |transaction, node| transaction.append(NAME, &Claimed { node: node.0.clone() }),
};

stead_module::settings! {
    /// The floating address.
    struct Settings in "floating-ip" {
        /// An unused address in the nodes' LAN ([networking.md](networking.md#a-floating-address)).
        live address: Option<Ipv4Addr> = None, format("IPv4 address");
    }
}

#[derive(Serialize, Deserialize)]
struct Claimed {
    node: String,
}

impl EventKind for Claimed {
    const KIND: &'static str = "claimed";
}

stead_module::requests! {
    /// During an upgrade, a member of the previous release claims the address unless the holder confirms it.
    HoldsFloatingAddress -> bool;
}

/// The `floating-ip` module.
pub struct FloatingIpModule;

#[async_trait]
impl Module for FloatingIpModule {
    fn manifest(&self) -> Manifest {
        let page = Page {
            code: PROBLEM,
            title: "The floating address is unavailable",
            meaning: "This node cannot hold the address, or no node has it.",
            next: "set floating-ip.address to a free address in the LAN, and run the node as root",
        };
        let schema =
            Schema::new(1).on::<Claimed>(|tables, event| tables.put(&HOLDER, NAME, &event.data.node));
        Manifest::new(NAME, "Keeps one LAN address on a working node")
            .outbound()
            .sentences("", &[("claimed", "moved the floating IP address to node {node}")])
            .needs_keys()
            .declare(Requirement::Root)
            .declare(Requirement::Programs(PROGRAMS.into()))
            .settings::<Settings>()
            .state(schema)
            .declare(stead_module::log_archive::RoutineKinds(&["claimed"]))
            .error_page(page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let failed = Arc::new(Mutex::new(None));
        let described = (host.clone(), failed.clone());
        let lease = host.lease_role(TERMS, move || role(&described.0, *described.1.lock()));
        host.handle(&lease, |lease, HoldsFloatingAddress| async move { Ok(lease.is_claimed()) });

        let outcome = Arc::new(Mutex::new(None));
        let keeper = Keeper {
            host: host.clone(),
            lease,
            held: None,
            failing_since: None,
            failed,
            outcome: outcome.clone(),
        };
        host.health_check(move || {
            let check = |outcome: Result<String, String>| {
                outcome.map_or_else(
                    |problem| health::warn(NAME, problem, "see docs/reference/networking.md"),
                    |text| health::ok(NAME, text),
                )
            };
            Vec::from_iter(outcome.lock().clone().map(|outcome| (PROBLEM, check(outcome))))
        });
        host.spawn(NAME, keeper.run());
        Ok(())
    }
}

struct Keeper {
    host: Host,
    lease: Arc<Lease>,
    held: Option<Held>,
    failing_since: Option<Instant>,
    /// The last time at which this node had been failing for [`FAILURE_TIMEOUT`].
    failed: Arc<Mutex<Option<Instant>>>,
    outcome: Arc<Mutex<Option<Result<String, String>>>>,
}

/// The address, while the kernel may have it.
struct Held {
    /// The arguments of `ip address`.
    arguments: String,
    expires: Instant,
    renewals: u32,
    _tenure: Tenure,
}

fn role(host: &Host, failed: Option<Instant>) -> Option<Role> {
    let address = host.settings::<Settings>().ok()?.address?;
    let role = Role::new("floating address").needs(Need::Carries(roles::SMB));
    Some(match interface(address) {
        Ok(_) if failed.is_some_and(|failed| failed.elapsed() < QUARANTINE) => {
            role.limit(Fit::LastResort, "it has failed to set the address")
        }
        Ok(_) => role,
        Err(failure) => role.limit(Fit::Unable, failure.message),
    })
}

fn problem(message: impl ToString) -> Failure {
    Failure::new(PROBLEM, message.to_string())
}

/// The interface whose network has the address.
fn interface(address: Ipv4Addr) -> Result<String, Failure> {
    if let Some(lack) = programs::missing(&PROGRAMS) {
        return Err(problem(format!("this node {lack}")));
    }
    let interfaces = if_addrs::get_if_addrs().map_err(problem)?;
    let connected = interfaces.iter().filter(|interface| interface.is_oper_up());
    let networks = connected.filter_map(|interface| match (&interface.addr, interface.ip()) {
        (if_addrs::IfAddr::V4(own), IpAddr::V4(ip)) if own.prefixlen < 32 && !ip.is_loopback() => {
            Some((Ipv4Net::new(ip, own.prefixlen).ok()?, &interface.name))
        }
        _ => None,
    });
    match networks.into_iter().find(|(network, _)| network.contains(&address)) {
        Some((network, name))
            if ![network.addr(), network.network(), network.broadcast()].contains(&address) =>
        {
            Ok(name.clone())
        }
        Some(_) => Err(problem(format!("{address} is this node's own address, or not that of a host"))),
        None => Err(problem(format!("no connected network of this node has {address}"))),
    }
}

impl Keeper {
    async fn release(&mut self) {
        if let Some(held) = self.held.take() {
            tracing::info!(address = held.arguments, "releasing the floating address");
            // It may have expired already.
            let _ = ip(&format!("address delete {}", held.arguments)).await;
        }
    }

    async fn renew(&mut self, address: Ipv4Addr, interface: &str, tenure: Tenure) -> Result<(), Failure> {
        // As a /32, it never becomes the source address of this node's own connections.
        let arguments = format!("{address}/32 dev {interface}");
        let current =
            self.held.as_ref().filter(|held| held.arguments == arguments && Instant::now() < held.expires);
        let renewals = current.map_or(0, |held| held.renewals);

        let arping = |mode| {
            programs::command("arping", [mode, "-q", "-c1", "-w1", "-I", interface, &address.to_string()])
        };
        if renewals == 0 {
            self.release().await;
            if programs::output(&mut arping("-D"), "").await.is_err() {
                return Err(problem(format!("another machine answers at {address}")));
            }
        }

        // The kernel counts whole seconds, and the next holder waits longer than the fraction.
        let lifetime = tenure.remaining().as_secs_f64().ceil() as u64;
        if lifetime == 0 {
            return Err(problem(format!("this node's lease of {address} has ended")));
        }
        ip(&format!("address replace {arguments} valid_lft {lifetime} preferred_lft {lifetime}"))
            .await
            .map_err(problem)?;
        let expires = Instant::now() + Duration::from_secs(lifetime);
        self.held = Some(Held { arguments, expires, renewals: renewals.saturating_add(1), _tenure: tenure });

        if renewals == 0 {
            tracing::info!(%address, interface, "acquired the floating address");
        }
        if renewals < ANNOUNCEMENTS {
            arping("-U").kill_on_drop(false).spawn().map_err(problem)?;
        }
        Ok(())
    }

    async fn step(&mut self) -> Result<String, Failure> {
        let address = self.host.settings::<Settings>()?.address;
        let tenure = self.lease.tenure();
        if tenure.is_err() {
            self.failing_since = None;
            self.release().await;
        }

        let address = address.ok_or_else(|| problem("floating-ip.address is not set"))?;
        let interface = interface(address)?;
        match tenure {
            Ok(tenure) => {
                let result = self.renew(address, &interface, tenure).await;
                self.failing_since = result.is_err().then(|| self.failing_since.unwrap_or_else(Instant::now));
                if self.failing_since.is_some_and(|since| since.elapsed() >= FAILURE_TIMEOUT) {
                    *self.failed.lock() = Some(Instant::now());
                }
                result.map(|()| format!("this node holds {address}"))
            }
            Err(Standby::HeldBy(node)) => {
                Ok(format!("node {} holds {address}", self.host.cluster().display_name(&node)))
            }
            Err(Standby::Vacant(reason)) => Err(problem(format!("no node holds {address}: {reason}"))),
            Err(Standby::Unused) => Err(problem(format!("no node holds {address} yet"))),
        }
    }

    async fn run(mut self) {
        loop {
            let outcome = self.step().await.map_err(|failure| failure.message);
            *self.outcome.lock() = Some(outcome);
            sleep(INTERVAL).await;
        }
    }
}
