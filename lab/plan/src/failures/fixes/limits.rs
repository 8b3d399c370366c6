//! Whether a change passes the lab's own limits.

use crate::budget::{Budget, Verdict};
use std::collections::BTreeMap;

/// How each thing with a limit stands to it, and the least that it carries, by name.
fn loads(budget: &Budget) -> BTreeMap<&str, (Verdict, f64)> {
    let circuits = budget.circuits.iter();
    let circuits = circuits.map(|it| (it.name.as_str(), (it.verdict, it.continuous_w.low)));
    let upses = budget.upses.iter();
    let upses = upses.map(|it| (it.name.as_str(), (it.verdict, it.load_w.low)));
    let pdus = budget.pdus.iter();
    let pdus = pdus.map(|it| (it.name.as_str(), (it.verdict, it.load_w.low)));
    let poe = budget.poe.iter();
    let poe = poe.map(|it| (it.name.as_str(), (it.verdict, it.poe_w.low)));
    circuits.chain(upses).chain(pdus).chain(poe).collect()
}

/// Whether something is passed, or may be, that was not before; or is passed by more.
pub(super) fn passed(before: &Budget, after: &Budget) -> bool {
    let was = loads(before);
    let loaded = loads(after).into_iter().any(|(name, (verdict, least))| {
        let worse = |(known, carried): &(Verdict, f64)| {
            verdict > *known || (verdict == Verdict::Over && least > *carried)
        };
        verdict.is_bad() && was.get(name).is_none_or(worse)
    });
    let filled = after.usable.iter().any(|now| {
        let was = before.usable.iter().find(|was| was.name == now.name);
        let worse = was.is_none_or(|was| was.fits != Some(false) || now.usable_tb < was.usable_tb);
        now.fits == Some(false) && worse
    });
    loaded || filled || after.problems.len() > before.problems.len()
}
