//! One machine of an inventory, with its power draw from the catalogue.

use super::places::{Location, Places};
use super::quoted;
use std::fmt::Write as _;
use stead_client::wire::{Machine, MachineDisk, NodeMachine};
use stead_hardware::{Catalogue, Lab};

/// Bytes of a gigabyte, as sizes of disks are sold.
const BYTES_PER_GB: f64 = 1e9;

/// The catalogue's part with the longest name that occurs in the machine's model name.
pub fn part(machine: &Machine) -> Option<&'static str> {
    let product = machine.product.as_ref()?.to_lowercase();
    let all = Catalogue::built_in().parts();
    all.map(|part| part.name.as_str())
        .filter(|name| product.contains(&name.to_lowercase()))
        .max_by_key(|name| name.len())
}

/// The most that a machine draws while it starts and when it runs, in watts: by the catalogue, or the bound of all
/// machines where that does not have it.
pub fn watts(machine: &Machine) -> Option<(f64, f64)> {
    let node = NodeMachine { machine: Some(machine.clone()), ..NodeMachine::default() };
    let lab = Lab::read(&super::text(&[node])).ok()?.resolve().ok()?;
    let (id, _) = lab.members().next()?;
    let figures = lab.thing(id).figures.as_ref()?;
    Some((figures.start_w.value.high, figures.stress_w.value.high))
}

/// The cables that go from a node to its switch.
pub(super) fn cables(node: &NodeMachine) -> usize {
    let cards = node.machine.iter().flat_map(|machine| &machine.cards);
    cards.filter(|card| card.linked).count().clamp(1, 4)
}

/// Writes the node's table.
pub(super) fn write(text: &mut String, node: &NodeMachine, (spot, places): (&Location, &Places)) {
    text.push_str(match node.machine {
        Some(_) => "\n# Hardware detected on this machine.\n[[node]]\n",
        None => "\n# This node did not respond. Fill in its hardware.\n[[node]]\n",
    });
    let mut line = |it: std::fmt::Arguments<'_>| {
        // Writing to a String does not fail.
        let _ = text.write_fmt(it);
        text.push('\n');
    };
    line(format_args!("name = {}", quoted(&spot.name)));
    if node.witness {
        line(format_args!("role = \"witness\""));
    }
    let unknown = Machine::default();
    let machine = node.machine.as_ref().unwrap_or(&unknown);
    model(machine, &mut line);
    line(format_args!("power = [{}]", quoted(&places.outlets[spot.circuit])));
    line(format_args!("rack = {}", quoted(&places.racks[spot.rack].name)));
    if let Some(memory) = machine.memory_gb {
        line(format_args!("memory_gb = {memory}"));
    }
    if let Some(cores) = machine.cores {
        line(format_args!("cores = {cores}"));
    }
    for card in &machine.cards {
        let speed = card.mbit_per_second.map_or(String::new(), |speed| format!(", {speed} Mbit/s"));
        let linked = if card.linked { "link up" } else { "link down" };
        line(format_args!("# Network card {}: {linked}{speed}.", quoted(&card.name)));
    }
    let switch = quoted(&places.switches[spot.switch].name);
    line(format_args!("network = [{}]", vec![switch.as_str(); cables(node)].join(", ")));
    if node.machine.is_none() && node.capacity_bytes > 0 && !node.witness {
        let size = (node.capacity_bytes as f64 / BYTES_PER_GB).round().max(1.0);
        line(format_args!("# Reported capacity: {size} GB."));
        line(format_args!("# disk = [{{ kind = \"ssd\", size_gb = {size} }}]"));
    }
    for disk in &machine.disks {
        line(format_args!("{}", disk_table(disk)));
    }
}

/// Writes the machine's model.
fn model(machine: &Machine, line: &mut impl FnMut(std::fmt::Arguments<'_>)) {
    let part = part(machine);
    match (&machine.product, part) {
        (Some(product), Some(part)) => {
            line(format_args!("# Detected model: {}.", quoted(product)));
            line(format_args!("part = {}", quoted(part)));
        }
        (Some(product), None) => {
            line(format_args!("# Detected model: {} (not in the catalogue).", quoted(product)));
        }
        (None, _) => line(format_args!("# Model not detected. Set part = \"…\"")),
    }
    if part.is_none() {
        line(format_args!("# Measure power at the outlet, including disks:"));
        line(format_args!("# idle_w = 10"));
        line(format_args!("# stress_w = 40"));
    }
    if machine.rapl {
        line(format_args!(
            "# The CPU reports its energy use (RAPL), which excludes the rest of the machine."
        ));
    }
}

fn disk_table(disk: &MachineDisk) -> String {
    let model = disk.model.as_ref().map_or(String::new(), |model| format!("  # {}", quoted(model)));
    let size = match disk.kind.as_str() {
        "hdd-3.5" => "  # or \"hdd-2.5\": form factor not detected",
        _ => "",
    };
    format!(
        "\n[[node.disk]]\nname = {}{model}\nkind = {}{size}\nsize_gb = {}\n# data = false              # for a system-only disk",
        quoted(&disk.name),
        quoted(&disk.kind),
        disk.size_gb.max(1.0)
    )
}
