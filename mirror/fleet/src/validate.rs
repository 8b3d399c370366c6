//! Validates the tables of a fleet file and the references between them.

use crate::error::unknown;
use crate::options::Options;
use crate::parse::MAX_PROBLEMS;
use crate::syntax::{
    Verdict, disjoint, email, expect, hostname, is_word, name, path, pattern, text, upstream, url, web_url,
};
use crate::{Apt, Fleet, Location, Network, Node, Project, Projects, Selection};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

const MAX_PROJECTS: usize = 5000;
const MAX_NODES: usize = 500;
const MAX_SUBTREES: usize = 2000;

/// Routes of the `mirror` endpoint, keywords of `projects`, and rsyncd's global section.
pub(crate) const RESERVED: &[&str] =
    &["status", "api", "edge", "metalink", "mirrorlist", "trigger", "auto", "all", "global"];

pub(crate) const CONTINENTS: [(&str, &str); 7] = [
    ("AF", "Africa"),
    ("AN", "Antarctica"),
    ("AS", "Asia"),
    ("EU", "Europe"),
    ("NA", "North America"),
    ("OC", "Oceania"),
    ("SA", "South America"),
];

/// Returns each problem with the path of its key.
pub(crate) fn problems(fleet: &Fleet, options: &Options) -> Vec<(Vec<String>, String)> {
    let mut check = Checker::default();
    check.require(
        "project",
        fleet.projects.len() <= MAX_PROJECTS,
        format_args!("the limit is {MAX_PROJECTS} projects"),
    );
    check.require("node", fleet.nodes.len() <= MAX_NODES, format_args!("the limit is {MAX_NODES} nodes"));
    check.values("fleet.name", &fleet.site.name, text);
    check.values("fleet.url", &fleet.site.url, web_url);
    check.values("fleet.contact", &fleet.site.contact, email);
    if let Some(acme) = &fleet.acme {
        check.values("acme.directory", [&acme.directory], |value| url(value, &["https"]));
        check.values("acme.email", &acme.email, email);
        let is_pem =
            |pem: &String| pem.contains("-----BEGIN CERTIFICATE-----") && !pem.contains("PRIVATE KEY");
        check.require(
            "acme.ca",
            acme.ca.as_ref().is_none_or(is_pem),
            "expected the text of a PEM certificate, without a key",
        );
    }
    for (key, project) in &fleet.projects {
        check.enter(&["project", key]);
        check.values("", [key], name);
        check.require("", !RESERVED.contains(&key.to_lowercase().as_str()), "this name is reserved");
        check.project(project);
    }
    let mut urls = BTreeMap::new();
    for (key, node) in &fleet.nodes {
        check.enter(&["node", key]);
        check.values("", [key], name);
        check.node(node);
        if let Some(other) = urls.insert(node.http_url().to_lowercase(), key) {
            check.require(
                "hostname",
                node.hostname.is_empty(),
                format_args!("node {other:?} has the same host name and port"),
            );
        }
        if let Projects::Listed(list) = &node.projects
            && let Err(problem) = entries(fleet, list)
        {
            check.require("projects", false, problem);
        }
    }
    options.check(fleet, &mut check);
    check.problems
}

/// Checks that the entries of a `projects` list exist and do not overlap.
pub(crate) fn entries(fleet: &Fleet, list: &[String]) -> Verdict {
    let mut paths = Vec::new();
    for (name, part) in list.iter().map(|entry| Selection::parse(entry)) {
        let project =
            fleet.projects.get(name).ok_or_else(|| unknown("project", name, fleet.projects.keys()))?;
        if let Some(variant) = part.variant.filter(|variant| !project.variants.contains_key(variant)) {
            return Err(unknown("variant", &variant, project.variants.keys()));
        }
        paths.push(match part.subtrees.first() {
            Some(_) if project.apt.is_some() => return Err(APT_SUBTREES.into()),
            Some(subtree) => path(subtree).map(|()| format!("{name}/{subtree}"))?,
            None => name.to_owned(),
        });
    }
    disjoint(&paths)
}

const APT_SUBTREES: &str =
    "an apt repository cannot be split into subtrees; filter it by suite or architecture";

#[derive(Default)]
pub(crate) struct Checker {
    table: Vec<String>,
    problems: Vec<(Vec<String>, String)>,
}

impl Checker {
    /// Sets the table that later keys belong to.
    pub fn enter(&mut self, table: &[&str]) {
        self.table = table.iter().map(|&key| key.into()).collect();
    }

    pub fn require(&mut self, key: &str, condition: bool, message: impl ToString) {
        if !condition && self.problems.len() < MAX_PROBLEMS {
            let path = self.table.iter().cloned().chain(key.split_terminator('.').map(String::from));
            self.problems.push((path.collect(), message.to_string()));
        }
    }

