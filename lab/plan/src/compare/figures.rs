//! Watts, money, room and time, before and after.

use super::{Judged, Trend};
use crate::failures::Counts;
use crate::interval::Interval;
use serde::Serialize;

/// A figure that is another one now.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Shift {
    /// Of what.
    pub what: String,
    /// Its unit; empty for a count.
    pub unit: String,
    /// What it was; none where there was no such thing, or nobody knows.
    pub old: Option<Interval>,
    /// What it is.
    pub new: Option<Interval>,
    /// Which way it went.
    pub trend: Trend,
}

/// A figure of one lab.
struct Known {
    what: String,
    unit: String,
    value: Interval,
    /// Whether more of it is better.
    more: bool,
}

fn known(what: impl Into<String>, unit: &str, value: Interval, more: bool) -> Known {
    Known { what: what.into(), unit: unit.to_owned(), value, more }
}

/// All figures that are compared.
fn all(lab: &Judged) -> Vec<Known> {
    let budget = &lab.budget;
    let totals = &budget.totals;
    let money = budget.currency.as_str();
    let mut all = vec![
        known("at rest", "W", totals.idle_w, false),
        known("at work", "W", totals.stress_w, false),
        known("cold start, at once", "W", totals.cold_start_w, false),
    ];
    let month = totals.cost_per_month;
    all.extend(month.map(|cost| known("a month of power", money, cost, false)));
    let price = Interval::exactly(totals.price_at_least);
    all.push(known("price, as far as known", money, price, false));
    let unpriced = Interval::exactly(totals.price_unknown.len() as f64);
    all.push(known("parts of unknown price", "", unpriced, false));
    for circuit in &budget.circuits {
        let what = format!("circuit {}, of what it bears", circuit.name);
        all.push(known(what, "%", circuit.share_percent, false));
    }
    for ups in &budget.upses {
        all.push(known(format!("load of {}", ups.name), "W", ups.load_w, false));
        let lasts = ups.runtime_stress_minutes;
        all.extend(lasts.map(|time| known(format!("{} lasts, at work", ups.name), "min", time, true)));
    }
    for usable in &budget.usable {
        let what = format!("room for {}", usable.name);
        all.push(known(what, "TB", Interval::exactly(usable.usable_tb), true));
    }
    for (verdict, count) in Counts::of(&lab.singles).each() {
        let what = format!("single failures: {verdict}");
        all.push(known(what, "", Interval::exactly(count as f64), verdict.goes_on()));
    }
    all
}

/// Which way a figure went: certain only where no end of it went the other way.
fn trend(old: Interval, new: Interval, more: bool) -> Trend {
    let up = new.low >= old.low && new.high >= old.high;
    let down = new.low <= old.low && new.high <= old.high;
    match (up, down) {
        (true, false) if more => Trend::Better,
        (true, false) => Trend::Worse,
        (false, true) if more => Trend::Worse,
        (false, true) => Trend::Better,
        _ => Trend::Neither,
    }
}

/// The figures that differ.
pub(super) fn shifts(old: &Judged, new: &Judged) -> Vec<Shift> {
    let (was, is) = (all(old), all(new));
    let same = |one: &Known, other: &Known| one.what == other.what && one.unit == other.unit;
    let mut shifts = Vec::new();
    for now in &is {
        let before = was.iter().find(|before| same(before, now));
        let value = before.map(|before| before.value);
        if value != Some(now.value) {
            shifts.push(Shift {
                what: now.what.clone(),
                unit: now.unit.clone(),
                old: value,
                new: Some(now.value),
                // More failures that do no harm come with more things; that is no gain.
                trend: match value {
                    Some(value) if !(now.what.starts_with("single failures") && now.more) => {
                        trend(value, now.value, now.more)
                    }
                    _ => Trend::Neither,
                },
            });
        }
    }
    let gone = was.iter().filter(|before| !is.iter().any(|now| same(before, now)));
    shifts.extend(gone.map(|before| Shift {
        what: before.what.clone(),
        unit: before.unit.clone(),
        old: Some(before.value),
        new: None,
        trend: Trend::Neither,
    }));
    shifts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_overlaps_both_ways_is_neither() {
        let range = |low, high| Interval { low, high };
        assert_eq!(trend(range(1.0, 5.0), range(2.0, 4.0), false), Trend::Neither);
        assert_eq!(trend(range(1.0, 5.0), range(1.0, 4.0), false), Trend::Better);
        assert_eq!(trend(range(1.0, 5.0), range(1.0, 4.0), true), Trend::Worse);
        assert_eq!(trend(range(1.0, 5.0), range(1.0, 5.0), true), Trend::Neither);
    }
}
