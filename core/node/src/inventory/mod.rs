//! Generates an initial inventory from the nodes' hardware reports.
//!
//! The result is valid for any reports, and contains no guessed values.

mod node;
mod places;
mod template;

pub use node::{part, watts};

use places::{Place, Places};
use std::fmt::Write as _;
use stead_client::wire::NodeMachine;
use stead_hardware::steers;
use template::{BATTERY, CIRCUIT, HEAD, OTHERS, SWITCH, TAIL};

/// Ports that switches are sold with.
const PORTS: [usize; 5] = [8, 16, 24, 48, 96];

/// The inventory file for these nodes.
pub fn text(nodes: &[NodeMachine]) -> String {
    let places = Places::of(nodes);
    let mut text = HEAD.to_owned();
    let several = places.sites.len() > 1;
    for site in &places.sites {
        block(&mut text, "\n[[site]]", &site.name, "");
    }
    let at = |place: &Place| match several {
        true => format!("site = {}\n", quoted(&places.sites[place.site].name)),
        false => String::new(),
    };
    for (number, (circuit, outlet)) in places.circuits.iter().zip(&places.outlets).enumerate() {
        let (before, others) = if number == 0 { (CIRCUIT, OTHERS) } else { ("", "") };
        let more = format!("{}volts = 230\namps = 16\n{others}", at(circuit));
        block(&mut text, &format!("{before}\n[[circuit]]"), &circuit.name, &more);
        let feeds = format!("circuit = {}\n", quoted(&circuit.name));
        block(&mut text, "\n[[outlet]]", outlet, &feeds);
    }
    for (number, rack) in places.racks.iter().enumerate() {
        let before = if number == 0 { BATTERY } else { "" };
        let more = format!("{}kind = \"shelf\"\nunits = 8\n", at(rack));
        block(&mut text, &format!("{before}\n[[rack]]"), &rack.name, &more);
    }
    for number in 0..places.switches.len() {
        switch(&mut text, &places, number, nodes);
    }
    for (node, spot) in nodes.iter().zip(&places.spots) {
        node::write(&mut text, node, (spot, &places));
    }
    text.push_str(TAIL);
    text
}

/// One table.
fn block(text: &mut String, heading: &str, name: &str, more: &str) {
    // Writing to a String does not fail.
    let _ = write!(text, "{heading}\nname = {}\n{more}", quoted(name));
}

/// The first switch of a building has the way out of it; the others hang on that one.
fn switch(text: &mut String, places: &Places, number: usize, nodes: &[NodeMachine]) {
    let own = &places.switches[number];
    let beside = |place: &Place| place.site == own.site;
    let first = places.switches.iter().position(beside).unwrap_or(number);
    let plugged = nodes.iter().zip(&places.spots).filter(|(_, spot)| spot.switch == number);
    let below = match first == number {
        true => places.switches.iter().filter(|place| beside(place)).count(),
        false => 1,
    };
    let cables = plugged.map(|(node, _)| node::cables(node)).sum::<usize>() + below;
    let ports = PORTS.into_iter().find(|ports| *ports >= cables).unwrap_or(cables);
    let outlet = places.circuits.iter().position(beside).unwrap_or(0);
    let rack = places.racks.iter().find(|place| beside(place));
    let way = match first == number {
        true => "uplink = true\n".to_owned(),
        false => format!("network = [{}]\n", quoted(&places.switches[first].name)),
    };
    let more = format!(
        "power = [{}]\nrack = {}\nports = {ports}\n{way}# poe_budget_w = 60\nidle_w = [2, 10]\nstress_w = [3, 12]\n",
        quoted(&places.outlets[outlet]),
        quoted(rack.map_or("shelf", |rack| &rack.name)),
    );
    let before = if number == 0 { SWITCH } else { "" };
    block(text, &format!("{before}\n[[switch]]"), &own.name, &more);
}

/// A text as TOML has it, on one line: it may stand in a comment.
fn quoted(text: &str) -> String {
    let line: String = text.chars().filter(|it| !steers(*it)).collect();
    toml::Value::from(line).to_string()
}

#[cfg(test)]
mod tests;
