//! Label sets.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The label that holds the name of a metric.
pub const METRIC_NAME: &str = "__name__";

/// Label values by name. An empty value is the same as a missing label, and is never stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Labels(BTreeMap<String, String>);

impl Labels {
    /// The value of a label, which is empty if it is missing.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Sets a label, or removes it if the value is empty.
    pub fn set(&mut self, name: &str, value: &str) {
        match value {
            "" => self.0.remove(name),
            _ => self.0.insert(name.into(), value.into()),
        };
    }

    /// The names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// An upper bound on the size of the labels in a message.
    pub fn encoded_bytes(&self) -> usize {
        self.iter().map(|(name, value)| name.len() + value.len() + 8).sum()
    }

    pub(crate) fn drop_name(&mut self) {
        self.0.remove(METRIC_NAME);
    }

    pub(crate) fn filter(&self, keep: impl Fn(&str) -> bool) -> Self {
        self.iter().filter(|(name, _)| keep(name)).collect()
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Labels {
    fn from_iter<T: IntoIterator<Item = (&'a str, &'a str)>>(pairs: T) -> Self {
        let mut labels = Self::default();
        pairs.into_iter().for_each(|(name, value)| labels.set(name, value));
        labels
    }
}

impl std::fmt::Display for Labels {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let pairs = self.iter().filter(|(name, _)| *name != METRIC_NAME);
        let pairs: Vec<_> = pairs.map(|(name, value)| format!("{name}={value:?}")).collect();
        write!(formatter, "{}{{{}}}", self.get(METRIC_NAME), pairs.join(", "))
    }
}

/// The labels that identify a group: `by` and `on`, or `without` and `ignoring`.
pub enum Grouping {
    Only(Vec<String>),
    Except(Vec<String>),
}

impl Grouping {
    pub fn key(&self, labels: &Labels) -> Labels {
        match self {
            Self::Only(names) => labels.filter(|name| names.iter().any(|each| each == name)),
            Self::Except(names) => {
                labels.filter(|name| name != METRIC_NAME && names.iter().all(|each| each != name))
            }
        }
    }
}

pub fn is_label_name(name: &str) -> bool {
    name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
