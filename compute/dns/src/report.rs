//! A node's report to the other members: its networks, its listeners, and its fit for the cluster's names.

use crate::Server;
use crate::machine::{Addresses, Link, Machine};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use stead_event::NodeId;
use stead_module::Host;
use stead_module::roles::{Fit, Need, Role};

/// The modules that the cluster's names lead to.
pub const CONSOLE: &str = "web";
pub const INGRESS: &str = "ingress";
pub const S3: &str = "s3";
pub const MODULES: [&str; 3] = [CONSOLE, INGRESS, S3];

const LOCAL_TIMEOUT: Duration = Duration::from_secs(1);

stead_module::requests! {
    pub DnsReport -> Report;
    /// Returns the report of another member.
    pub DnsReportOf(NodeId) -> Report;
    /// The `smb` module of this node handles it. The response is its mDNS host name, and the address that Samba
    /// listens on while it runs here.
    SmbServer -> (Option<String>, Option<IpAddr>);
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub links: Vec<Link>,
    /// The answers for the node's own name.
    pub own: Vec<Addresses>,
    /// By module. It lacks those that other machines cannot reach.
    pub listeners: BTreeMap<String, Listener>,
    /// The floating address, while this node holds it.
    pub floating: Option<IpAddr>,
    /// The addresses of its DNS server that clients should use.
    pub servers: Vec<SocketAddr>,
    /// The cluster's name, if that should lead to this node's SMB server.
    pub smb_name: Option<String>,
    /// The members at other sites that answer packets from this node's main network.
    pub reached: BTreeSet<NodeId>,
    #[serde(flatten)]
    previous: PreviousRelease,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Listener {
    /// One for each network. The first is the default.
    pub answers: Vec<Addresses>,
    pub fit: Fit,
    /// The time since which the module's names have led to this node in its main network, by its own clock.
    pub held_since: Option<i64>,
}

/// The fields that members of the previous release send and read during an upgrade. Each list is a default answer.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct PreviousRelease {
    /// Those members give the names to the node with the lowest value, and send the time of their start.
    started_micros: i64,
    node: Addresses,
    console: Addresses,
    ingress: Addresses,
    s3: Addresses,
}

/// The results of this node's last poll that its report includes.
#[derive(Clone, Default)]
pub struct Findings {
    /// [`Listener::held_since`], by module.
    pub claims: BTreeMap<&'static str, i64>,
    pub reached: BTreeSet<NodeId>,
}

/// The role of the node that `name` leads to.
pub fn role(name: &str, module: &'static str) -> Role {
    Role::new(format!("name {name}")).needs(Need::Listener(module)).needs(Need::MainSite)
}

pub async fn smb_server(host: &Host) -> (Option<String>, Option<IpAddr>) {
    // The request fails if this node does not run the module.
    host.request(&host.context().node, &SmbServer, LOCAL_TIMEOUT).await.unwrap_or_default()
}

impl Report {
    pub async fn of(server: &Server) -> Self {
        let host = &server.host;
        let listen = server.network.listen.ip();
        let machine = Machine::read(server);
        let findings = server.findings.lock().clone();
        let name = server.cluster_name();
        let smb = smb_server(host).await.1.filter(|address| !address.is_loopback());

        // A loopback address would send clients on other machines to themselves.
        let bound = |module: &str| {
            let address = host.registry().listener_address(module)?.ip();
            Some(address).filter(|address| !address.is_loopback() || listen.is_loopback())
        };

        let mut listeners = BTreeMap::new();
        for module in MODULES {
            let Some(bound) = bound(module) else { continue };
            let mut answers = machine.answers(bound, machine.floating);

            // If Samba listens on one address only, the name needs that one. It also serves the floating address.
            let is_narrower = |smb: &IpAddr| {
                bound.is_unspecified() && !smb.is_unspecified() && (smb.is_ipv4() || bound.is_ipv6())
            };
            if let Some(smb) = smb.filter(|smb| module == CONSOLE && is_narrower(smb)) {
                answers.insert(0, vec![machine.floating.unwrap_or(smb)]);
            }

            if !answers.is_empty() {
                let fit = host.offer(&role(name.as_deref().unwrap_or_default(), module)).await.fit;
                let held_since = findings.claims.get(module).copied();
                listeners.insert(module.to_owned(), Listener { answers, fit, held_since });
            }
        }

        let main = machine.answers(listen, None).into_iter().next().unwrap_or_default();
        let mut servers = server.sockets.lock().listening.clone();
        servers.retain(|server| main.contains(&server.ip()) || Some(server.ip()) == machine.floating);

        let mut report = Self {
            own: machine.answers(bound(CONSOLE).unwrap_or(listen), None),
            links: machine.links,
            listeners,
            floating: machine.floating,
            servers,
            smb_name: name.filter(|_| smb.is_some()),
            reached: findings.reached,
            previous: PreviousRelease::default(),
        };
        report.previous = report.for_previous_release();
        report
    }

    /// The report for a member that has sent none.
    pub fn of_address(address: Option<IpAddr>) -> Self {
        Self { own: Vec::from_iter(address.map(|address| vec![address])), ..Self::default() }
    }

    /// Makes members of the previous release follow this node's claim.
    fn for_previous_release(&self) -> PreviousRelease {
        let default = |module: &str| {
            let answer = self.listeners.get(module).and_then(|listener| listener.answers.first());
            answer.cloned().unwrap_or_default()
        };
        let console = self.listeners.get(CONSOLE).filter(|console| console.fit >= Fit::Able);

        PreviousRelease {
            started_micros: console.and_then(|console| console.held_since).unwrap_or(i64::MAX),
            node: self.own.first().cloned().unwrap_or_default(),
            console: default(CONSOLE),
            ingress: default(INGRESS),
            s3: default(S3),
        }
    }

    /// Completes a report of the previous release, whose nodes claim every name from their start.
    #[must_use]
    pub fn upcast(mut self) -> Self {
        let PreviousRelease { started_micros, node, console, ingress, s3 } =
            std::mem::take(&mut self.previous);
        if self.own.is_empty() {
            self.own.push(node);
        }

        for (module, addresses) in [(CONSOLE, console), (INGRESS, ingress), (S3, s3)] {
            if !addresses.is_empty() {
                let fit = if addresses.iter().all(IpAddr::is_loopback) { Fit::LastResort } else { Fit::Able };
                let listener = Listener { answers: vec![addresses], fit, held_since: Some(started_micros) };
                self.listeners.entry(module.to_owned()).or_insert(listener);
            }
        }
        self
    }

    /// Whether an address is in one of the node's networks.
    pub fn is_on_link(&self, address: &IpAddr) -> bool {
        self.links.iter().flatten().any(|network| network.contains(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_previous_release_sees_the_claim_of_an_able_node() {
        let answers = vec![vec![IpAddr::from([10, 0, 0, 1])]];
        let as_received = |fit, held_since| {
            let mut report = Report::default();
            report.listeners.insert(CONSOLE.into(), Listener { answers: answers.clone(), fit, held_since });
            Report { previous: report.for_previous_release(), ..Report::default() }.upcast()
        };
        let claim = |fit, held_since| as_received(fit, held_since).listeners[CONSOLE].held_since;

        assert_eq!(as_received(Fit::Able, None).listeners[CONSOLE].answers, answers);
        assert_eq!(claim(Fit::Able, Some(7)), Some(7));
        assert_eq!(claim(Fit::Able, None), Some(i64::MAX));
        assert_eq!(claim(Fit::LastResort, Some(7)), Some(i64::MAX));
    }
}
