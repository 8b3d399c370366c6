//! Assigns projects and subtrees to nodes so that they serve the most bytes within their budgets.
//!
//! Regions are planned independently. Within one, any node that holds an item can serve its demand, so the value
//! of a layout is a maximum flow.

mod access_log;
mod catalog;
mod demand;
mod problem;
mod search;
#[cfg(test)]
mod tests;

pub use access_log::{AccessLogs, LogSummary};
pub use demand::{Demand, Scope, Source};

use crate::error::{DEMAND, PLACEMENT};
use crate::selection::group;
use crate::{Error, Fleet, Placement, Projects, Selection, Sizes};
use catalog::{Catalog, Member};
use problem::ratio;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use stead_units::MAX_BYTES;

const DAY_SECS: u64 = 86_400;

/// The search effort, in rounds times items.
const EFFORT: usize = 200_000;

/// What the planner may change.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Plan every node that has a disk budget, not only the `auto` nodes.
    pub all_nodes: bool,
    /// The gain in a region that justifies removing copies.
    pub min_gain_percent: f64,
}

/// A proposed placement. Traffic is modelled, in bytes per day.
#[derive(Clone, Debug, Serialize)]
pub struct Plan {
    /// Where the demand came from.
    pub demand_source: Source,
    /// The size of a region.
    pub scope: Scope,
    /// The number of projects and subtrees.
    pub items: usize,
    /// Traffic totals.
    pub bytes_per_day: Totals,
    /// The gain over the current assignment, unless that serves nothing.
    pub gain_percent: Option<f64>,
    /// The distance from the upper bound.
    pub gap_percent: f64,
    /// The planned nodes by name.
    pub nodes: BTreeMap<String, NodePlan>,
    /// Projects that could not be planned, or lose their last copy.
    pub warnings: Vec<String>,
}

/// The traffic of a whole fleet.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Totals {
    /// Requested by clients.
    pub demand: u64,
    /// Served by the current assignment.
    pub current: u64,
    /// Served by the plan.
    pub planned: u64,
    /// No assignment within the budgets serves more.
    pub upper_bound: u64,
}

/// The plan for one node.
#[derive(Clone, Debug, Default, Serialize)]
pub struct NodePlan {
    /// The new content, in the syntax of a `projects` list.
    pub projects: Vec<String>,
    /// New entries.
    pub added: Vec<String>,
    /// Dropped entries.
    pub removed: Vec<String>,
    /// The disk budget.
    pub disk_bytes: u64,
    /// The size of the new content.
    pub used_bytes: u64,
    /// The bytes to download.
    pub download_bytes: u64,
    /// The bytes to delete.
    pub delete_bytes: u64,
}

impl Plan {
    /// The placement that results from adopting this plan.
    pub fn placement(&self, current: &Placement) -> Placement {
        let planned = self.nodes.iter().map(|(name, node)| (name.clone(), group(&node.projects)));
        current.clone().into_iter().chain(planned).collect()
    }
}

/// Plans the fleet of `demand`, starting from the adopted placement.
pub fn plan(demand: &Demand, current: &Placement, sizes: &Sizes, options: Options) -> Result<Plan, Error> {
    let fleet = demand.fleet;
    let mut regions = BTreeMap::<_, Vec<_>>::new();
    for (name, node) in fleet.nodes.iter().filter(|(_, node)| !node.drain) {
        let disk =
            node.disk.filter(|_| options.all_nodes || node.projects == Projects::Auto).map(|disk| disk.0);
        let member = Member::new(fleet, sizes, name, disk, fleet.selections(name, current));
        regions.entry(demand.scope.region(&node.location)).or_default().push(member);
    }
    if regions.values().flatten().all(|member| member.disk.is_none()) {
        return Err(Error::new(PLACEMENT, "the fleet has no `auto` nodes to plan"));
    }
    let catalog = Catalog::new(fleet, sizes);
    if catalog.items.iter().all(|item| item.size > MAX_BYTES) {
        return Err(Error::new(PLACEMENT, "no project has a declared or measured size"));
    }
    match demand.rates.values().flat_map(BTreeMap::values).sum::<f64>() {
        ..1.0 => return Err(Error::new(DEMAND, "found no downloads of the fleet's projects")),
        1e18.. => {
            return Err(Error::new(DEMAND, "the demand exceeds the limit of 1000 PB per day"));
        }
        _ => {}
    }

    let (mut totals, mut nodes) = (Totals::default(), BTreeMap::new());
    let node_count = regions.values().flatten().count();
    let rounds = (EFFORT / catalog.items.len() / regions.len()).clamp(8, 1000);
    for (region, members) in &regions {
        // Demand from an unknown region, or one without nodes, is divided evenly among all nodes.
        let share = |origin: &Option<String>| match origin.is_some() && regions.contains_key(origin) {
            true => f64::from(origin == region),
            false => members.len() as f64 / node_count as f64,
        };
        let problem = catalog.problem(members, |part| {
            demand
                .rates
                .get(part)
                .into_iter()
                .flatten()
                .map(|(origin, rate)| rate * share(origin))
                .sum::<f64>()
                .round() as u64
        });
        let bound = problem.upper_bound();
        let layout = problem.solve(bound, options.min_gain_percent / 100.0, rounds);
        totals.demand += problem.items.iter().map(|item| item.demand).sum::<u64>();
        totals.current += problem.flow(&problem.current()).served;
        totals.planned += problem.flow(&layout).served;
        totals.upper_bound += bound;
        for (host, member) in members.iter().enumerate().filter(|(_, member)| member.disk.is_some()) {
            nodes.insert(member.name.to_owned(), catalog.node_plan(&problem, &layout, host, member));
        }
    }
    Ok(Plan {
        demand_source: demand.source,
        scope: demand.scope,
        items: catalog.items.len(),
        bytes_per_day: totals,
        gain_percent: (totals.current > 0).then(|| 100.0 * (ratio(totals.planned, totals.current) - 1.0)),
        gap_percent: 100.0 * ratio(totals.upper_bound.saturating_sub(totals.planned), totals.upper_bound),
        warnings: warnings(fleet, sizes, regions.values().flatten(), &nodes),
        nodes,
    })
}

fn warnings<'a>(
    fleet: &Fleet,
    sizes: &Sizes,
    members: impl Iterator<Item = &'a Member<'a>>,
    nodes: &BTreeMap<String, NodePlan>,
) -> Vec<String> {
    let after: Vec<_> = members
        .map(|member| {
            nodes.get(member.name).map_or_else(|| member.current.clone(), |node| group(&node.projects))
        })
        .collect();
    let is_lost = |entry: &&String| {
        let (project, part) = Selection::parse(entry);
        !after.iter().any(|held| held.get(project).is_some_and(|held| held.contains(&part)))
    };
    let lost: BTreeSet<_> = nodes.values().flat_map(|node| &node.removed).filter(is_lost).collect();
    let unknown = fleet.projects.keys().filter(|name| sizes.get(name).is_none()).collect();
    [("no complete copy remains of", lost), ("not placed, because `size` is unknown", unknown)]
        .into_iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(text, names)| {
            format!("{text}: {}", names.into_iter().map(String::as_str).collect::<Vec<_>>().join(", "))
        })
        .collect()
}
