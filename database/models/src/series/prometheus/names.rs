//! The Prometheus names of stored series.

use crate::series::Tags;
use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use stead_promql::{Labels, METRIC_NAME, ROLLUP_LABEL};

/// The field of a Prometheus metric, which is not part of its name.
const VALUE_FIELD: &str = "value";

/// Replaces each character that Prometheus forbids with `_`, and puts one before a leading digit.
fn sanitize(name: &str, allows_colon: bool) -> Cow<'_, str> {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || c == '_' || (c == ':' && allows_colon);
    match name.starts_with(|c: char| !c.is_ascii_digit()) {
        true if name.chars().all(is_valid) => name.into(),
        true => name.replace(|c| !is_valid(c), "_").into(),
        false => format!("_{}", name.replace(|c| !is_valid(c), "_")).into(),
    }
}

pub fn metric_name(measurement: &str, field: &str) -> String {
    match field {
        VALUE_FIELD => sanitize(measurement, true).into(),
        _ => sanitize(&format!("{measurement}_{field}"), true).into(),
    }
}

/// The name of a field that shares its [`metric_name`] with another, such as `m³` or `cpu#usage_idle`.
///
/// No two fields have the same full name. It has a character that no metric name has in that place.
pub fn full_name(measurement: &str, field: &str) -> String {
    match field {
        VALUE_FIELD if is_full_name(measurement) => escape(measurement),
        _ => format!("{}#{field}", escape(measurement)),
    }
}

fn escape(measurement: &str) -> String {
    measurement.replace('\\', "\\\\").replace('#', "\\#")
}

pub fn is_full_name(name: &str) -> bool {
    sanitize(name, true) != name
}

/// Whether some field of a measurement would have this metric name or full name.
pub fn may_have_name(measurement: &str, name: &str) -> bool {
    if is_full_name(name) {
        return name.starts_with(&escape(measurement));
    }
    let rest = name.strip_prefix(&*sanitize(measurement, true));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
}

/// The text with which every measurement that may have this name starts.
pub fn measurement_prefix(name: &str) -> &str {
    name.split(['_', '#', '\\']).next().unwrap_or_default()
}

fn is_reserved(label: &str) -> bool {
    label == METRIC_NAME || label == ROLLUP_LABEL
}

/// Whether a tag's name can be its label name.
pub fn is_label(tag: &str) -> bool {
    !is_reserved(tag) && sanitize(tag, false) == tag
}

/// Assigns label names to those of a measurement's tags that need one. A name that is taken or reserved
/// gets underscores appended.
pub fn rename_tags(tags: &[String]) -> HashMap<String, String> {
    let mut taken: HashSet<_> = tags.iter().cloned().collect();
    let mut renamed = HashMap::new();
    for tag in tags.iter().filter(|tag| !is_label(tag)) {
        let mut label = sanitize(tag, false).into_owned();
        while is_reserved(&label) || taken.contains(&label) {
            label.push('_');
        }
        taken.insert(label.clone());
        renamed.insert(tag.clone(), label);
    }
    renamed
}

/// `renamed` is the result of [`rename_tags`].
pub fn labels(name: &str, tags: &Tags, renamed: &HashMap<String, String>) -> Labels {
    let mut labels = Labels::from_iter([(METRIC_NAME, name)]);
    for (tag, value) in tags {
        labels.set(renamed.get(tag).unwrap_or(tag), value);
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_names_are_unique_and_can_be_found() {
        let parts = ["a", "a_a", "a#a", "a\\", "a#value", "#", "%", "1", "value"];
        let mut seen = HashSet::new();
        for measurement in parts {
            for field in parts {
                let name = full_name(measurement, field);
                assert!(is_full_name(&name), "{name}");
                assert!(may_have_name(measurement, &name), "{name}");
                assert!(measurement.starts_with(measurement_prefix(&name)), "{name}");
                assert!(seen.insert(name));
            }
        }
    }

    #[test]
    fn a_metric_is_found_by_its_name() {
        for (measurement, field, name) in [
            ("job:up", "value", "job:up"),
            ("cpu", "usage_idle", "cpu_usage_idle"),
            ("my cpu", "°C", "my_cpu__C"),
            ("1wire", "5v", "_1wire_5v"),
        ] {
            assert_eq!(metric_name(measurement, field), name);
            assert!(may_have_name(measurement, name) && measurement.starts_with(measurement_prefix(name)));
        }
    }
}
