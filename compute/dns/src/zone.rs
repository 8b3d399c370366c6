//! The records of a cluster, as a pure function of its name, its members and its apps.

use crate::members::{Member, Report};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use stead_event::NodeId;

const S3_LABEL: &str = "s3";
/// Leaves room for a hyphen and a short node id in a label of 63 bytes.
const MAX_PREFIX_BYTES: usize = 48;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Purpose {
    Cluster,
    Node,
    App,
    S3,
}

pub struct Record {
    pub purpose: Purpose,
    /// The id and label of the node that has the addresses.
    pub node: Option<(NodeId, String)>,
    /// Empty while no online node provides the service.
    pub addresses: Vec<IpAddr>,
}

#[derive(Default)]
pub struct Zone {
    /// The cluster's name.
    pub apex: Option<String>,
    /// By host name. A wildcard starts with `*.`.
    pub records: BTreeMap<String, Record>,
    /// The host names of the online nodes that run the module.
    pub name_servers: Vec<String>,
    /// The addresses at which they answer. The floating address is first.
    pub servers: Vec<SocketAddr>,
    /// A unique DNS label for each member.
    pub labels: BTreeMap<NodeId, String>,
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
    pub fn build(apex: Option<String>, members: &[Member], app_hosts: Vec<String>) -> Self {
        let mut zone = Self { labels: labels(members), ..Self::default() };
        let online = members.iter().filter(|member| member.is_online);
        for report in online.map(|member| &member.report) {
            for server in &report.servers {
                let is_floating = report.floating == Some(server.ip());
                let position = if is_floating { 0 } else { zone.servers.len() };
                zone.servers.insert(position, *server);
            }
        }
        if let Some(apex) = &apex {
            zone.add_domain(apex, members);
        }
        for host in app_hosts {
            let record = zone.choose(Purpose::App, members, |_| false);
            zone.records.insert(host, record);
        }
        Self { apex, ..zone }
    }

    fn add_domain(&mut self, apex: &str, members: &[Member]) {
        // The SMB server announces its own host name, so the cluster's must have the same address.
        let has_same_name = |report: &Report| report.smb_name.as_deref() == Some(apex);
        let record = self.choose(Purpose::Cluster, members, has_same_name);
        self.records.insert(apex.to_owned(), record);
        for (prefix, purpose) in [("*", Purpose::App), ("s3", Purpose::S3), ("*.s3", Purpose::S3)] {
            let record = self.choose(purpose, members, |_| false);
            if purpose == Purpose::S3 || record.node.is_some() {
                self.records.insert(format!("{prefix}.{apex}"), record);
            }
        }
        for member in members {
            let label = self.labels[&member.id].clone();
            let name = format!("{label}.{apex}");
            if member.is_online {
                self.name_servers.push(name.clone());
            }
            let record = Record {
                purpose: Purpose::Node,
                node: Some((member.id.clone(), label)),
                addresses: member.report.node.clone(),
            };
            self.records.insert(name, record);
        }
    }

    /// Picks the node for a service from the reports alone, so that all nodes pick the same one. The node
    /// that has run longest wins, which keeps a name in place when another node joins or restarts.
    fn choose(&self, purpose: Purpose, members: &[Member], is_preferred: impl Fn(&Report) -> bool) -> Record {
        let addresses = |report: &Report| match purpose {
            Purpose::App => report.ingress.clone(),
            Purpose::S3 => report.s3.clone(),
            Purpose::Cluster | Purpose::Node => report.console.clone(),
        };
        let online = members.iter().filter(|member| member.is_online);
        let candidates = online.filter(|member| !addresses(&member.report).is_empty());
        let chosen = candidates.min_by_key(|member| {
            let (report, addresses) = (&member.report, addresses(&member.report));
            let is_floating = report.floating.is_some_and(|address| addresses.contains(&address));
            let is_loopback = addresses.iter().all(IpAddr::is_loopback);
            let rank = (is_loopback, !is_floating, !is_preferred(report));
            (rank, report.started_micros, member.id.clone())
        });
        Record {
            purpose,
            node: chosen.map(|member| (member.id.clone(), self.labels[&member.id].clone())),
            addresses: chosen.map(|member| addresses(&member.report)).unwrap_or_default(),
        }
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

    fn member(number: u8, name: &str, started_micros: i64) -> Member {
        let addresses = vec![IpAddr::from([10, 0, 0, number])];
        Member {
            id: NodeId(format!("{number:064x}").chars().rev().collect()),
            name: name.to_owned(),
            is_online: true,
            report: Report {
                started_micros,
                node: addresses.clone(),
                console: addresses,
                ..Report::default()
            },
        }
    }

    #[test]
    fn the_name_stays_with_the_oldest_online_node_in_any_order() {
        let mut members = [member(1, "a", 30), member(2, "b", 20), member(3, "c", 10)];
        members[2].is_online = false;
        for _ in 0..3 {
            members.rotate_left(1);
            let zone = Zone::build(Some("nas.test".into()), &members, Vec::new());
            assert_eq!(zone.records["nas.test"].addresses, [IpAddr::from([10, 0, 0, 2])]);
        }
    }

    #[test]
    fn labels_are_valid_and_unique() {
        let names = ["Attic Pi.lan", "pi", "PI", "s3", "--"];
        let members: Vec<_> = (1..).zip(names).map(|(n, name)| member(n, name, 0)).collect();
        let (labels, id) = (labels(&members), |index: usize| &members[index].id);
        assert_eq!(labels[id(0)], "attic-pi");
        assert_eq!(labels[id(2)], with_id("pi", id(2)));
        assert_eq!(labels[id(3)], with_id("s3", id(3)));
        assert_eq!(labels[id(4)], id(4).short());
    }

    #[test]
    fn a_parent_of_a_record_exists() {
        let zone = Zone::build(Some("nas.test".into()), &[], vec!["a.b.nas.test".into()]);
        assert!(matches!(zone.lookup("b.nas.test"), Lookup::Found(None)));
        assert!(matches!(zone.lookup("c.nas.test"), Lookup::Missing));
        assert!(matches!(zone.lookup("othernas.test"), Lookup::Outside));
    }
}
