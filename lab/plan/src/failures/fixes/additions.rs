//! Changes that take something new: a switch, a supply, a witness, a UPS.

use super::super::prices;
use super::candidates::{Made, in_reach, members, one_outlet_each, same_site};
use super::edit::Edit;
use crate::budget::load_of;
use crate::interval::Interval;
use crate::lab::model::{Common, Node, Part, PartKind, Role, Switch, Ups};
use crate::lab::{Resolved, ThingId, ThingKind};
use std::collections::BTreeSet;

/// The boards that a witness is proposed on, the first that is in the catalogue with a price.
const WITNESSES: [&str; 3] = ["Raspberry Pi 3 model B+", "Raspberry Pi 4 model B", "Raspberry Pi 5 model B"];

/// What might feed a second switch: what feeds the first one, an outlet, or one behind another breaker.
pub(super) fn switch_plugs(lab: &Resolved) -> BTreeSet<Vec<String>> {
    let Some(first) = lab.lab.switches.first() else {
        return BTreeSet::new();
    };
    let circuits = |name: &str| lab.by_name(name).map(|id| lab.circuits_of(id));
    let Some(id) = lab.by_name(&first.common.name) else {
        return BTreeSet::new();
    };
    let own = Some(lab.circuits_of(id));
    let outlets = in_reach(lab, id, &one_outlet_each(lab));
    let other = outlets.iter().find(|outlet| circuits(outlet) != own);
    let outlets = outlets.first().into_iter().chain(other);
    let plugs = outlets.map(|outlet| vec![outlet.clone()]);
    plugs.chain([first.common.power.clone()]).collect()
}

/// A switch beside the first, with a cable to every machine of the same building.
pub(super) fn second_switch(lab: &Resolved, edit: &mut Edit, power: &[String]) -> Option<Made> {
    let first = lab.lab.switches.first()?;
    let name = edit.fresh("switch");
    edit.lab.switches.push(Switch {
        common: Common { name: name.clone(), power: power.to_vec(), ..Common::default() },
        network: vec![first.common.name.clone()],
        ..Switch::default()
    });
    let (beside, mut all) = (lab.by_name(&first.common.name)?, members(lab));
    let members = all.len();
    all.retain(|(id, _)| same_site(lab, beside, *id));
    for (_, node) in &all {
        edit.cable(node, &name);
    }
    let count = all.len() as f64;
    let priced = priced_switch(lab, all.len() + 1);
    let switch = priced.map_or(prices::SWITCH, |(_, price)| Interval::exactly(price));
    let price = switch + (prices::CARD + prices::CABLE) * count + prices::CABLE;
    let there = if all.len() < members { " at its site" } else { "" };
    let title = format!("Add {name}, a second switch, with a cable and a card for each machine{there}.");
    Some(Made::assumed(title, price).note("A machine that has a free network port needs no card."))
}

/// The cheapest switch of the catalogue with a price and so many ports.
fn priced_switch(lab: &Resolved, ports: usize) -> Option<(&Part, f64)> {
    let switches = lab.catalogue.parts().filter(|part| part.kind == PartKind::Switch);
    let fit = switches.filter(|part| part.ports.is_none_or(|own| own as usize >= ports));
    let priced = fit.filter_map(|part| Some((part, part.price_usd?)));
    priced.min_by(|(_, one), (_, other)| one.total_cmp(other))
}

