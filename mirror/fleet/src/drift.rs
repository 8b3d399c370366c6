//! Compares a project's published mirror list with what the nodes host.

use crate::register::{addresses, error, mirrors};
use crate::{Error, Fleet, Placement};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The result of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Drift {
    /// The nodes that host the project and are registered correctly.
    pub matching: Vec<String>,
    /// The differences.
    pub findings: Vec<Finding>,
}

/// One difference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The node's name, or the host name of an unknown node.
    pub node: String,
    /// What differs.
    pub kind: Kind,
    /// The registered URL, or the one to register.
    pub url: String,
}

/// The kinds of drift.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The node hosts the project, but is not listed.
    Unregistered,
    /// The node is listed, but does not host the project.
    NotHosted,
    /// The node hosts only subtrees, and the listed URL is outside them.
    Partial,
    /// The node does not serve the listed scheme, port or path.
    WrongUrl,
    /// A host in the fleet's domain is listed, but is not in the fleet file.
    UnknownNode,
}

/// The mirror URLs in an AlmaLinux registration, or all URLs in any other text, JSON or XML.
pub fn listed_urls(text: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct Registration {
        address: BTreeMap<String, String>,
    }
    if let Ok(Registration { address }) = serde_saphyr::from_str(text) {
        return address.into_values().collect();
    }
    let text = text.replace("\\/", "/");
    let words = text.split(|c: char| !c.is_ascii_graphic() || "\"'<>(),;=#|".contains(c));
    words
        .filter(|word| {
            ["http://", "https://", "rsync://", "ftp://"].iter().any(|scheme| word.starts_with(scheme))
        })
        .map(String::from)
        .collect()
}

/// A listed URL in normal form.
struct Listed<'a> {
    url: &'a str,
    host: String,
    /// The scheme, host and any port other than the default.
    base: String,
    project: &'a str,
    path: &'a str,
}

impl<'a> Listed<'a> {
    fn parse(url: &'a str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let mut parts = rest.splitn(3, '/');
        let authority = parts.next()?.to_lowercase();
        let (host, port) =
            authority.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).unwrap_or((&authority, ""));
        let is_default = matches!((scheme, port), ("http", "80") | ("https", "443") | ("rsync", "873"));
        Some(Self {
            url,
            host: host.trim_matches(['[', ']']).into(),
            base: format!("{scheme}://{}", if is_default { host } else { &authority }),
            project: parts.next().unwrap_or_default(),
            path: parts.next().unwrap_or_default(),
        })
    }
}

/// Compares `urls` with `hosted`. Other operators' hosts are ignored; every host within `domain` counts as ours.
pub fn drift(
    fleet: &Fleet,
    hosted: &Placement,
    project: &str,
    urls: &[String],
    domain: Option<&str>,
) -> Result<Drift, Error> {
    let mirrors = mirrors(fleet, hosted, project)?;
    if urls.is_empty() {
        return Err(error("the mirror list contains no URLs"));
    }
    let suffix = domain.map(|domain| format!(".{}", domain.trim_matches('.').to_lowercase()));
    let (mut findings, mut registered) = (BTreeMap::new(), BTreeSet::new());
    for listed in urls.iter().filter_map(|url| Listed::parse(url)) {
        if listed.project != project && fleet.projects.contains_key(listed.project) {
            continue;
        }
        let root = format!("{}/{project}/", listed.base);
        let serves =
            |node| addresses(fleet, node, project).values().any(|url| url.eq_ignore_ascii_case(&root));
        let nodes = fleet.nodes.iter().filter(|(_, node)| node.hostname.eq_ignore_ascii_case(&listed.host));
        let Some((name, node)) = nodes.max_by_key(|(_, node)| serves(node)) else {
            if suffix.as_ref().is_some_and(|suffix| listed.host.ends_with(suffix)) {
                findings.insert(listed.host, (Kind::UnknownNode, listed.url.to_owned()));
            }
            continue;
        };
        registered.insert(name.as_str());
        let kind = match mirrors.iter().find(|mirror| mirror.name == name) {
            None => Kind::NotHosted,
            Some(_) if listed.project != project || !serves(node) => Kind::WrongUrl,
            Some(mirror) if !mirror.selection.spans(listed.path) => Kind::Partial,
            Some(_) => continue,
        };
        findings.entry(name.clone()).or_insert((kind, listed.url.to_owned()));
    }
    // A node with only subtrees is reached through the fleet's redirector, and needs no registration.
    for mirror in mirrors
        .iter()
        .filter(|mirror| mirror.selection.subtrees.is_empty() && !registered.contains(mirror.name))
    {
        findings.insert(
            mirror.name.into(),
            (Kind::Unregistered, format!("{}/{project}/", mirror.node.http_url())),
        );
    }
    Ok(Drift {
        matching: registered
            .into_iter()
            .filter(|name| !findings.contains_key(*name))
            .map(String::from)
            .collect(),
        findings: findings.into_iter().map(|(node, (kind, url))| Finding { node, kind, url }).collect(),
    })
}