    pub fn values<'a>(
        &mut self,
        key: &str,
        values: impl IntoIterator<Item = &'a String>,
        rule: impl Fn(&str) -> Verdict,
    ) {
        for problem in values.into_iter().filter_map(|value| rule(value).err()) {
            self.require(key, false, problem);
        }
    }

    fn project(&mut self, project: &Project) {
        self.require(
            "upstream",
            !project.upstreams.is_empty(),
            "required, for example \"rsync://mirror.example.org/debian\"",
        );
        self.values("upstream", &project.upstreams, upstream);
        let over_http = project.upstreams.iter().any(|url| url.starts_with("http"));
        match &project.apt {
            Some(apt) => self.apt(apt, over_http),
            None => self.require(
                "upstream",
                !over_http,
                "only apt repositories sync over HTTP; set apt.suites and apt.signing_key, or use rsync://",
            ),
        }
        self.values("description", &project.description, text);
        self.values("fallback", &project.fallback, web_url);
        self.values("include", &project.include, pattern);
        self.values("exclude", &project.exclude, pattern);
        self.require(
            "include",
            project.include.is_empty() || !project.exclude.is_empty() || !project.variants.is_empty(),
            "has no effect without `exclude`, because it lists exceptions",
        );
        self.values("freshness.file", &project.freshness.file, path);
        self.require("max_delete_percent", project.max_delete_percent <= 100, "must be from 0 to 100");
        self.values("variant", project.variants.keys(), name);
        self.values("variant", project.variants.values().flat_map(|variant| &variant.exclude), pattern);

        let subtrees = &project.subtrees;
        self.values("subtrees", subtrees.keys(), path);
        self.require(
            "subtrees",
            subtrees.len() <= MAX_SUBTREES,
            format_args!("the limit is {MAX_SUBTREES} per project"),
        );
        self.require("subtrees", subtrees.is_empty() || project.apt.is_none(), APT_SUBTREES);
        let total = subtrees.values().map(|size| size.0).fold(0, u64::saturating_add);
        self.require(
            "subtrees",
            project.size.is_none_or(|size| total <= size.0),
            "their sizes exceed the project's `size`",
        );
        if let Err(problem) = disjoint(subtrees.keys()) {
            self.require("subtrees", false, problem);
        }
    }

    fn apt(&mut self, apt: &Apt, over_http: bool) {
        self.require(
            "apt.suites",
            !over_http || !apt.suites.is_empty(),
            "required, for example [\"stable\"]",
        );
        self.values("apt.suites", &apt.suites, path);
        self.values("apt.components", &apt.components, path);
        self.values("apt.architectures", &apt.architectures, name);
        let key = &apt.signing_key;
        let armored = key.trim_start().starts_with("-----BEGIN PGP PUBLIC KEY BLOCK-----")
            && !key.contains("PRIVATE KEY");
        self.require(
            "apt.signing_key",
            armored || (key.starts_with('/') && text(key).is_ok()),
            "expected the output of `gpg --export --armor`, or the absolute path of a keyring",
        );
    }

    fn node(&mut self, node: &Node) {
        self.values("hostname", [&node.hostname], hostname);
        self.values("sponsor", &node.sponsor, text);
        self.values("sponsor_url", &node.sponsor_url, web_url);
        self.require("http_port", node.http_port != 0, "must be from 1 to 65535");
        let mut ports = BTreeSet::from([node.http_port]);
        for (key, port) in [("https_port", node.https_port), ("rsync_port", node.rsync_port)] {
            self.require(key, port == 0 || ports.insert(port), format_args!("port {port} is used twice"));
        }
        for prefix in &node.prefixes {
            self.require(
                "prefixes",
                *prefix == prefix.trunc(),
                format_args!("{prefix} has host bits set; did you mean {}?", prefix.trunc()),
            );
        }
        self.require("asn", !node.asn.contains(&0), "AS 0 is reserved");
        self.require(
            "disk",
            node.disk.is_some() || node.projects != Projects::Auto,
            "required with projects = \"auto\"",
        );
        self.location(&node.location);
        self.network(&node.network);
    }

    fn location(&mut self, location: &Location) {
        self.values("location.continent", &location.continent, |value| {
            expect(
                CONTINENTS.iter().any(|(code, _)| code.eq_ignore_ascii_case(value)),
                value,
                "AF, AN, AS, EU, NA, OC or SA",
            )
        });
        self.values("location.country", &location.country, |value| {
            expect(
                value.len() == 2 && value.bytes().all(|byte| byte.is_ascii_alphabetic()),
                value,
                "a two-letter code such as \"US\"",
            )
        });
        self.require(
            "location.country",
            !location.country.as_ref().is_some_and(|code| code.eq_ignore_ascii_case("UK")),
            "the code of the United Kingdom is \"GB\"",
        );
        self.values("location.region", &location.region, text);
        self.values("location.city", &location.city, text);
        let valid = match (location.latitude, location.longitude) {
            (Some(latitude), Some(longitude)) => latitude.abs() <= 90.0 && longitude.abs() <= 180.0,
            (latitude, longitude) => latitude.is_none() && longitude.is_none(),
        };
        self.require("location", valid, "expected both a latitude (-90 to 90) and a longitude (-180 to 180)");
    }

    fn network(&mut self, network: &Network) {
        self.values("network.interface", &network.interface, |value| {
            expect(is_word(value, "-_.:"), value, "an interface name or MAC address")
        });
        for net in &network.addresses {
            // Both addresses of a /31 are hosts (RFC 3021).
            let reserved = net.addr().is_ipv4()
                && net.prefix_len() < 31
                && [net.network(), net.broadcast()].contains(&net.addr());
            self.require(
                "network.addresses",
                !reserved,
                format_args!("{net} is a network or broadcast address"),
            );
        }
        let mut families = BTreeSet::new();
        for gateway in &network.gateways {
            let key = "network.gateway";
            let link_local = matches!(gateway, IpAddr::V6(address) if address.is_unicast_link_local());
            let reachable = network.addresses.iter().any(|net| {
                net.addr().is_ipv4() == gateway.is_ipv4()
                    && (link_local || net.contains(gateway) || net.prefix_len() == net.max_prefix_len())
            });
            self.require(
                key,
                reachable,
                format_args!("{gateway} is outside the subnets in network.addresses"),
            );
            self.require(
                key,
                network.addresses.iter().all(|net| net.addr() != *gateway),
                format_args!("{gateway} is the node's own address"),
            );
            self.require(
                key,
                families.insert(gateway.is_ipv4()),
                "expected at most one gateway per address family",
            );
        }
    }
}