/// Machines that are fed over Ethernet get supplies of their own, in turn over the circuits.
pub(super) fn own_supplies(lab: &Resolved, edit: &mut Edit) -> Option<Made> {
    let outlets = one_outlet_each(lab);
    let over_ethernet = |id: ThingId| {
        let feeds = &lab.thing(id).feeds;
        let is_switch = |feed: &ThingId| lab.thing(*feed).kind == ThingKind::Switch;
        !feeds.is_empty() && feeds.iter().all(is_switch)
    };
    let mut fed: Vec<String> = Vec::new();
    for (id, name) in members(lab).into_iter().filter(|(id, _)| over_ethernet(*id)) {
        let near = in_reach(lab, id, &outlets);
        if near.is_empty() {
            continue;
        }
        let mut power = lab.lab.nodes.iter().find(|it| it.common.name == name)?.common.power.clone();
        power.push(near[fed.len() % near.len()].clone());
        edit.power(&name, power);
        fed.push(name);
    }
    if fed.is_empty() {
        return None;
    }
    let title = format!("Give {} a separate power supply in addition to PoE.", fed.join(", "));
    let price = prices::SUPPLY * fed.len() as f64;
    Some(
        Made::assumed(title, price)
            .note("Check that the boards support both at once; otherwise use only the power supply."),
    )
}

pub(super) fn witness(lab: &Resolved, edit: &mut Edit) -> Option<Made> {
    let part = WITNESSES.iter().filter_map(|name| lab.catalogue.get(name));
    let (part, price) = part.filter_map(|part| Some((part, part.price_usd?))).next()?;
    if members(lab).len() >= crate::votes::MOST {
        return None;
    }
    let outlets = one_outlet_each(lab);
    let used = |outlet: &&String| {
        let circuits = lab.by_name(outlet).map(|id| lab.circuits_of(id)).unwrap_or_default();
        members(lab).iter().filter(|(id, _)| lab.circuits_of(*id) == circuits).count()
    };
    // Its cable goes to a switch of the same building.
    let switch = |outlet: &String| {
        let outlet = lab.by_name(outlet)?;
        let mut switches = lab.of_kind(ThingKind::Switch);
        switches.find(|(id, _)| same_site(lab, outlet, *id))
    };
    let connected = |outlet: &&String| lab.lab.switches.is_empty() || switch(outlet).is_some();
    let outlet = outlets.iter().filter(connected).min_by_key(used);
    let switch = match outlet {
        Some(outlet) => switch(outlet),
        None => lab.of_kind(ThingKind::Switch).next(),
    };
    let name = edit.fresh("witness");
    edit.lab.nodes.push(Node {
        common: Common {
            name: name.clone(),
            part: Some(part.name.clone()),
            power: outlet.cloned().into_iter().collect(),
            ..Common::default()
        },
        role: Some(Role::Witness),
        network: switch.map(|(_, it)| it.name.clone()).into_iter().collect(),
        ..Node::default()
    });
    let title = format!("Add {name}, a witness on a {}.", part.name);
    Some(Made { price: Some(Interval::exactly(price)), ..Made::free(title) })
}

/// A UPS between an outlet and all that is plugged into it.
pub(super) fn ups(lab: &Resolved, edit: &mut Edit, outlet: &str) -> Option<Made> {
    let id = lab.by_name(outlet)?;
    let fed: Vec<String> = lab
        .fed_by(id)
        .filter(|(_, thing)| !matches!(thing.kind, ThingKind::Ups))
        .map(|(_, thing)| thing.name.clone())
        .collect();
    if fed.is_empty() {
        return None;
    }
    let name = edit.fresh("ups");
    edit.lab.upses.push(Ups {
        common: Common { name: name.clone(), power: vec![outlet.to_owned()], ..Common::default() },
        ..Ups::default()
    });
    for device in &fed {
        let common = lab.by_name(device).and_then(|id| lab.common(id))?;
        let plug = |plug: &String| {
            if plug == outlet { name.clone() } else { plug.clone() }
        };
        edit.power(device, common.power.iter().map(plug).collect());
    }
    let title = format!("Add {name}, a UPS, between {outlet} and its devices.");
    let with = edit.lab.resolve().ok()?;
    let load = load_of(&with, with.by_name(&name)?).high;
    let made =
        Made { price: (load <= prices::UPS_W).then_some(prices::UPS), ..Made::assumed(title, prices::UPS) };
    Some(made.note(format!(
        "Its devices run on battery during a power cut. It must supply up to {load:.0} W. Set `battery_wh` \
         to calculate the runtime."
    )))
}
