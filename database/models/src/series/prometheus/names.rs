//! The Prometheus names of stored series.

use crate::series::Tags;
use std::borrow::Cow;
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

/// Whether some field of a measurement would have this metric name.
pub fn may_have_name(measurement: &str, name: &str) -> bool {
    let rest = name.strip_prefix(&*sanitize(measurement, true));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('_'))
}

/// The text with which every measurement that may have this metric name starts.
pub fn measurement_prefix(name: &str) -> &str {
    name.split('_').next().unwrap_or_default()
}

/// A tag whose label name is taken or reserved gets underscores appended, so that no tag is lost.
pub fn labels(name: &str, tags: &Tags) -> Labels {
    let mut labels = Labels::from_iter([(METRIC_NAME, name)]);
    for (tag, value) in tags {
        let mut label = sanitize(tag, false);
        let is_taken = |label: &str| {
            label == ROLLUP_LABEL
                || !labels.get(label).is_empty()
                || (label != tag && tags.contains_key(label))
        };
        while is_taken(&label) {
            label.to_mut().push('_');
        }
        labels.set(&label, value);
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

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
