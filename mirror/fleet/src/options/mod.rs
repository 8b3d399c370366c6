//! The keys of the fleet file that [`Fleet`] does not have.
//!
//! Both types are read from the same document, and each ignores the other's keys. The edge protocol sends them separately.

mod aliases;
mod mqtt;
mod network;
mod serving;
mod syncing;

pub use aliases::Aliases;
pub use mqtt::Mqtt;
pub(crate) use mqtt::topic_matches;
pub use network::{Bond, NetworkOptions};
pub use serving::{Dscp, RateLimit, Serving};
pub use syncing::{Credentials, ProjectOptions};

use crate::Fleet;
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The options in a fleet file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Options {
    /// The `[serve]` table.
    pub serve: Serving,
    /// The `[alias]` table.
    #[serde(rename = "alias")]
    pub aliases: Aliases,
    /// The `[mqtt]` table.
    pub mqtt: Option<Mqtt>,
    /// Keys of the `[project.NAME]` tables.
    #[serde(rename = "project")]
    pub projects: BTreeMap<String, ProjectOptions>,
    /// Keys of the `[node.NAME]` tables.
    #[serde(rename = "node")]
    pub nodes: BTreeMap<String, NodeOptions>,
}

/// The options in a `[node.NAME]` table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeOptions {
    /// Overrides keys of the fleet's `[serve]` table.
    pub serve: Serving,
    /// Keys of the node's `network` table.
    pub network: NetworkOptions,
    /// If false, no other edge copies from this one.
    pub supply_siblings: Option<bool>,
    /// If true, the node confirms manifests without a second edge.
    pub(crate) trusted: Option<bool>,
}

impl Options {
    /// The options that one node receives, with its own `serve` keys applied.
    pub fn for_node(&self, name: &str) -> Self {
        let own = self.nodes.get(name).map(|node| &node.serve);
        Self {
            serve: own.map_or_else(|| self.serve.clone(), |own| own.or(&self.serve)),
            aliases: self.aliases.clone(),
            projects: self.projects.clone(),
            ..Self::default()
        }
    }

    /// The options of a project, or the defaults.
    pub fn project(&self, name: &str) -> ProjectOptions {
        self.projects.get(name).cloned().unwrap_or_default()
    }

    /// Whether other edges may copy a project from a node.
    pub fn may_supply(&self, node: &str, project: &str) -> bool {
        self.projects.get(project).is_none_or(|project| project.fill_from_siblings)
            && self.nodes.get(node).is_none_or(|node| node.supply_siblings != Some(false))
    }

    /// Whether a node may confirm manifests alone.
    pub fn is_trusted(&self, node: &str) -> bool {
        self.nodes.get(node).is_some_and(|node| node.trusted == Some(true))
    }

    /// The whole file as one JSON document, from which both types can be deserialized.
    pub fn document(&self, fleet: &Fleet) -> Value {
        let mut document = json!(fleet);
        merge(&mut document, json!(self));
        document
    }

    pub(crate) fn check(&self, fleet: &Fleet, check: &mut Checker) {
        check.enter(&["serve"]);
        self.serve.check(check);
        check.enter(&["alias"]);
        self.aliases.check(fleet, check);
        if let Some(mqtt) = &self.mqtt {
            check.enter(&["mqtt"]);
            mqtt.check(fleet, check);
        }
        for (name, project) in &self.projects {
            check.enter(&["project", name]);
            project.check(check);
        }
        for (name, node) in &self.nodes {
            check.enter(&["node", name, "serve"]);
            node.serve.check(check);
            check.enter(&["node", name, "network"]);
            node.network.check(&fleet.nodes[name].network, check);
        }
    }
}

/// Adds the keys that `target` lacks, at every depth.
pub(crate) fn merge(target: &mut Value, source: Value) {
    match (target, source) {
        (Value::Object(target), Value::Object(source)) => {
            for (key, value) in source {
                merge(target.entry(key).or_insert(Value::Null), value);
            }
        }
        (target @ Value::Null, source) => *target = source,
        _ => {}
    }
}
