//! Changes that might help.
//!
//! Owns: which are tried. Whether one helps is judged by who tries it.

use super::edit::Edit;
use super::{additions, machines};
use crate::interval::Interval;
use crate::lab::model::{Circuit, Outlet, Role};
use crate::lab::{Resolved, ThingId, ThingKind};
use crate::policy::{MAX_REPLICAS, Policy, Redundancy, Writes};
use std::collections::BTreeSet;

/// A change to try. Its price is in US dollars.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub title: String,
    pub price: Option<Interval>,
    pub assumed: bool,
    pub edit: Edit,
    pub note: Option<String>,
    /// How it is made on another copy.
    make: Make,
}

/// A kind of change.
#[derive(Clone, Debug, PartialEq)]
enum Make {
    Policy(String, Policy),
    Move(String, String),
    Spread,
    SecondCircuit,
    /// By what feeds it.
    SecondSwitch(Vec<String>),
    OwnSupplies,
    Witness,
    Ups(String),
    AnotherNode,
    Elsewhere,
}

/// A change with its price, on a copy.
pub(super) struct Made {
    pub(super) title: String,
    pub(super) price: Option<Interval>,
    pub(super) assumed: bool,
    pub(super) note: Option<String>,
}

impl Made {
    pub(super) fn free(title: impl Into<String>) -> Self {
        Self { title: title.into(), price: Some(Interval::ZERO), assumed: false, note: None }
    }

    pub(super) fn assumed(title: impl Into<String>, price: Interval) -> Self {
        Self { price: Some(price), assumed: true, ..Self::free(title) }
    }

    pub(super) fn note(mut self, note: impl Into<String>) -> Self {
        self.note = Some(note.into());
        self
    }
}

/// Everything that might help, and holds together on its own or with another.
pub(super) fn all(lab: &Resolved) -> Vec<Candidate> {
    let mut makes = Vec::new();
    for data in &lab.lab.data {
        let others = other_policies(data.redundancy).into_iter();
        makes.extend(others.map(|policy| Make::Policy(data.name.clone(), policy)));
    }
    makes.extend(moves(lab));
    makes.extend([
        Make::Spread,
        Make::SecondCircuit,
        Make::OwnSupplies,
        Make::Witness,
        Make::AnotherNode,
        Make::Elsewhere,
    ]);
    makes.extend(additions::switch_plugs(lab).into_iter().map(Make::SecondSwitch));
    let outlets = lab.of_kind(ThingKind::Outlet).filter(|(id, _)| lab.fed_by(*id).next().is_some());
    makes.extend(outlets.map(|(_, outlet)| Make::Ups(outlet.name.clone())));
    makes.into_iter().filter_map(|make| Candidate::of(lab, Edit::of(&lab.lab), make)).collect()
}

fn other_policies(policy: Policy) -> Vec<Policy> {
    let other = |redundancy, writes| Policy::new(redundancy, writes).ok();
    let (redundancy, writes) = (policy.redundancy(), policy.writes());
    let looser = (writes == Writes::Strict).then(|| other(redundancy, Writes::Majority)).flatten();
    let more = match redundancy {
        Redundancy::Replicas(count) if count < MAX_REPLICAS.min(3) => {
            other(Redundancy::Replicas(count + 1), Writes::Majority)
        }
        Redundancy::Replicas(_) => None,
        Redundancy::Erasure { k, m } => other(Redundancy::Erasure { k, m: m + 1 }, Writes::Majority),
    };
    looser.into_iter().chain(more).collect()
}

/// Each device with one plug, to a plug behind another circuit or a UPS.
fn moves(lab: &Resolved) -> Vec<Make> {
    /// More devices than these are not looked at one by one.
    const MOST: usize = 24;
    /// More moves than these are not tried, so that the answer for a large lab comes soon.
    const TRIED: usize = 96;
    let mut makes = Vec::new();
    let single = lab.ids().filter(|(id, thing)| {
        let counts = thing.kind == ThingKind::Switch || lab.role(*id).is_some_and(|role| role != Role::Other);
        counts && thing.feeds.len() == 1
    });
    let single: Vec<_> = single.take(MOST).collect();
    let each = TRIED / single.len().max(1);
    for (id, thing) in single {
        let own = lab.circuits_of(id);
        let behind_ups = |id: ThingId| {
            let mut feeds = lab.thing(id).feeds.clone();
            feeds.push(id);
            feeds.iter().any(|feed| lab.thing(*feed).kind == ThingKind::Ups)
        };
        let plugs = [ThingKind::Outlet, ThingKind::Ups, ThingKind::Pdu];
        let mut seen = BTreeSet::new();
        let mut others: Vec<ThingId> = Vec::new();
        for (to, _) in lab.ids().filter(|(_, plug)| plugs.contains(&plug.kind)) {
            let there = (lab.circuits_of(to), behind_ups(to));
            let differs = there.0 != own || (there.1 && !behind_ups(id));
            // Of several plugs that are alike, the first.
            if differs && same_site(lab, id, to) && seen.insert(there) {
                others.push(to);
            }
        }
        if others.len() > each {
            // Those that come next in the file are most likely near.
            let next = others.iter().position(|to| thing.feeds.iter().all(|feed| to > feed));
            others.rotate_left(next.unwrap_or(0));
            others.truncate(each);
        }
        let moved = others.iter().map(|to| lab.thing(*to).name.clone());
        makes.extend(moved.map(|plug| Make::Move(thing.name.clone(), plug)));
    }
    makes
}

