//! Serializes exact figures as `{low, high}`, like estimates.

use crate::Interval;
use serde::{Serialize, Serializer};

pub(super) fn both_ends<S: Serializer>(value: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    Interval::exactly(*value).serialize(serializer)
}

pub(super) fn both_ends_if_known<S: Serializer>(
    value: &Option<f64>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    value.map(Interval::exactly).serialize(serializer)
}
