//! The records of a cluster, as a pure function of its name, its members and its apps.

use crate::location::Location;
use crate::machine::Addresses;
use crate::members::Member;
use crate::report::{CONSOLE, INGRESS, S3};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use stead_event::NodeId;
use stead_module::roles::choose;

const S3_LABEL: &str = "s3";
/// Leaves room for a hyphen and a short node id in a label of 63 bytes.
const MAX_PREFIX_BYTES: usize = 48;

/// The service or member that a name leads to.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    Cluster,
    Node(NodeId),
    App,
    S3,
}

impl Record {
    /// The module that serves the name.
    pub fn module(&self) -> &'static str {
        match self {
            Self::Cluster | Self::Node(_) => CONSOLE,
            Self::App => INGRESS,
            Self::S3 => S3,
        }
    }
}

pub struct Zone {
    /// The cluster's name.
    pub apex: Option<String>,
    /// By host name. A wildcard starts with `*.`.
    pub records: BTreeMap<String, Record>,
    /// A unique DNS label for each member.
    pub labels: BTreeMap<NodeId, String>,
    pub members: Vec<Member>,
    /// The index of this node in `members`.
    own: usize,
}

pub enum Lookup<'a> {
    /// A name in the cluster's domain. It has no record if only names below it exist.
    Found(Option<&'a Record>),
    /// A name in the cluster's domain that does not exist.
    Missing,
    /// An app's host name in another domain.
    Override(&'a Record),
    Outside,
}

/// Whether `name` is `domain` or below it.
pub fn is_within(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// A label that differs from those of all other nodes.
pub fn with_id(label: &str, node: &NodeId) -> String {
    format!("{label:.MAX_PREFIX_BYTES$}-{}", node.short())
}

fn labels(members: &[Member]) -> BTreeMap<NodeId, String> {
    let label = |member: &Member| stead_scheduler::node_label(&member.id, &member.name);
    let all: Vec<String> = members.iter().map(label).collect();
    let unique = |(member, label): (&Member, &String)| {
        let is_taken = label == S3_LABEL || all.iter().filter(|other| *other == label).count() > 1;
        match is_taken {
            true => (member.id.clone(), with_id(label, &member.id)),
            false => (member.id.clone(), label.clone()),
        }
    };
    members.iter().zip(&all).map(unique).collect()
}

impl Zone {
    /// # Panics
    /// If `members` lacks `own`.
    pub fn build(apex: Option<String>, members: Vec<Member>, own: &NodeId, app_hosts: Vec<String>) -> Self {
        let own = members.iter().position(|member| member.id == *own).expect("this node is always listed");
        let labels = labels(&members);

        let mut records = BTreeMap::new();
        if let Some(apex) = &apex {
            records.insert(apex.clone(), Record::Cluster);
            records.insert(format!("{S3_LABEL}.{apex}"), Record::S3);
            records.insert(format!("*.{S3_LABEL}.{apex}"), Record::S3);
            if members.iter().any(|member| member.is_online && member.report.listeners.contains_key(INGRESS))
            {
                records.insert(format!("*.{apex}"), Record::App);
            }
            for (id, label) in &labels {
                records.insert(format!("{label}.{apex}"), Record::Node(id.clone()));
            }
        }
        records.extend(app_hosts.into_iter().map(|host| (host, Record::App)));

        Self { apex, records, labels, members, own }
    }

    /// The zone before the first poll.
    pub fn empty(own: &NodeId) -> Self {
        let member = Member {
            id: own.clone(),
            name: String::new(),
            is_online: false,
            site: Default::default(),
            report: Default::default(),
        };
        Self::build(None, vec![member], own, Vec::new())
    }

    /// This node.
    pub fn own(&self) -> &Member {
        &self.members[self.own]
    }

    /// The member that a record leads to, and its addresses. `None` while no online node provides the service.
    pub fn resolve(&self, record: &Record, location: &Location<'_>) -> Option<(&Member, Addresses)> {
        let id = match record {
            Record::Node(id) => id,
            _ => choose(location.candidates(&self.members, record.module(), self.apex.as_deref()))?,
        };
        let member = self.members.iter().find(|member| member.id == *id)?;

        let answers = match record {
            Record::Node(_) => &member.report.own,
            _ => &member.report.listeners.get(record.module())?.answers,
        };
        Some((member, location.select(member, answers)))
    }

    /// The online members that run the module, and that a client can reach.
    pub fn name_servers(&self, location: &Location<'_>) -> Vec<&Member> {
        self.members.iter().filter(|member| member.is_online && location.reaches(member)).collect()
    }

    /// The addresses of the DNS servers for this node's main network. The floating address is first.
    pub fn servers(&self) -> Vec<SocketAddr> {
        let mut servers = Vec::new();
        for member in self.name_servers(&Location::near(self.own())) {
            for server in &member.report.servers {
                let is_floating = member.report.floating == Some(server.ip());
                let position = if is_floating { 0 } else { servers.len() };
                servers.insert(position, *server);
            }
        }
        servers
    }

    /// `name` is in lowercase.
    pub fn lookup(&self, name: &str) -> Lookup<'_> {
        let record = self.records.get(name);
        if !self.apex.as_ref().is_some_and(|apex| is_within(name, apex)) {
            return record.map_or(Lookup::Outside, Lookup::Override);
        }
        // These records are in the public zone, where an ACME client on this network must see them.
        if name.starts_with("_acme-challenge.") {
            return Lookup::Outside;
        }
        let wildcard = || {
            let is_host_name = !name.split('.').any(|label| label.starts_with('_'));
            let mut parents = name.match_indices('.').map(|(dot, _)| &name[dot..]);
            let found = parents.find_map(|parent| self.records.get(&format!("*{parent}")));
            found.filter(|_| is_host_name)
        };
        match record.or_else(wildcard) {
            None if !self.records.keys().any(|other| is_within(other, name)) => Lookup::Missing,
            record => Lookup::Found(record),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Link, Machine};
    use crate::report::{Listener, Report};
    use std::net::IpAddr;
    use stead_module::roles::Fit;

    const APEX: &str = "nas.test";

    fn id(number: u8) -> NodeId {
        NodeId(format!("{number:064x}").chars().rev().collect())
    }

    /// A member whose console listens on all addresses. `site` has the numbers of the members at its site.
    fn member(number: u8, networks: &[&str], site: &[u8]) -> Member {
        let links: Vec<Link> = networks.iter().map(|network| vec![network.parse().unwrap()]).collect();
        let machine = Machine { links, floating: None };
        let answers = machine.answers(IpAddr::from([0, 0, 0, 0]), None);

        let mut report = Report::default();
        report.links = machine.links;
        report.own = answers.clone();
        report.listeners.insert(CONSOLE.into(), Listener { answers, fit: Fit::Able, held_since: None });

        let site = site.iter().copied().map(id).collect();
        Member { id: id(number), name: format!("n{number}"), is_online: true, site, report }
    }

    fn console(member: &mut Member) -> &mut Listener {
        member.report.listeners.get_mut(CONSOLE).unwrap()
    }

    /// Two members at home, and one at another site.
    fn two_sites() -> Vec<Member> {
        let mut far = member(1, &["192.168.88.2/24"], &[1]);
        console(&mut far).fit = Fit::LastResort;
        console(&mut far).held_since = Some(1);
        vec![far, member(2, &["10.0.0.2/24"], &[2, 3]), member(3, &["10.0.0.3/24", "10.0.1.3/24"], &[2, 3])]
    }

    /// The address that member `own` gives to a client.
    fn answer(members: Vec<Member>, own: u8, client: &str, name: &str) -> String {
        let zone = Zone::build(Some(APEX.into()), members, &id(own), Vec::new());
        let server = zone.own().report.own[0][0];
        let location = Location::of_client(&zone.members, zone.own(), client.parse().unwrap(), server);
        zone.resolve(&zone.records[name], &location).unwrap().1[0].to_string()
    }

    #[test]
    fn each_site_and_network_gets_an_address_of_its_own() {
        assert_eq!(answer(two_sites(), 3, "10.0.0.99", APEX), "10.0.0.2");
        assert_eq!(answer(two_sites(), 1, "192.168.88.99", APEX), "192.168.88.2");
        assert_eq!(answer(two_sites(), 2, "10.0.1.99", APEX), "10.0.1.3");
        assert_eq!(answer(two_sites(), 2, "10.0.1.99", "n3.nas.test"), "10.0.1.3");
        assert_eq!(answer(two_sites(), 2, "10.0.0.99", "n3.nas.test"), "10.0.0.3");
        assert_eq!(answer(two_sites(), 3, "10.214.0.2", APEX), "10.0.0.2");
    }

    #[test]
    fn a_client_is_at_another_site_only_if_a_route_leads_there() {
        assert_eq!(answer(two_sites(), 2, "192.168.88.99", APEX), "10.0.0.2");

        let mut members = two_sites();
        members[1].report.reached.insert(id(1));
        assert_eq!(answer(members, 2, "192.168.88.99", APEX), "192.168.88.2");
    }

    #[test]
    fn the_earliest_claim_of_an_online_node_keeps_the_name() {
        let holder = |claims: [Option<i64>; 2], is_online| {
            let mut members = two_sites();
            console(&mut members[1]).held_since = claims[0];
            console(&mut members[2]).held_since = claims[1];
            members[2].is_online = is_online;
            answer(members, 2, "10.0.0.99", APEX)
        };

        assert_eq!(holder([None, Some(20)], true), "10.0.0.3");
        assert_eq!(holder([Some(30), Some(20)], true), "10.0.0.3");
        assert_eq!(holder([None, Some(20)], false), "10.0.0.2");
    }

    #[test]
    fn the_name_leads_to_the_smb_server_where_that_is_reachable() {
        let members = |is_routed: bool| {
            let mut members = two_sites();
            console(&mut members[1]).held_since = Some(5);
            members[2].report.smb_name = Some(APEX.into());
            members[0].report.reached.extend(is_routed.then(|| id(3)));
            members
        };

        assert_eq!(answer(members(false), 2, "10.0.0.99", APEX), "10.0.0.3");
        assert_eq!(answer(members(false), 1, "192.168.88.99", APEX), "192.168.88.2");
        assert_eq!(answer(members(true), 1, "192.168.88.99", APEX), "10.0.0.3");
    }

    #[test]
    fn a_site_can_span_routed_networks() {
        let mut members = vec![member(1, &["10.0.0.1/24"], &[1, 2]), member(2, &["10.0.5.2/24"], &[1, 2])];
        console(&mut members[0]).held_since = Some(1);
        assert_eq!(answer(members, 2, "10.0.5.99", APEX), "10.0.0.1");
    }

    #[test]
    fn labels_are_valid_and_unique() {
        let names = ["Attic Pi.lan", "pi", "PI", "s3", "--"];
        let named = |(number, name): (u8, &str)| Member { name: name.into(), ..member(number, &[], &[]) };
        let labels = labels(&Vec::from_iter((1..).zip(names).map(named)));

        assert_eq!(labels[&id(1)], "attic-pi");
        assert_eq!(labels[&id(3)], with_id("pi", &id(3)));
        assert_eq!(labels[&id(4)], with_id("s3", &id(4)));
        assert_eq!(labels[&id(5)], id(5).short());
    }

    #[test]
    fn a_parent_of_a_record_exists() {
        let zone = Zone::build(Some(APEX.into()), two_sites(), &id(1), vec!["a.b.nas.test".into()]);
        assert!(matches!(zone.lookup("b.nas.test"), Lookup::Found(None)));
        assert!(matches!(zone.lookup("c.nas.test"), Lookup::Missing));
        assert!(matches!(zone.lookup("othernas.test"), Lookup::Outside));
    }
}