impl Candidate {
    fn of(lab: &Resolved, mut edit: Edit, make: Make) -> Option<Self> {
        let made = match &make {
            Make::Policy(data, policy) => keep_as(lab, &mut edit, data, *policy),
            Make::Move(device, plug) => {
                edit.power(device, vec![plug.clone()]);
                Some(Made::free(format!("Plug {device} into {plug}.")))
            }
            Make::Spread => spread(lab, &mut edit),
            Make::SecondCircuit => second_circuit(lab, &mut edit),
            Make::SecondSwitch(power) => additions::second_switch(lab, &mut edit, power),
            Make::OwnSupplies => additions::own_supplies(lab, &mut edit),
            Make::Witness => additions::witness(lab, &mut edit),
            Make::Ups(outlet) => additions::ups(lab, &mut edit, outlet),
            Make::AnotherNode => machines::another(lab, &mut edit),
            Make::Elsewhere => machines::elsewhere(lab, &mut edit),
        }?;
        Some(Self {
            title: made.title,
            price: made.price,
            assumed: made.assumed,
            note: made.note,
            edit,
            make,
        })
    }

    /// Both changes, the other one on top of this; none if they are of one kind.
    pub(super) fn with(&self, other: &Self) -> Option<Self> {
        if std::mem::discriminant(&self.make) == std::mem::discriminant(&other.make) {
            return None;
        }
        let between = self.edit.lab.resolve().ok()?;
        let both = Self::of(&between, self.edit.clone(), other.make.clone())?;
        let note = [&self.note, &both.note].into_iter().flatten().cloned().collect::<Vec<_>>();
        Some(Self {
            title: format!("{} {}", self.title, both.title),
            price: self.price.zip(both.price).map(|(one, other)| one + other),
            assumed: self.assumed || both.assumed,
            note: (!note.is_empty()).then(|| note.join(" ")),
            edit: both.edit,
            make: both.make,
        })
    }
}

fn keep_as(lab: &Resolved, edit: &mut Edit, data: &str, policy: Policy) -> Option<Made> {
    let was = lab.lab.data.iter().find(|it| it.name == data)?.redundancy;
    edit.redundancy(data, policy);
    let made = Made::free(format!("Store {data} as `{policy}` instead of `{was}`."));
    let factor = policy.overhead() / was.overhead();
    Some(match factor {
        more if more > 1.0 => made.note(format!("Uses {more:.2} times the space.")),
        _ if was.writes() == Writes::Strict => made.note(
            "Writes are then acknowledged before all replicas exist, so new data briefly has less redundancy.",
        ),
        _ => made,
    })
}

/// Machines that count, each with its name.
pub(super) fn members(lab: &Resolved) -> Vec<(ThingId, String)> {
    lab.members().map(|(id, _)| (id, lab.thing(id).name.clone())).collect()
}

/// Whether a cable reaches from one to the other: not where they are known to be in different buildings.
pub(super) fn same_site(lab: &Resolved, one: ThingId, other: ThingId) -> bool {
    let sites = lab.thing(one).site.zip(lab.thing(other).site);
    sites.is_none_or(|(one, other)| one == other)
}

/// Those of these outlets that a cable of a thing reaches.
pub(super) fn in_reach(lab: &Resolved, id: ThingId, outlets: &[String]) -> Vec<String> {
    let reaches = |outlet: &&String| lab.by_name(outlet).is_some_and(|outlet| same_site(lab, id, outlet));
    outlets.iter().filter(reaches).cloned().collect()
}

/// The outlets, one for each circuit.
pub(super) fn one_outlet_each(lab: &Resolved) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let outlets = lab.of_kind(ThingKind::Outlet);
    outlets
        .filter(|(_, outlet)| seen.insert(outlet.feeds.clone()))
        .map(|(_, outlet)| outlet.name.clone())
        .collect()
}

/// Whether a machine has one plug, and its power not over Ethernet.
fn has_one_plug(lab: &Resolved, id: ThingId) -> bool {
    matches!(lab.thing(id).feeds[..], [feed] if lab.thing(feed).kind != ThingKind::Switch)
}

