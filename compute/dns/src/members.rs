//! Polls the members for their reports without a leader, and probes the routes to those at other sites.

use crate::Server;
use crate::machine::Machine;
use crate::report::{DnsReport, DnsReportOf, Report};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use stead_event::NodeId;
use stead_module::MemberError;
use stead_module::cluster::MemberStatus;
use tokio::time::{Instant, timeout_at};

pub const TIMEOUT: Duration = Duration::from_secs(2);
/// A member is offline after it has missed this many polls in a row. One slow response must not move a name.
const MAX_MISSES: u32 = 2;
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// A route outlasts two lost probes.
const ROUTE_LIFETIME: Duration = Duration::from_secs(38);

pub struct Member {
    pub id: NodeId,
    pub name: String,
    pub is_online: bool,
    /// The members at its site, including itself.
    pub site: BTreeSet<NodeId>,
    /// The last report, also while the member is offline.
    pub report: Report,
}

#[derive(Default)]
struct Entry {
    report: Option<Report>,
    misses: u32,
    is_pending: bool,
    probed: Option<Instant>,
    reached: Option<Instant>,
}

struct Response {
    id: NodeId,
    report: Result<Report, MemberError>,
    /// The result of the probe, if there was one.
    is_reached: Option<bool>,
}

/// The last report of each member. Requests outlast a poll, so that a dead member does not delay the others' news.
pub struct Members<'a> {
    server: &'a Server,
    entries: BTreeMap<NodeId, Entry>,
    pending: FuturesUnordered<BoxFuture<'a, Response>>,
}

fn addresses(status: &MemberStatus) -> impl Iterator<Item = IpAddr> + '_ {
    status.addresses.iter().filter_map(|address| Some(address.parse::<SocketAddr>().ok()?.ip()))
}

/// Requests a member's report for another member, which cannot reach it.
pub async fn relay(server: &Server, id: &NodeId) -> Result<Report, String> {
    let report = server.host.request(id, &DnsReport, TIMEOUT / 2).await;
    report.map(Report::upcast).map_err(|error| error.to_string())
}

/// `probe` has the addresses of all other members, if the route to this one is due for a probe. The member `via` is
/// asked as well, so that one broken link does not make the nodes give different answers.
async fn request(server: &Server, id: NodeId, via: Option<NodeId>, probe: Option<Vec<IpAddr>>) -> Response {
    let relayed = async { server.host.request(via.as_ref()?, &DnsReportOf(id.clone()), TIMEOUT).await.ok() };
    let (direct, relayed) = tokio::join!(server.host.request(&id, &DnsReport, TIMEOUT), relayed);
    let report = direct.map(Report::upcast).or_else(|error| relayed.ok_or(error));

    // Two sites can use the same private network, and then another member could answer at this one's address.
    let target = report.as_ref().ok().zip(probe).and_then(|(report, others)| {
        let is_own = |address: IpAddr| !others.contains(&address) && Some(address) != report.floating;
        report.servers.iter().copied().find(|target| target.is_ipv4() && is_own(target.ip()))
    });

    let is_reached = match target {
        Some(target) => Some(reaches(server, target).await),
        None => None,
    };
    Response { id, report, is_reached }
}

/// Whether a client in this node's main network could reach a member's DNS server. A tunnel that serves only this
/// machine does not carry packets from that network.
async fn reaches(server: &Server, target: SocketAddr) -> bool {
    let main = Machine::read(server).links.into_iter().next().unwrap_or_default();
    let Some(source) = main.iter().map(|network| network.addr()).find(IpAddr::is_ipv4) else {
        return false;
    };

    let result = server.forwarder.probe_member(source, target).await;
    result
        .inspect_err(|error| tracing::debug!(%target, %error, "no route to a member at another site"))
        .is_ok()
}

/// Whether `other` is in a LAN of `member`. The same private network at another site does not answer the probe.
fn is_neighbour(member: &Member, other: &Member) -> bool {
    let is_on_link = other.report.servers.iter().any(|server| member.report.is_on_link(&server.ip()));
    is_on_link && member.report.reached.contains(&other.id)
}

impl<'a> Members<'a> {
    pub fn new(server: &'a Server) -> Self {
        Self { server, entries: BTreeMap::new(), pending: FuturesUnordered::new() }
    }

