//! The part of a project that a node holds.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node's selections by project name.
pub type Selections = BTreeMap<String, Selection>;

/// The part of a project that a node holds. The default is the whole project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Selection {
    /// If not empty, only these directories and the freshness file. No leading or trailing slashes.
    pub subtrees: Vec<String>,
    /// The variant whose exclusions apply.
    pub variant: Option<String>,
}

impl Selection {
    /// Whether this is the whole project.
    pub fn is_whole(&self) -> bool {
        self.subtrees.is_empty() && self.variant.is_none()
    }

    /// Whether this selection has every file of `other`.
    pub fn contains(&self, other: &Self) -> bool {
        (self.variant.is_none() || self.variant == other.variant)
            && (self.subtrees.is_empty() || !other.subtrees.is_empty())
            && other.subtrees.iter().all(|subtree| self.spans(subtree))
    }

    /// Whether a path is in a selected directory, regardless of exclusions.
    pub(crate) fn spans(&self, path: &str) -> bool {
        self.subtrees.is_empty() || self.subtrees.iter().any(|subtree| is_within(path, subtree))
    }

    /// The entries of a `projects` list that select this.
    pub fn entries(&self, project: &str) -> Vec<String> {
        match &self.variant {
            Some(variant) => vec![format!("{project}:{variant}")],
            None if self.subtrees.is_empty() => vec![project.to_owned()],
            None => self.subtrees.iter().map(|subtree| format!("{project}/{subtree}")).collect(),
        }
    }

    /// Splits an entry of a `projects` list into the project name and the selection.
    pub(crate) fn parse(entry: &str) -> (&str, Self) {
        let entry = entry.trim_end_matches('/');
        if let Some((project, subtree)) = entry.split_once('/') {
            (project, Self { subtrees: vec![subtree.into()], variant: None })
        } else if let Some((project, variant)) = entry.split_once(':') {
            (project, Self { subtrees: Vec::new(), variant: Some(variant.into()) })
        } else {
            (entry, Self::default())
        }
    }
}

/// Groups non-overlapping entries of a `projects` list by project.
pub(crate) fn group(entries: &[String]) -> Selections {
    let mut selections = Selections::new();
    for (project, part) in entries.iter().map(|entry| Selection::parse(entry)) {
        let selection = selections.entry(project.into()).or_default();
        selection.subtrees.extend(part.subtrees);
        selection.variant = part.variant;
    }
    selections.values_mut().for_each(|selection| selection.subtrees.sort());
    selections
}

/// Whether `path` is `directory` or below it.
pub(crate) fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The inverse of [`group`].
pub(crate) fn entries(selections: &Selections) -> Vec<String> {
    selections.iter().flat_map(|(project, selection)| selection.entries(project)).collect()
}
