//! Converts a fleet to placement problems, and their solutions to plans.

use super::problem::{Host, Item, Layout, Problem};
use super::{DAY_SECS, NodePlan};
use crate::selection::entries;
use crate::{Fleet, Node, Selections, Sizes};
use std::collections::BTreeSet;
use stead_units::MAX_BYTES;

/// A project and one of its declared subtrees, or `""` for the rest of the project.
pub type Part<'a> = (&'a str, &'a str);

/// All parts. The rest of a project follows its subtrees.
pub fn parts(fleet: &Fleet) -> impl Iterator<Item = Part<'_>> {
    fleet.projects.iter().flat_map(|(name, project)| {
        project.subtrees.keys().map(String::as_str).chain([""]).map(|subtree| (name.as_str(), subtree))
    })
}

/// A node of a region.
pub struct Member<'a> {
    pub name: &'a str,
    node: &'a Node,
    /// The disk budget, if the node is planned.
    pub disk: Option<u64>,
    pub current: Selections,
    /// Selections that stay, because they do not consist of parts with known sizes.
    fixed: Selections,
    fixed_bytes: u64,
}

impl<'a> Member<'a> {
    pub fn new(
        fleet: &'a Fleet,
        sizes: &Sizes,
        name: &'a str,
        disk: Option<u64>,
        current: Selections,
    ) -> Self {
        let mut fixed = current.clone();
        fixed.retain(|project, part| {
            let declared = &fleet.projects[project].subtrees;
            disk.is_none()
                || part.variant.is_some()
                || part.subtrees.iter().any(|subtree| !declared.contains_key(subtree))
                || (part.is_whole() && sizes.get(project).is_none())
        });
        let mut fixed_bytes =
            entries(&fixed).iter().filter_map(|entry| sizes.largest(entry)).fold(0, u64::saturating_add);
        if disk.is_some_and(|disk| fixed_bytes > disk) {
            (fixed, fixed_bytes) = Default::default();
        }
        Self { name, node: &fleet.nodes[name], disk, current, fixed, fixed_bytes }
    }
}

/// Translates between the fleet's parts and the items of a [`Problem`].
pub struct Catalog<'a> {
    parts: Vec<Part<'a>>,
    /// An item of unknown size is larger than any disk.
    pub items: Vec<Item>,
}

impl<'a> Catalog<'a> {
    pub fn new(fleet: &'a Fleet, sizes: &Sizes) -> Self {
        let mut items = Vec::<Item>::new();
        for (name, project) in &fleet.projects {
            let first = items.len();
            for subtree in project.subtrees.keys() {
                let size = sizes.largest(&format!("{name}/{subtree}")).unwrap_or(0).max(1);
                items.push(Item { size, first: items.len(), ..Item::default() });
            }
            let subtrees = items[first..].iter().map(|item| item.size).sum();
            let size = sizes.largest(name).map_or(MAX_BYTES + 1, |size| size.max(1).saturating_sub(subtrees));
            items.push(Item { size, first, ..Item::default() });
        }
        Self { parts: parts(fleet).collect(), items }
    }

    pub fn problem(&self, members: &[Member], demand: impl Fn(&Part<'a>) -> u64) -> Problem {
        let mut items = self.items.clone();
        for (item, part @ (project, subtree)) in items.iter_mut().zip(&self.parts) {
            item.demand = demand(part);
            for (host, member) in members.iter().enumerate() {
                let copy = member.current.get(*project).filter(|held| held.spans(subtree)).map(|_| host);
                if member.fixed.contains_key(*project) {
                    item.blocked.push(host);
                    item.pinned.extend(copy);
                } else {
                    item.held.extend(copy);
                }
            }
        }
        let hosts = members.iter().map(|member| Host {
            disk: member.disk.map_or(0, |disk| disk - member.fixed_bytes),
            egress: member.node.egress.map_or(u64::MAX, |rate| rate.0.saturating_mul(DAY_SECS)),
        });
        Problem::new(items, hosts.collect())
    }

    pub fn node_plan(&self, problem: &Problem, layout: &Layout, host: usize, member: &Member) -> NodePlan {
        let mut plan = NodePlan {
            disk_bytes: member.disk.unwrap_or(0),
            used_bytes: member.fixed_bytes,
            ..NodePlan::default()
        };
        let mut selections = member.fixed.clone();
        for ((item, hosts), &(project, subtree)) in problem.items.iter().zip(layout).zip(&self.parts) {
            let held = item.held.contains(&host);
            if hosts.contains(&host) {
                plan.used_bytes += item.size;
                plan.download_bytes += if held { 0 } else { item.size };
                let subtrees = &mut selections.entry(project.into()).or_default().subtrees;
                if subtree.is_empty() { subtrees.clear() } else { subtrees.push(subtree.into()) }
            } else if held && item.size <= MAX_BYTES {
                plan.delete_bytes = plan.delete_bytes.saturating_add(item.size);
            }
        }
        plan.projects = entries(&selections);
        let [before, after] = [entries(&member.current), plan.projects.clone()].map(BTreeSet::from_iter);
        plan.added = after.difference(&before).cloned().collect();
        plan.removed = before.difference(&after).cloned().collect();
        plan
    }
}
