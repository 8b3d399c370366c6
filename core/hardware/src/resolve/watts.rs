//! Derives a device's power from its part and from measurements.

use super::super::model::Part;
use super::Figure;
use crate::interval::Interval;

/// The source of a measured value.
pub(super) const MEASURED: &str = "measured here";

/// Describes the source of a part's values.
pub(super) fn describe_source(part: &Part) -> String {
    format!("{} ({}; {})", part.name, part.method, part.source)
}

pub(super) fn figure<T>(value: T, source: impl Into<String>) -> Figure<T> {
    Figure { value, source: source.into(), known: true }
}

/// The idle and full-load power of a part, which may have only a typical value.
pub(super) fn watts(part: Option<&Part>, bound: Option<&Part>) -> (Figure<Interval>, Figure<Interval>) {
    let no = Interval::ZERO;
    let bound_idle = bound.and_then(|bound| bound.idle_w).unwrap_or(no);
    let bound_hard = bound.and_then(|bound| bound.stress_w).unwrap_or(no);
    let unknown = |value, why: &str| Figure { value, source: why.to_owned(), known: false };
    let bounded =
        bound.map_or("an estimate".to_owned(), |bound| format!("estimate: {}", describe_source(bound)));
    let typical = part.and_then(|part| part.typical_w);
    let idle = match (part.and_then(|part| part.idle_w), typical, part) {
        (Some(idle), _, Some(part)) => figure(idle, describe_source(part)),
        (None, Some(typical), Some(part)) => {
            let value = Interval { low: bound_idle.low.min(typical.high), high: typical.high };
            unknown(value, &format!("at most the typical draw from {}", describe_source(part)))
        }
        _ => unknown(bound_idle, &bounded),
    };
    let hard = match (part.and_then(Part::hardest_w), typical, part) {
        (Some(hard), _, Some(part)) => figure(hard, describe_source(part)),
        (None, Some(typical), Some(part)) => {
            let value = Interval { low: typical.low, high: bound_hard.high.max(typical.high) };
            unknown(value, &format!("at least the typical draw from {}; {bounded}", describe_source(part)))
        }
        _ => unknown(bound_hard, &bounded),
    };
    (idle, hard)
}

/// Prefers measurements to derived values, and keeps the idle power at or below the full-load power.
pub(super) fn measured(
    (mut idle, mut hard): (Figure<Interval>, Figure<Interval>),
    own_idle: Option<Interval>,
    own_hard: Option<Interval>,
) -> (Figure<Interval>, Figure<Interval>) {
    if let Some(own) = own_idle {
        idle = figure(own, MEASURED);
    }
    if let Some(own) = own_hard {
        hard = figure(own, MEASURED);
    }
    match (idle.known, hard.known) {
        (false, true) => {
            idle.value.high = idle.value.high.min(hard.value.high);
            idle.value.low = idle.value.low.min(idle.value.high);
        }
        _ => hard.value = hard.value.max(idle.value),
    }
    (idle, hard)
}

pub(super) fn add(to: &mut Figure<Interval>, more: &Figure<Interval>) {
    to.value = to.value + more.value;
    to.known &= more.known;
}
