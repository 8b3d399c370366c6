//! Project sizes, and whether they fit the nodes' disk budgets.

use crate::error::{OVER_BUDGET, PLACEMENT};
use crate::{Error, Fleet, Placement, Projects, Report, Selection, Size, validate};
use std::collections::{BTreeMap, BTreeSet};
use stead_units::MAX_BYTES;

/// Sizes by entry (`PROJECT`, `PROJECT/DIRECTORY` or `PROJECT:VARIANT`).
#[derive(Clone, Debug, Default)]
pub struct Sizes {
    declared: BTreeMap<String, u64>,
    measured: BTreeMap<String, u64>,
}

impl Sizes {
    /// Collects the sizes in the file, and the largest reported size of each entry.
    pub fn measure<'a>(fleet: &Fleet, reports: impl IntoIterator<Item = &'a Report>) -> Self {
        let (mut declared, mut measured) = (BTreeMap::new(), BTreeMap::new());
        let copies = reports.into_iter().flat_map(|report| &report.projects);
        for (name, copy) in copies.filter(|(_, copy)| copy.revision.is_some()) {
            let mut record = |entry: String, bytes: u64| {
                let size = measured.entry(entry).or_default();
                *size = bytes.clamp(*size, MAX_BYTES);
            };
            if let [entry] = copy.selection.entries(name).as_slice() {
                record(entry.clone(), copy.bytes);
            }
            for (path, bytes) in &copy.subtree_bytes {
                record(format!("{name}/{path}"), *bytes);
            }
        }
        for (name, project) in &fleet.projects {
            declared.extend(project.size.map(|size| (name.clone(), size.0)));
            declared.extend(project.subtrees.iter().map(|(path, size)| (format!("{name}/{path}"), size.0)));
            declared.extend(
                project
                    .variants
                    .iter()
                    .filter_map(|(key, variant)| Some((format!("{name}:{key}"), variant.size?.0))),
            );
        }
        Self { declared, measured }
    }

    /// The size of an entry. A declared size wins, because reports describe the trees from before a change of
    /// filters. A variant without its own size has the project's.
    pub fn get(&self, entry: &str) -> Option<u64> {
        let (project, selection) = Selection::parse(entry);
        let own = self.declared.get(entry).or(self.measured.get(entry)).copied();
        own.or_else(|| selection.variant.and_then(|_| self.get(project)))
    }

    /// The size for placement, which must also notice a tree that has outgrown its declared size.
    pub(crate) fn largest(&self, entry: &str) -> Option<u64> {
        self.get(entry).max(self.measured.get(entry).copied())
    }
}

impl Fleet {
    /// Refuses projects that exceed a node's disk budget. Returns warnings about unknown sizes, and about
    /// `auto` nodes that need a new plan: refusing those would block the change that the plan depends on.
    pub fn check_budgets(&self, placement: &Placement, sizes: &Sizes) -> Result<Vec<String>, Error> {
        let (mut problems, mut warnings, mut unsized_entries) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (name, node) in self.nodes.iter().filter(|(_, node)| node.disk.is_some()) {
            let entries = self.entries(name, placement);
            let excess = self.excess(name, &entries, sizes);
            if node.projects == Projects::Auto {
                let problem =
                    excess.or_else(|| entries.is_empty().then(|| format!("node {name} has no projects yet")));
                warnings.extend(problem.map(|problem| format!("{problem}; run `stead mirror plan`")));
            } else {
                problems.extend(excess);
            }
            unsized_entries.extend(entries.into_iter().filter(|entry| sizes.get(entry).is_none()));
        }
        Error::check(OVER_BUDGET, problems)?;
        warnings.extend(
            unsized_entries
                .iter()
                .map(|entry| format!("the size of {entry} is unknown, so the disk budget check omits it")),
        );
        Ok(warnings)
    }

    /// Checks that a placement names only `auto` nodes and existing projects, and that its declared sizes fit.
    pub fn check_placement(&self, placement: &Placement) -> Result<(), Error> {
        let sizes = Sizes::measure(self, []);
        let problems = placement.iter().filter_map(|(name, selections)| {
            if self.nodes.get(name).is_none_or(|node| node.projects != Projects::Auto) {
                return Some(format!("{name:?} is not a node with projects = \"auto\""));
            }
            let entries = crate::selection::entries(selections);
            if selections.values().any(|part| part.variant.is_some() && !part.subtrees.is_empty()) {
                return Some(format!("node {name}: a selection cannot have both a variant and subtrees"));
            }
            validate::entries(self, &entries)
                .err()
                .map(|problem| format!("node {name}: {problem}"))
                .or_else(|| self.excess(name, &entries, &sizes))
        });
        Error::check(PLACEMENT, problems.collect())
    }

    /// The placement to store when this file replaces `old`. A node that becomes `auto` keeps its content.
    ///
    /// A removed node keeps its entry until the next plan is adopted, so that the removal can be undone.
    pub fn carry_placement(&self, old: &Fleet, placement: &Placement) -> Placement {
        let mut carried = placement.clone();
        carried.retain(|name, _| !self.nodes.contains_key(name));

        for (name, _) in self.nodes.iter().filter(|(_, node)| node.projects == Projects::Auto) {
            let mut selections = match placement.get(name) {
                Some(selections) => selections.clone(),
                None => old.selections(name, placement),
            };
            selections.retain(|project, part| validate::entries(self, &part.entries(project)).is_ok());
            carried.insert(name.clone(), selections);
        }
        carried
    }

    fn entries(&self, node: &str, placement: &Placement) -> Vec<String> {
        crate::selection::entries(&self.selections(node, placement))
    }

    fn excess(&self, node: &str, entries: &[String], sizes: &Sizes) -> Option<String> {
        const SHOWN: usize = 8;
        let budget = self.nodes.get(node)?.disk?;
        let mut parts: Vec<_> =
            entries.iter().filter_map(|entry| Some((Size(sizes.get(entry)?), entry))).collect();
        let total = Size(parts.iter().map(|(size, _)| size.0).fold(0, u64::saturating_add));
        (total > budget).then(|| {
            parts.sort_by_key(|(size, _)| std::cmp::Reverse(*size));
            let largest: Vec<_> =
                parts.iter().take(SHOWN).map(|(size, entry)| format!("{entry} {}", size.rounded())).collect();
            format!(
                "node {node} needs {}, which is {} over its disk budget of {budget} ({}{})",
                total.rounded(),
                Size(total.0 - budget.0).rounded(),
                largest.join(", "),
                if parts.len() > SHOWN { ", ..." } else { "" },
            )
        })
    }
}
