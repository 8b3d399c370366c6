//! Demand by project, subtree and region.

use super::DAY_SECS;
use crate::route::{Client, uniform};
use crate::{Fleet, Location, Node, Traffic};
use serde::Serialize;
use std::collections::BTreeMap;

/// How near to the client a node must be for its traffic to count as served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// Anywhere.
    Fleet,
    /// On the same continent.
    Continent,
    /// In the same country.
    Country,
}

impl Scope {
    pub(super) fn region(self, location: &Location) -> Option<String> {
        match self {
            Self::Fleet => None,
            Self::Continent => location.continent.as_deref().map(str::to_uppercase),
            Self::Country => location.country.as_deref().map(str::to_uppercase),
        }
    }

    /// The region of the client's sponsor node, or else of its own location.
    pub(super) fn client_region(self, fleet: &Fleet, client: &Client) -> Option<String> {
        let affinity = |node: &Node| {
            (
                node.longest_prefix(client.address.to_canonical()),
                client.asn.is_some_and(|asn| node.asn.contains(&asn)),
            )
        };
        let sponsor = fleet
            .nodes
            .values()
            .max_by_key(|node| affinity(node))
            .filter(|node| affinity(node) != (None, false));
        self.region(sponsor.map_or(&client.location, |node| &node.location))
    }
}

/// Where demand figures come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// The nodes' traffic counters.
    Statistics,
    /// Imported access logs.
    AccessLogs,
    /// Generated, not measured.
    Synthetic,
}

/// The bytes per day that clients request.
#[derive(Clone, Debug)]
pub struct Demand<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) scope: Scope,
    pub(super) source: Source,
    /// By project and subtree (empty for the rest of the project), then by region.
    pub(super) rates: BTreeMap<(&'a str, &'a str), BTreeMap<Option<String>, f64>>,
}

impl<'a> Demand<'a> {
    /// No demand.
    pub fn new(fleet: &'a Fleet, scope: Scope, source: Source) -> Self {
        Self { fleet, scope, source, rates: BTreeMap::new() }
    }

    /// Zipf-distributed demand in an arbitrary but repeatable order. The total equals the egress budgets.
    pub fn synthetic(fleet: &'a Fleet, scope: Scope) -> Self {
        const EXPONENT: f64 = 0.9;
        const BYTES_PER_UNLIMITED_NODE: f64 = 2e12;
        let mut parts: Vec<_> = super::catalog::parts(fleet).collect();
        parts.sort_by_cached_key(|part| uniform(part).to_bits());
        let weights = (1..=parts.len()).map(|rank| (rank as f64).powf(-EXPONENT));
        let egress = fleet
            .nodes
            .values()
            .map(|node| node.egress.map_or(BYTES_PER_UNLIMITED_NODE, |rate| rate.0 as f64 * DAY_SECS as f64));
        let scale = egress.sum::<f64>() / weights.clone().sum::<f64>();
        let mut demand = Self::new(fleet, scope, Source::Synthetic);
        for ((project, subtree), weight) in parts.into_iter().zip(weights) {
            demand.add(project, subtree, None, weight * scale);
        }
        demand
    }

    /// Adds a counter that `node` accumulated over `secs`, taken as at least an hour. A client without a known
    /// region is attributed to the node's.
    pub fn add_traffic(&mut self, node: &str, row: &Traffic, secs: u64, client: Option<&Client>) {
        let region = client
            .and_then(|client| self.scope.client_region(self.fleet, client))
            .or_else(|| self.scope.region(&self.fleet.nodes.get(node)?.location));
        self.add(
            &row.project,
            &row.subtree,
            region,
            row.bytes as f64 * DAY_SECS as f64 / secs.max(3600) as f64,
        );
    }

    /// Returns whether the project exists.
    pub(super) fn add(&mut self, project: &str, path: &str, region: Option<String>, amount: f64) -> bool {
        let Some((name, project)) = self.fleet.projects.get_key_value(project) else {
            return false;
        };
        *self.rates.entry((name, project.subtree_of(path))).or_default().entry(region).or_default() += amount;
        true
    }
}
