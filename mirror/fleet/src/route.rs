//! Ranks nodes for a client, and renders the result as a Metalink or a mirror list.

use crate::{Location, Node, Sample, client_network};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;

/// The media type of [`metalink`].
pub const METALINK_TYPE: &str = "application/metalink4+xml";

/// Nodes share a client's traffic if their distances differ by less than this.
const BAND_KM: f64 = 500.0;

/// A node without an egress budget is weighted like a 1 Gbit/s port.
const DEFAULT_EGRESS: u64 = 125_000_000;

/// What is known about a client.
#[derive(Clone, Debug)]
pub struct Client {
    /// The source address.
    pub address: IpAddr,
    /// The autonomous system.
    pub asn: Option<u32>,
    /// The location; the default if unknown.
    pub location: Location,
}

/// A healthy node with a fresh copy of the requested file.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The node's name.
    pub name: &'a str,
    /// The node's table in the fleet file.
    pub node: &'a Node,
    /// Recent outbound traffic in bytes per second.
    pub egress_rate: u64,
}

/// A ranked node.
#[derive(Clone, Copy, Debug)]
pub struct Choice<'a> {
    /// The node's name.
    pub name: &'a str,
    /// The node's table in the fleet file.
    pub node: &'a Node,
    /// The rule that ranked it.
    pub reason: Reason,
}

/// The routing rules, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The client is in one of the sponsor's prefixes. The longest wins.
    Prefix,
    /// The client is in the sponsor's autonomous system.
    Asn,
    /// The node is ranked by its distance from the client.
    Location,
    /// The distance is unknown, so only spare egress counts.
    Capacity,
    /// The node has no spare egress, and is a last resort.
    OverBudget,
}

impl Reason {
    /// The name in JSON, headers and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Prefix => "prefix",
            Self::Asn => "asn",
            Self::Location => "location",
            Self::Capacity => "capacity",
            Self::OverBudget => "over_budget",
        }
    }
}

/// Orders candidates, best first, and omits drained nodes.
///
/// Equally good nodes share clients in proportion to spare egress. Rendezvous hashing keeps a client network
/// on one node, so that a package manager gets its index and packages from the same tree.
pub fn rank<'a>(client: &Client, candidates: impl IntoIterator<Item = Candidate<'a>>) -> Vec<Choice<'a>> {
    let address = client.address.to_canonical();
    let mut scored = Vec::new();
    for Candidate { name, node, egress_rate } in
        candidates.into_iter().filter(|candidate| !candidate.node.drain)
    {
        let budget = node.egress.map_or(DEFAULT_EGRESS, |rate| rate.0);
        let distance = client.location.distance_km(&node.location);
        let (reason, cost) = if let Some(length) = node.longest_prefix(address) {
            (Reason::Prefix, -f64::from(length))
        } else if client.asn.is_some_and(|asn| node.asn.contains(&asn)) {
            (Reason::Asn, distance.unwrap_or(FAR_KM) / BAND_KM)
        } else if node.egress.is_some() && egress_rate >= budget {
            (Reason::OverBudget, 0.0)
        } else {
            distance.map_or((Reason::Capacity, 0.0), |km| (Reason::Location, km / BAND_KM))
        };
        let weight = budget.saturating_sub(egress_rate).max(budget / 100).max(1);
        let draw = -uniform((client_network(address), name)).ln() / weight as f64;
        scored.push((Choice { name, node, reason }, cost, draw));
    }
    scored.sort_by(|a, b| a.0.reason.cmp(&b.0.reason).then(a.1.total_cmp(&b.1)));
    for tier in scored.chunk_by_mut(|a, b| a.0.reason == b.0.reason) {
        let lowest = tier[0].1;
        let band = |cost: f64| (cost - lowest) as u64;
        tier.sort_by(|a, b| band(a.1).cmp(&band(b.1)).then(a.2.total_cmp(&b.2)));
    }
    scored.into_iter().map(|(choice, ..)| choice).collect()
}

/// Hashes a key to a number in (0, 1].
pub(crate) fn uniform(key: impl std::hash::Hash) -> f64 {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
    (hash as f64 + 1.0) / u64::MAX as f64
}

impl Node {
    pub(crate) fn longest_prefix(&self, address: IpAddr) -> Option<u8> {
        self.prefixes
            .iter()
            .filter(|prefix| prefix.contains(&address))
            .map(|prefix| prefix.prefix_len())
            .max()
    }
}

/// The assumed distance between continents.
pub(crate) const FAR_KM: f64 = 10_000.0;

impl Location {
    /// The great-circle distance, or without coordinates an estimate from the country and continent.
    pub(crate) fn distance_km(&self, other: &Self) -> Option<f64> {
        const EARTH_RADIUS_KM: f64 = 6371.0;
        let point = |place: &Self| Some((place.latitude?.to_radians(), place.longitude?.to_radians()));
        if let (Some(a), Some(b)) = (point(self), point(other)) {
            let cosine = a.0.sin() * b.0.sin() + a.0.cos() * b.0.cos() * (a.1 - b.1).cos();
            return Some(EARTH_RADIUS_KM * cosine.clamp(-1.0, 1.0).acos());
        }
        let same =
            |a: &Option<String>, b: &Option<String>| Some(a.as_ref()?.eq_ignore_ascii_case(b.as_ref()?));
        match (same(&self.country, &other.country), same(&self.continent, &other.continent)) {
            (Some(true), _) => Some(500.0),
            (_, Some(true)) => Some(2500.0),
            (None, None) => None,
            _ => Some(FAR_KM),
        }
    }
}

/// The URL of a decoded path within a project.
pub fn file_url(base: &str, project: &str, path: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    format!("{}/{project}/{}", base.trim_end_matches('/'), utf8_percent_encode(path, ESCAPED))
}

/// One source of a file.
#[derive(Clone, Debug)]
pub struct Link {
    /// The result of [`file_url`].
    pub url: String,
    /// The node's country code.
    pub country: Option<String>,
}

/// A Metalink 4 document (RFC 5854) with the links in order of priority. An empty hash is omitted.
pub fn metalink(file_name: &str, sample: Option<&Sample>, links: &[Link]) -> String {
    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<metalink xmlns=\"urn:ietf:params:xml:ns:metalink\">\n  <file name=\"{}\">\n",
        xml_text(file_name.rsplit('/').next().unwrap_or_default())
    );
    if let Some(Sample { size, sha256, .. }) = sample {
        xml += &format!("    <size>{size}</size>\n");
        if !sha256.is_empty() {
            xml += &format!("    <hash type=\"sha-256\">{}</hash>\n", xml_text(sha256));
        }
    }
    for (priority, link) in (1..).zip(links) {
        let location =
            link.country.as_ref().map(|code| format!(" location=\"{}\"", xml_text(&code.to_lowercase())));
        xml += &format!(
            "    <url priority=\"{priority}\"{}>{}</url>\n",
            location.unwrap_or_default(),
            xml_text(&link.url)
        );
    }
    xml + "  </file>\n</metalink>\n"
}

/// One URL per line, for dnf's `mirrorlist` and apt's `mirror+http` method.
pub fn mirror_list(links: &[Link]) -> String {
    links.iter().flat_map(|link| [&link.url, "\n"]).collect()
}

/// Escapes text, and replaces the characters that XML cannot represent.
fn xml_text(text: &str) -> String {
    let forbidden = |c: char| c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}');
    quick_xml::escape::escape(text).replace(forbidden, "_")
}
