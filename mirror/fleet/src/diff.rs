//! Differences between two fleet files.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;

/// An added, removed or changed table or value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// The dotted key, such as `node.ams.disk`.
    pub key: String,
    /// The previous value, or null.
    pub old: Value,
    /// The new value, or null.
    pub new: Value,
}

/// Compares two results of [`Options::document`](crate::options::Options::document).
///
/// Comments, order and spelling of units do not matter.
pub fn diff(old: &Value, new: &Value) -> Vec<Change> {
    let mut changes = Vec::new();
    compare("", old, new, &mut changes);
    changes
}

fn compare(key: &str, old: &Value, new: &Value, changes: &mut Vec<Change>) {
    if let (Some(before), Some(after)) = (old.as_object(), new.as_object()) {
        for name in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            compare(format!("{key}.{name}").trim_start_matches('.'), &old[name], &new[name], changes);
        }
    } else if old != new {
        changes.push(Change { key: key.into(), old: old.clone(), new: new.clone() });
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key, old, new } = self;
        if let (Value::Array(old), Value::Array(new)) = (old, new) {
            let removed = old.iter().filter(|value| !new.contains(value)).map(|value| format!("-{value}"));
            let added = new.iter().filter(|value| !old.contains(value)).map(|value| format!("+{value}"));
            let edits: Vec<_> = removed.chain(added).collect();
            if !edits.is_empty() {
                return write!(f, "~ {key}: {}", edits.join(" "));
            }
        }
        match (old, new) {
            (_, Value::Null) => write!(f, "- {key}"),
            (Value::Null, Value::Object(_)) => write!(f, "+ {key}"),
            (Value::Null, _) => write!(f, "+ {key}: {}", summary(new)),
            _ => write!(f, "~ {key}: {} -> {}", summary(old), summary(new)),
        }
    }
}

/// Abbreviates keys and certificates.
fn summary(value: &Value) -> String {
    match value.as_str().map(|text| text.lines().count()) {
        Some(lines @ 2..) => format!("({lines} lines)"),
        _ => value.to_string(),
    }
}
