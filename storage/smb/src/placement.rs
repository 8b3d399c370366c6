//! Describes the role of the one node that runs Samba. Two servers would not see each other's locks.
//!
//! With a floating address, the server runs under the lease of that address. Otherwise it has its own.

use crate::config::Global;
use crate::settings::{Floating, Settings};
use crate::{NAME, samba, shares, unavailable};
use parking_lot::Mutex;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::roles::{self, Fit, Lease, Need, Role, Standby, Tenure, Terms};
use stead_module::state::{Schema, Table};
use stead_module::{Failure, Host};
use tokio::time::Instant;

const ASSIGNED: Table<String> = Table::new("assigned");
/// No bucket has this name.
const SUBJECT: &str = "/server";
const TERMS: Terms = Terms {
    duration: Duration::from_secs(9),
    subject: SUBJECT,
    holder: ASSIGNED,
    record: |transaction, node| transaction.append(SUBJECT, &Assigned { node: node.0.clone() }),
};
/// A node on which Samba keeps failing leaves the role to the others for this long.
const QUARANTINE: Duration = Duration::from_secs(600);

stead_module::events! {
    "assigned" Assigned { node: String }
}

pub fn declare(schema: Schema) -> Schema {
    schema.on::<Assigned>(|tables, event| tables.put(&ASSIGNED, NAME, &event.data.node))
}

/// This node's part in serving SMB.
pub enum Duty {
    /// There is no tenure if the node holds the floating address.
    Serve(Option<Tenure>),
    /// The reason why another node serves.
    Standby(String),
}

pub struct Placement {
    needs: Arc<Needs>,
    lease: Arc<Lease>,
}

struct Needs {
    host: Host,
    /// The time of the last of several failures in a row.
    failed: Mutex<Option<Instant>>,
    /// The reason why Samba could not listen on its port.
    port_problem: Mutex<Option<String>>,
}

/// The member that `smb.node` names.
pub fn preferred(host: &Host) -> Result<Option<NodeId>, Failure> {
    let Some(name) = host.settings::<Settings>()?.node else {
        return Ok(None);
    };

    let mut members = host.cluster().members();
    members.retain(|member| !member.witness && (member.label == name || member.node.0.starts_with(&name)));
    match &members[..] {
        [member] => Ok(Some(member.node.clone())),
        _ => Err(unavailable(format!("smb.node matches {} members that store data", members.len()))
            .next("set it to one name or id from `stead node list`")),
    }
}

fn has_address(address: Ipv4Addr) -> Result<bool, Failure> {
    let interfaces =
        if_addrs::get_if_addrs().map_err(|error| Failure::io("cannot list the interfaces", &error))?;
    Ok(interfaces.iter().any(|interface| interface.ip() == address))
}

impl Needs {
    fn floating_address(&self) -> Option<Ipv4Addr> {
        self.host.settings::<Floating>().ok()?.address
    }

    /// `None` while no bucket is shared. The supervisor reports the errors that are dropped here.
    fn role(&self) -> Option<Role> {
        if shares::all(&self.host).is_ok_and(|shares| shares.is_empty()) {
            return None;
        }

        let mut role = Role::new(roles::SMB).needs(Need::Listener(NAME)).needs(Need::MainSite);
        if let Err(failure) = samba::check_machine() {
            role = role.limit(Fit::Unable, failure.message);
        }
        if let Some(problem) = self.port_problem.lock().clone() {
            role = role.limit(Fit::Unable, problem);
        }
        if self.failed.lock().is_some_and(|failed| failed.elapsed() < QUARANTINE) {
            role = role.limit(Fit::LastResort, "Samba has failed on it repeatedly");
        }

        Some(match self.floating_address() {
            None => role.prefer(preferred(&self.host).unwrap_or_default()),
            Some(_) if !self.host.registry().is_running("floating-ip") => {
                role.limit(Fit::Unable, "it does not run the module floating-ip")
            }
            Some(address) => role.held(has_address(address).unwrap_or_default()),
        })
    }
}

impl Placement {
    pub fn start(host: &Host) -> Self {
        let needs =
            Arc::new(Needs { host: host.clone(), failed: Mutex::default(), port_problem: Mutex::default() });

        let floating = needs.clone();
        host.offer_roles(move || Vec::from_iter(floating.floating_address().and_then(|_| floating.role())));

        let leased = needs.clone();
        let lease =
            host.lease_role(TERMS, move || leased.floating_address().is_none().then(|| leased.role())?);
        Self { needs, lease }
    }

    /// Applies a change of the shares or the settings at once.
    pub async fn refresh(&self) {
        self.lease.refresh().await;
    }

    /// Fails if another program listens on the server's port. Call it while Samba is not running.
    pub fn check_port(&self, address: SocketAddr) -> Result<(), Failure> {
        let problem = crate::reserve(address).err().map(|error| format!("SMB cannot use {address}: {error}"));
        self.needs.port_problem.lock().clone_from(&problem);

        match problem {
            Some(problem) => {
                Err(unavailable(problem).next("stop the program that `sudo ss -ltnp` shows for that port"))
            }
            None => Ok(()),
        }
    }

    /// Lets another node take over.
    pub fn report_repeated_failure(&self) {
        *self.needs.failed.lock() = Some(Instant::now());
    }

    pub fn duty(&self, global: &Global) -> Result<Duty, Failure> {
        let host = &self.needs.host;
        match global.floating {
            Some(address) if has_address(address)? => Ok(Duty::Serve(None)),
            Some(address) if host.registry().is_running("floating-ip") => {
                Ok(Duty::Standby(format!("the holder of {address} serves SMB")))
            }
            Some(_) => {
                Err(unavailable("floating-ip.address is set, but that module is not running on this node")
                    .next("run `stead module enable floating-ip`, or unset the address"))
            }
            None => {
                match self.lease.tenure() {
                    Ok(tenure) => Ok(Duty::Serve(Some(tenure))),
                    Err(Standby::HeldBy(node)) => {
                        Ok(Duty::Standby(format!("node {} serves SMB", host.cluster().display_name(&node))))
                    }
                    Err(Standby::Unused) => Ok(Duty::Standby("no node serves SMB yet".into())),
                    Err(Standby::Vacant(reason)) => Err(unavailable(format!("no node serves SMB: {reason}"))
                        .next("run `stead cluster status`")),
                }
            }
        }
    }
}
