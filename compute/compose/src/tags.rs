//! Compose's tags `!override` and `!reset`. A tagged key gets a marker beside it, which a merge obeys.

use crate::document::Result;
use serde_json::Value;

/// The prefix that turns a key into its marker.
pub const MARKER: char = '\0';

/// Adds the markers. `tagged` is the same document, with `{TAG: VALUE}` in place of each tagged value.
pub fn mark(plain: &mut Value, tagged: &Value) -> Result<()> {
    if *plain == *tagged {
        return Ok(());
    }
    let problem = "the only supported tags are !override and !reset, on the value of a key outside a list";
    let entries = plain.as_object_mut().ok_or(problem)?;
    for (key, tagged) in tagged.as_object().ok_or(problem)? {
        let value = entries.get_mut(key).ok_or(problem)?;
        let content =
            |tag: &str| tagged.get(tag).filter(|inner| value.get(tag).is_none() || **inner == *value);
        match (content("override"), content("reset")) {
            (Some(inner), _) => mark(value, inner)?,
            (_, Some(_)) => entries.retain(|other, _| other != key),
            _ => {
                mark(value, tagged)?;
                continue;
            }
        }
        entries.insert(format!("{MARKER}{key}"), Value::Null);
    }
    Ok(())
}

pub fn remove_markers(value: &mut Value) {
    if let Value::Object(entries) = value {
        entries.retain(|key, _| !key.starts_with(MARKER));
        entries.values_mut().for_each(remove_markers);
    }
}
