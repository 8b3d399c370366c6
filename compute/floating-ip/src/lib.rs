//! A LAN address that one working node holds at a time.
//!
//! The log names the holder. It renews the address only after reading that with a quorum, and the kernel removes an
//! address that is not renewed. A node that is killed or cut off therefore loses it before another one takes it.

use ipnet::Ipv4Net;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use stead_engine::programs::{self, ip};
use stead_event::NodeId;
use stead_module::auth::{Caller, Identity};
use stead_module::codes::{Code, Page};
use stead_module::state::{EventKind, Schema, StateError, Table};
use stead_module::{Failure, Host, Manifest, Module, Requirement, async_trait, health};
use tokio::time::{Instant, sleep, timeout};

const NAME: &str = "floating-ip";
const PROBLEM: Code = Code(850);
const INTERVAL: Duration = Duration::from_secs(1);
/// The kernel's lifetime of the address. It outlasts an election.
const LIFETIME_SECS: u64 = 6;
/// The holder is replaced after this long without a sign that it has the address.
const TAKEOVER: Duration = Duration::from_secs(LIFETIME_SECS + 2);
/// Announcements are repeated, because switches and clients can miss one.
const ANNOUNCEMENTS: u32 = 5;
const PROGRAMS: [(&str, &str); 2] = [("ip", "iproute2"), ("arping", "iputils-arping")];
const HOLDER: Table<String> = Table::new("holder");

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
        let keeper =
            Arc::new(Keeper { host: host.clone(), held: Mutex::default(), outcome: Mutex::default() });
        host.handle(&keeper, |keeper, HoldsFloatingAddress| async move { Ok(keeper.holds()) });
        let this = keeper.clone();
        host.health_check(move || {
            let check = |outcome: Result<String, String>| {
                outcome.map_or_else(
                    |problem| health::warn(NAME, problem, "see docs/reference/networking.md"),
                    |text| health::ok(NAME, text),
                )
            };
            Vec::from_iter(this.outcome.lock().clone().map(|outcome| (PROBLEM, check(outcome))))
        });
        host.spawn(NAME, keeper.run());
        Ok(())
    }
}

struct Keeper {
    host: Host,
    /// The arguments of `ip address`, the last renewal, and the number of renewals.
    held: Mutex<Option<(String, Instant, u32)>>,
    outcome: Mutex<Option<Result<String, String>>>,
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
    let networks = interfaces.iter().filter_map(|interface| match (&interface.addr, interface.ip()) {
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
        None => Err(problem(format!("no network of this node has {address}"))),
    }
}

impl Keeper {
    fn holds(&self) -> bool {
        self.held.lock().as_ref().is_some_and(|(_, renewed, _)| renewed.elapsed().as_secs() < LIFETIME_SECS)
    }

    async fn release(&self) {
        let held = self.held.lock().take();
        if let Some((arguments, ..)) = held {
            tracing::info!(address = arguments, "releasing the floating address");
            // It may have expired already.
            let _ = ip(&format!("address delete {arguments}")).await;
        }
    }

    async fn renew(&self, address: Ipv4Addr, interface: &str) -> Result<(), Failure> {
        // As a /32, it never becomes the source address of this node's own connections.
        let arguments = format!("{address}/32 dev {interface}");
        let previous = self.held.lock().clone().filter(|(old, ..)| *old == arguments);
        let renewals = previous.filter(|_| self.holds()).map_or(0, |(.., renewals)| renewals);
        let arping = |mode| {
            programs::command("arping", [mode, "-q", "-c1", "-w1", "-I", interface, &address.to_string()])
        };
        if renewals == 0 && programs::output(&mut arping("-D"), "").await.is_err() {
            return Err(problem(format!("another machine answers at {address}")));
        }
        ip(&format!("address replace {arguments} valid_lft {LIFETIME_SECS} preferred_lft {LIFETIME_SECS}"))
            .await
            .map_err(problem)?;
        *self.held.lock() = Some((arguments, Instant::now(), renewals.saturating_add(1)));
        if renewals == 0 {
            tracing::info!(%address, interface, "acquired the floating address");
        }
        if renewals < ANNOUNCEMENTS {
            arping("-U").kill_on_drop(false).spawn().map_err(problem)?;
        }
        Ok(())
    }

    /// `seen` is the revision of the claim, and when its holder last had the address.
    async fn step(&self, seen: &mut (u64, Instant)) -> Result<String, Failure> {
        let address = self
            .host
            .settings::<Settings>()?
            .address
            .ok_or_else(|| problem("floating-ip.address is not set"))?;
        let (interface, own, caller) = (
            interface(address)?,
            &self.host.context().node,
            Caller::new(Identity::local(NAME), Default::default()),
        );
        let state = self.host.state();
        let tables = timeout(2 * INTERVAL, state.read(&caller))
            .await
            .map_err(|_| problem("the cluster has no quorum"))??;
        let (holder, revision) = (tables.get(&HOLDER, NAME)?.map(NodeId), tables.revision(NAME)?);
        drop(tables);
        if holder.as_ref() == Some(own) {
            *seen = (revision, Instant::now());
            return self.renew(address, &interface).await.map(|()| format!("this node holds {address}"));
        }
        self.release().await;
        if let Some(holder) = &holder {
            let is_held = self.host.request(holder, &HoldsFloatingAddress, INTERVAL).await == Ok(true);
            if is_held || seen.0 != revision {
                *seen = (revision, Instant::now());
            }
            if seen.1.elapsed() < TAKEOVER {
                return is_held
                    .then(|| format!("node {} holds {address}", holder.short()))
                    .ok_or_else(|| problem(format!("no node is known to hold {address}")));
            }
        }
        let mut transaction = state.transaction(&caller);
        transaction.expect(NAME, revision);
        transaction.append(NAME, &Claimed { node: own.0.clone() })?;
        match transaction.commit().await {
            Ok(_) | Err(StateError::Conflict) => Err(problem(format!("{address} is moving"))),
            Err(error) => Err(error.into()),
        }
    }

    async fn run(self: Arc<Self>) {
        let mut seen = (0, Instant::now());
        loop {
            let outcome = self.step(&mut seen).await.map_err(|failure| failure.message);
            *self.outcome.lock() = Some(outcome);
            sleep(INTERVAL).await;
        }
    }
}
