//! What to do by hand: switching off, switching on, and when a circuit or a switch fails.
//!
//! Owns: the order of the steps. What a failure does is what [`crate::failures`] says of it.

use crate::budget::Budget;
use crate::failures::{Failure, Forecaster, line};
use crate::lab::model::Role;
use crate::lab::{Resolved, ThingId, ThingKind};
use serde::Serialize;

/// Not more names in a sentence.
const SHOWN: usize = 10;

/// What to do by hand.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Runbook {
    /// Switching everything off, step by step.
    pub stop: Vec<String>,
    /// Switching everything on.
    pub start: Vec<String>,
    /// What may fail, with what then happens and what to do.
    pub failures: Vec<(String, String)>,
}

/// When a breaker trips.
const TRIPPED: &str = "Find the cause before resetting the breaker, then follow the startup order.";
/// When a switch fails.
const BROKEN: &str = "Replace the switch and reconnect the cables according to their labels.";

fn names(lab: &Resolved, ids: &[ThingId]) -> String {
    let all: Vec<&str> = ids.iter().map(|id| lab.thing(*id).name.as_str()).collect();
    listed(&all)
}

fn listed(all: &[&str]) -> String {
    let shown = all.iter().take(SHOWN).copied().collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

impl Runbook {
    /// Of a lab with its budget.
    pub fn of(lab: &Resolved, budget: &Budget) -> Self {
        let at = Forecaster::new(lab);
        let circuits = lab.of_kind(ThingKind::Circuit);
        let circuits = circuits.map(|(id, _)| failure(&at, Failure::Circuit(id), TRIPPED));
        let switches = lab.of_kind(ThingKind::Switch);
        let switches = switches.map(|(id, _)| failure(&at, Failure::Switch(id), BROKEN));
        Self { stop: stop(lab), start: start(budget), failures: circuits.chain(switches).collect() }
    }
}

fn stop(lab: &Resolved) -> Vec<String> {
    let nodes = |role: Role| -> Vec<ThingId> {
        let all = lab.of_kind(ThingKind::Node).filter(|(id, _)| lab.role(*id) == Some(role));
        all.map(|(id, _)| id).collect()
    };
    let kinds = |kinds: &[ThingKind]| -> Vec<ThingId> {
        let all = lab.ids().filter(|(_, thing)| kinds.contains(&thing.kind));
        all.map(|(id, _)| id).collect()
    };
    let mut feeding = kinds(&[ThingKind::Ups, ThingKind::Pdu]);
    feeding.reverse();
    let groups = [
        (nodes(Role::Other), "Shut down machines outside the cluster"),
        (nodes(Role::Storage), "Shut down the storage nodes one at a time"),
        (nodes(Role::Witness), "Shut down the witnesses"),
        (kinds(&[ThingKind::Switch]), "Switch off the network"),
        (feeding, "Switch off UPSes and power strips"),
    ];
    let full = groups.iter().filter(|(ids, _)| !ids.is_empty());
    full.map(|(ids, what)| format!("{what}: {}.", names(lab, ids))).collect()
}

/// The groups of a cold start, each circuit's.
fn start(budget: &Budget) -> Vec<String> {
    let mut all = Vec::new();
    for circuit in budget.circuits.iter().filter(|circuit| !circuit.steps.is_empty()) {
        for step in &circuit.steps {
            let devices: Vec<&str> = step.devices.iter().map(String::as_str).collect();
            let when = match step.after_seconds {
                0 => "switch on".to_owned(),
                seconds => format!("after {seconds} s"),
            };
            all.push(format!("Circuit {}, {when}: {}.", circuit.name, listed(&devices)));
        }
    }
    all
}

/// What a failure does, with its verdict, and what to do.
fn failure(at: &Forecaster<'_>, fails: Failure, next: &str) -> (String, String) {
    let outcome = at.judge(&[fails]);
    // The first reason is the failure itself, which is the heading.
    let chain = outcome.chain.get(1..).unwrap_or_default();
    let mut says = format!("{}.", line(chain, outcome.verdict));
    if let Some(beyond) = &outcome.beyond {
        says.push_str(&format!(" Then: {}.", line(&beyond.chain, beyond.verdict)));
    }
    (fails.happens(at.lab()), format!("{says} {next}"))
}