    /// Asks each member that has no request pending.
    pub fn poll(&mut self) {
        let host = &self.server.host;
        let own = &host.context().node;
        let statuses = host.cluster().members();

        let mut ids = BTreeSet::from_iter(statuses.iter().map(|status| status.node.clone()));
        ids.insert(own.clone());
        self.entries.retain(|id, _| ids.contains(id));

        let site = self.site_of(own, &statuses);
        let responds =
            |(id, entry): &(&NodeId, &Entry)| *id != own && entry.report.is_some() && entry.misses == 0;
        let relay = self.entries.iter().find(responds).map(|(id, _)| id.clone());

        for id in ids {
            let entry = self.entries.entry(id.clone()).or_default();
            if std::mem::replace(&mut entry.is_pending, true) {
                continue;
            }

            let is_due =
                !site.contains(&id) && entry.probed.is_none_or(|time| time.elapsed() >= PROBE_INTERVAL);
            let others = statuses.iter().filter(|status| status.node != id).flat_map(addresses);
            let probe: Option<Vec<IpAddr>> = is_due.then(|| others.collect());
            let via = relay.clone().filter(|_| entry.misses > 0);
            self.pending.push(Box::pin(request(self.server, id, via, probe)));
        }
    }

    /// Receives responses until none is pending, or until the deadline.
    pub async fn receive(&mut self, deadline: Instant) {
        while let Ok(Some(response)) = timeout_at(deadline, self.pending.next()).await {
            let Some(entry) = self.entries.get_mut(&response.id) else { continue };
            entry.is_pending = false;

            match response.report {
                Ok(report) => {
                    entry.report = Some(report);
                    entry.misses = 0;
                }
                Err(MemberError::Unreachable) => entry.misses = entry.misses.saturating_add(1),
                Err(_) => entry.misses = MAX_MISSES,
            }

            if let Some(is_reached) = response.is_reached {
                entry.probed = Some(Instant::now());
                entry.reached = if is_reached { entry.probed } else { entry.reached };
            }
        }
    }

    /// The members at other sites that have answered a recent probe.
    pub fn reached(&self) -> BTreeSet<NodeId> {
        let is_recent = |entry: &Entry| entry.reached.is_some_and(|time| time.elapsed() < ROUTE_LIFETIME);
        self.entries.iter().filter(|(_, entry)| is_recent(entry)).map(|(id, _)| id.clone()).collect()
    }

    /// Returns all members, ordered by id.
    pub fn list(&self) -> Vec<Member> {
        let host = &self.server.host;
        let statuses = host.cluster().members();

        let mut members = Vec::new();
        for (id, entry) in &self.entries {
            let mut report = entry.report.clone().unwrap_or_else(|| self.assumed_report(id, &statuses));
            if *id == host.context().node {
                report.reached = self.reached();
            }

            members.push(Member {
                id: id.clone(),
                name: host.cluster().display_name(id),
                // A removed node serves nothing, and has no news of the members.
                is_online: entry.report.is_some()
                    && entry.misses < MAX_MISSES
                    && !host.cluster().is_removed(),
                site: self.site_of(id, &statuses),
                report,
            });
        }

        // Sites that share a LAN, such as a house and its garage, must give the same answers.
        for one in 0..members.len() {
            for other in 0..members.len() {
                if is_neighbour(&members[one], &members[other])
                    || is_neighbour(&members[other], &members[one])
                {
                    let id = members[other].id.clone();
                    members[one].site.insert(id);
                }
            }
        }
        members
    }

    fn site_of(&self, id: &NodeId, statuses: &[MemberStatus]) -> BTreeSet<NodeId> {
        let report = self.entries.get(id).and_then(|entry| entry.report.as_ref());
        let networks = report.map(|report| report.links.concat()).unwrap_or_default();

        let mut site = BTreeSet::from([id.clone()]);
        if let Some(member) = statuses.iter().find(|status| status.node == *id) {
            let others = statuses.iter().filter(|other| member.shares_site(other, &networks));
            site.extend(others.map(|other| other.node.clone()));
        }
        site
    }

    /// A member that has never reported, such as a witness, has the address that other members use for it.
    fn assumed_report(&self, id: &NodeId, statuses: &[MemberStatus]) -> Report {
        let advertised = statuses.iter().filter(|status| status.node == *id).flat_map(addresses);
        let usable = advertised
            .filter(|address| !address.is_unspecified() && !self.server.network.is_overlay(*address));
        Report::of_address(usable.min_by_key(|address| (address.is_loopback(), address.is_ipv6())))
    }
}