/// Machines with one plug each, from the circuit with more machines to the one with the fewest, until all have about as
/// many.
fn spread(lab: &Resolved, edit: &mut Edit) -> Option<Made> {
    let outlets = one_outlet_each(lab);
    let circuits = |outlet: &String| lab.by_name(outlet).map(|id| lab.circuits_of(id));
    let behind: Vec<BTreeSet<ThingId>> = outlets.iter().filter_map(circuits).collect();
    let machines = members(lab).into_iter();
    let machines: Vec<_> = machines.map(|(id, name)| (id, name, lab.circuits_of(id))).collect();
    let on = |behind: &BTreeSet<ThingId>| {
        let on = machines.iter().filter(|(_, _, own)| !own.is_disjoint(behind));
        on.count()
    };
    let mut counts: Vec<usize> = behind.iter().map(on).collect();
    let mut moved = false;
    for (id, name, own) in machines.iter().filter(|(id, ..)| has_one_plug(lab, *id)) {
        let Some(here) = behind.iter().position(|behind| behind == own) else {
            continue;
        };
        let near = in_reach(lab, *id, &outlets);
        let there = (0..counts.len()).filter(|at| near.contains(&outlets[*at]));
        let Some(there) = there.min_by_key(|at| counts[*at]) else {
            continue;
        };
        if counts[here] > counts[there] + 1 {
            edit.power(name, vec![outlets[there].clone()]);
            (counts[here], counts[there]) = (counts[here] - 1, counts[there] + 1);
            moved = true;
        }
    }
    let title = format!("Spread the machines over the {} circuits.", outlets.len());
    moved.then(|| Made::free(title))
}

fn second_circuit(lab: &Resolved, edit: &mut Edit) -> Option<Made> {
    let [circuit] = lab.lab.circuits.as_slice() else {
        return None;
    };
    let (name, outlet) = (edit.fresh("circuit"), edit.fresh("outlet"));
    let added = Circuit { name: name.clone(), other_load_w: Interval::ZERO, ..circuit.clone() };
    let plug = Outlet { name: outlet.clone(), circuit: name.clone() };
    edit.lab.circuits.push(added);
    edit.lab.outlets.push(plug);
    let wired = members(lab).into_iter().filter(|(id, _)| has_one_plug(lab, *id));
    let moved: Vec<String> = wired.map(|(_, name)| name).skip(1).step_by(2).collect();
    if moved.is_empty() {
        return None;
    }
    for device in &moved {
        edit.power(device, vec![outlet.clone()]);
    }
    let title = format!("Plug {} into an outlet on another circuit.", moved.join(", "));
    Some(Made::free(title).note("Free if such an outlet is within reach."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::Lab;

    #[test]
    fn of_a_large_lab_only_moves_to_what_is_near_are_tried() {
        let mut text = String::new();
        for at in 100..120 {
            text.push_str(&format!(
                "[[circuit]]\nname = \"c{at}\"\nvolts = 230\namps = 16\n[[outlet]]\nname = \"o{at}\"\ncircuit = \
                 \"c{at}\"\n[[switch]]\nname = \"s{at}\"\npower = [\"o{at}\"]\n"
            ));
        }
        let lab = Lab::read(&text).expect("a file").resolve().expect("a lab");
        let moves = moves(&lab);
        assert_eq!(moves.len(), 20 * 4);
        let of = |switch: &str| {
            let to = moves.iter().filter_map(|make| match make {
                Make::Move(device, to) if device == switch => Some(to.as_str()),
                _ => None,
            });
            to.collect::<Vec<_>>()
        };
        assert_eq!(of("s105"), ["o106", "o107", "o108", "o109"]);
        assert_eq!(of("s118"), ["o119", "o100", "o101", "o102"]);
    }

    #[test]
    fn machines_move_only_from_a_circuit_with_more_of_them() {
        for (plugs, spread_to) in [
            (["o1"; 3].map(|plug| vec![plug]), Some(["o2", "o1", "o1"])),
            ([vec!["o1"], vec!["o2"], vec!["o2"]], None),
            // Whoever is on both circuits makes no difference to them.
            ([vec!["o1", "o2"], vec!["o2"], vec!["o1"]], None),
        ] {
            let mut text = String::new();
            for at in 1..=2 {
                text.push_str(&format!("[[circuit]]\nname = \"c{at}\"\nvolts = 230\namps = 16\n"));
                text.push_str(&format!("[[outlet]]\nname = \"o{at}\"\ncircuit = \"c{at}\"\n"));
            }
            for (at, plugs) in plugs.iter().enumerate() {
                text.push_str(&format!("[[node]]\nname = \"n{at}\"\npower = {plugs:?}\n"));
            }
            let lab = Lab::read(&text).expect("a file").resolve().expect("a lab");
            let mut edit = Edit::of(&lab.lab);
            let made = spread(&lab, &mut edit);
            let power = edit.lab.nodes.iter().map(|node| node.common.power.clone());
            let wanted = spread_to.map_or(plugs.to_vec(), |to| to.map(|plug| vec![plug]).to_vec());
            assert_eq!(power.collect::<Vec<_>>(), wanted);
            assert_eq!(made.is_some(), spread_to.is_some());
        }
    }
}
