//! Verdicts that are others now: of limits, and of what fails.

use super::{Judged, Trend};
use crate::budget::{Budget, Verdict as Limit};
use crate::failures::Verdict;
use serde::Serialize;
use std::collections::BTreeMap;

/// A verdict that turned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Turn {
    /// Of what: a breaker, a failure.
    pub what: String,
    /// What it was; none where there was no such thing.
    pub old: Option<String>,
    /// What it is.
    pub new: Option<String>,
    /// Which way it went.
    pub trend: Trend,
}

/// Verdicts that turned. Of what is in one lab alone, only those that `matter`.
fn turns<V: Copy + Ord + ToString>(
    old: &BTreeMap<String, V>,
    new: &BTreeMap<String, V>,
    matters: impl Fn(V) -> bool,
) -> Vec<Turn> {
    let gone = old.keys().filter(|what| !new.contains_key(*what));
    let mut turns: Vec<(Option<V>, Turn)> = Vec::new();
    for what in new.keys().chain(gone) {
        let (was, is) = (old.get(what).copied(), new.get(what).copied());
        let trend = match (was, is) {
            (Some(was), Some(is)) if was == is => continue,
            (Some(was), Some(is)) if is < was => Trend::Better,
            (Some(_), Some(_)) => Trend::Worse,
            (one, other) if one.or(other).is_some_and(&matters) => Trend::Neither,
            _ => continue,
        };
        let turn = Turn {
            what: what.clone(),
            old: was.map(|verdict| verdict.to_string()),
            new: is.map(|verdict| verdict.to_string()),
            trend,
        };
        turns.push((is, turn));
    }
    // What got worse first, and of that the worst.
    let place = |trend| match trend {
        Trend::Worse => 0,
        Trend::Neither => 1,
        Trend::Better => 2,
    };
    turns.sort_by(|(one, first), (other, second)| {
        place(first.trend).cmp(&place(second.trend)).then(other.cmp(one))
    });
    turns.into_iter().map(|(_, turn)| turn).collect()
}

/// How breakers, batteries, strips, switches and disks stand to their limits.
pub(super) fn limits(old: &Budget, new: &Budget) -> Vec<Turn> {
    let all = |budget: &Budget| -> BTreeMap<String, Limit> {
        let circuits = budget.circuits.iter();
        let circuits = circuits.map(|it| (format!("circuit {}", it.name), it.verdict));
        let upses = budget.upses.iter().map(|it| (it.name.clone(), it.verdict));
        let pdus = budget.pdus.iter().map(|it| (it.name.clone(), it.verdict));
        let poe = budget.poe.iter();
        let poe = poe.map(|it| (format!("power over Ethernet from {}", it.name), it.verdict));
        let room = budget.usable.iter().filter_map(|it| {
            let verdict = if it.fits? { Limit::Within } else { Limit::Over };
            Some((format!("what there is of {}", it.name), verdict))
        });
        let feasible = if budget.problems.is_empty() { Limit::Within } else { Limit::Over };
        let room = room.chain([("feasibility (see `stead plan check`)".to_owned(), feasible)]);
        circuits.chain(upses).chain(pdus).chain(poe).chain(room).collect()
    };
    turns(&all(old), &all(new), Limit::is_bad)
}

/// What single failures do.
pub(super) fn failures(old: &Judged, new: &Judged) -> Vec<Turn> {
    let all = |lab: &Judged| -> BTreeMap<String, Verdict> {
        let mut all = BTreeMap::from([("nothing fails".to_owned(), lab.now)]);
        for single in &lab.singles {
            let names = std::iter::once(&single.fails).chain(&single.same);
            all.extend(names.map(|named| (named.text.clone(), single.outcome.worst())));
        }
        all
    };
    turns(&all(old), &all(new), |verdict| !verdict.goes_on())
}
