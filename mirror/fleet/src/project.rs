//! The `[project.NAME]` table.

use crate::fleet::one_or_many;
use crate::{Period, Rate, Schedule, Size};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A directory tree to mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Project {
    /// Sources in order of preference: `rsync://` URLs, or `http(s)://` URLs if `apt` is set.
    #[serde(rename = "upstream", deserialize_with = "one_or_many")]
    pub upstreams: Vec<String>,
    /// A line for index and status pages.
    pub description: Option<String>,
    /// The HTTP URL of a complete mirror, to which the redirector sends requests that no node can serve.
    pub fallback: Option<String>,
    /// Set for an apt repository that is synced over HTTP.
    pub apt: Option<Apt>,
    /// When to sync.
    pub schedule: Schedule,
    /// rsync patterns that take precedence over every exclusion.
    #[serde(deserialize_with = "one_or_many")]
    pub include: Vec<String>,
    /// rsync patterns to omit on all nodes.
    #[serde(deserialize_with = "one_or_many")]
    pub exclude: Vec<String>,
    /// How to detect changes and stale copies.
    pub freshness: Freshness,
    /// The expected size after filtering.
    pub size: Option<Size>,
    /// Self-contained directories that placement may assign separately, with their expected sizes.
    pub subtrees: BTreeMap<String, Size>,
    /// Reduced copies that a node selects as `PROJECT:VARIANT`.
    #[serde(rename = "variant")]
    pub variants: BTreeMap<String, Variant>,
    /// The download rate limit on each node.
    pub bandwidth_limit: Option<Rate>,
    /// A sync fails after this long without progress.
    pub timeout: Period,
    /// A sync fails after this long in total.
    pub max_duration: Period,
    /// A sync that would delete a larger share of the files needs confirmation.
    pub max_delete_percent: u8,
}

impl Default for Project {
    fn default() -> Self {
        Self {
            upstreams: Vec::new(),
            description: None,
            fallback: None,
            apt: None,
            schedule: Schedule::Every(Period(4 * 3600)),
            include: Vec::new(),
            exclude: Vec::new(),
            freshness: Freshness::default(),
            size: None,
            subtrees: BTreeMap::new(),
            variants: BTreeMap::new(),
            bandwidth_limit: None,
            timeout: Period(600),
            max_duration: Period(2 * 86_400),
            max_delete_percent: 25,
        }
    }
}

impl Project {
    /// The declared subtree that contains a path relative to the project, or `""`.
    pub fn subtree_of(&self, path: &str) -> &str {
        let mut ancestors = path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]);
        ancestors
            .find_map(|directory| self.subtrees.get_key_value(directory))
            .map_or("", |(subtree, _)| subtree)
    }

    /// How long a copy stays fresh after a successful sync. The default is three intervals and at
    /// least a day; a manually synced project has no default limit.
    pub fn max_age(&self) -> Option<Duration> {
        let default = || Some((self.schedule.interval()? * 3).max(Duration::from_secs(86_400)));
        self.freshness.max_age.map(Period::duration).or_else(default)
    }
}

/// The part of an apt repository to mirror, and its signing key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Apt {
    /// Directories below `dists/`.
    #[serde(deserialize_with = "one_or_many")]
    pub suites: Vec<String>,
    /// Empty selects all components.
    #[serde(deserialize_with = "one_or_many")]
    pub components: Vec<String>,
    /// Empty selects all architectures. `source` selects source packages.
    #[serde(deserialize_with = "one_or_many")]
    pub architectures: Vec<String>,
    /// ASCII-armored OpenPGP public keys, or the absolute path of a keyring on each node.
    pub signing_key: String,
}

/// A project's freshness rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Freshness {
    /// A small file that the upstream rewrites on every update.
    pub file: Option<String>,
    /// See [`Project::max_age`].
    pub max_age: Option<Period>,
}

/// A reduced copy of a project, served at the same path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Variant {
    /// rsync patterns to omit in addition to the project's.
    #[serde(deserialize_with = "one_or_many")]
    pub exclude: Vec<String>,
    /// The expected size. The default is the project's.
    pub size: Option<Size>,
}
