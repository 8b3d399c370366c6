//! The configuration that the cluster sends to one node.

use crate::route::FAR_KM;
use crate::selection::group;
use crate::{Acme, Fleet, LOCAL_NODE, Node, Project, Projects, Selection, Selections, Site, Upgrade};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Selections by node name. The cluster stores one for the nodes with `projects = "auto"`.
pub type Placement = BTreeMap<String, Selections>;

/// Everything that one node needs in order to sync and serve.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Assignment {
    /// Increases with every change. A node ignores a lower serial than the one it has.
    pub serial: u64,
    /// The node's name.
    pub name: String,
    /// The node's table in the fleet file.
    pub node: Node,
    /// Public information about the fleet.
    pub site: Site,
    /// Set if the node should obtain a certificate.
    pub acme: Option<Acme>,
    /// The projects to host, by name.
    pub projects: BTreeMap<String, AssignedProject>,
    /// Set while a rollout includes the node.
    pub upgrade: Option<Upgrade>,
}

impl Assignment {
    /// The assignment of an edge that is not in the fleet file. Without ports it serves nothing, and without
    /// projects it deletes nothing.
    pub fn removed(name: &str) -> Self {
        let node = Node { http_port: 0, https_port: 0, rsync_port: 0, ..Node::default() };
        Self { name: name.into(), node, ..Self::default() }
    }

    /// Whether this is the result of [`Self::removed`].
    pub fn is_removed(&self) -> bool {
        *self == Self::removed(&self.name)
    }
}

/// One project on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AssignedProject {
    /// The definition. `exclude` includes the patterns of the selected variant.
    pub project: Project,
    /// The part to hold.
    pub selection: Selection,
    /// Nodes to fill from, in order of preference.
    pub siblings: Vec<Sibling>,
    /// The node syncs at once when this exceeds the last request that it completed.
    pub sync_request: u64,
    /// The latest `sync_request` that must skip the freshness check.
    pub full_sync_request: u64,
    /// The latest `sync_request` that must also compare the content of every file.
    pub checksum_request: u64,
    /// The [`PendingDeletion::id`](crate::PendingDeletion::id) that an operator confirmed.
    pub confirmed_deletion: Option<String>,
}

/// Another node that is assigned at least the same part of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Sibling {
    /// The node's name.
    pub name: String,
    /// The HTTP URL of the project, without a trailing slash.
    pub http: String,
    /// The rsync URL of the project, without a trailing slash.
    pub rsync: Option<String>,
}

impl Sibling {
    /// A node's copy of a project.
    pub fn new(name: &str, node: &Node, project: &str) -> Self {
        Self {
            name: name.into(),
            http: format!("{}/{project}", node.http_url()),
            rsync: node.rsync_url().map(|url| format!("{url}/{project}")),
        }
    }
}

impl Fleet {
    /// What a node should host. Empty for an unknown node.
    pub fn selections(&self, node: &str, placement: &Placement) -> Selections {
        let everything = || self.projects.keys().map(|name| (name.clone(), Selection::default())).collect();
        let mut selections: Selections = match self.nodes.get(node).map(|node| &node.projects) {
            Some(Projects::All) => everything(),
            Some(Projects::Auto) => placement.get(node).cloned().unwrap_or_default(),
            Some(Projects::Listed(entries)) => group(entries),
            None if self.is_local(node) => everything(),
            None => Selections::new(),
        };
        selections.retain(|project, _| self.projects.contains_key(project));
        selections
    }

    /// What every listed node should host.
    pub fn resolve(&self, placement: &Placement) -> Placement {
        self.nodes.keys().map(|name| (name.clone(), self.selections(name, placement))).collect()
    }

    /// Builds a node's assignment. The caller sets the serial, sync requests and confirmations, and
    /// removes unhealthy siblings.
    pub fn assignment(&self, name: &str, placement: &Placement) -> Option<Assignment> {
        let node = self.nodes.get(name).cloned().or_else(|| self.is_local(name).then(Node::default))?;
        let mut others: Vec<_> = self
            .nodes
            .iter()
            .filter(|(other, _)| *other != name)
            .map(|(name, node)| (name, node, self.selections(name, placement)))
            .collect();
        others
            .sort_by_key(|(_, other, _)| node.location.distance_km(&other.location).unwrap_or(FAR_KM) as u64);
        let mut projects = BTreeMap::new();
        for (key, selection) in self.selections(name, placement) {
            let mut project = self.projects.get(&key)?.clone();
            if let Some(variant) = selection.variant.as_ref().and_then(|name| project.variants.get(name)) {
                project.exclude.extend(variant.exclude.iter().cloned());
            }
            let siblings = others
                .iter()
                .filter(|(_, _, held)| held.get(&key).is_some_and(|held| held.contains(&selection)))
                .map(|(name, node, _)| Sibling::new(name, node, &key))
                .collect();
            projects.insert(key, AssignedProject { project, selection, siblings, ..Default::default() });
        }
        Some(Assignment {
            name: name.into(),
            site: self.site.clone(),
            acme: self.acme.clone().filter(|_| node.https_port != 0 && !node.hostname.is_empty()),
            node,
            projects,
            ..Default::default()
        })
    }

    fn is_local(&self, node: &str) -> bool {
        self.nodes.is_empty() && node == LOCAL_NODE
    }
}
