//! The items of a lab, with their resolved values.

use super::super::model::DiskKind;
use crate::interval::Interval;
use serde::Serialize;

/// A thing of a lab, by its position in [`Resolved::things`](super::Resolved::things).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct ThingId(pub usize);

/// The kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ThingKind {
    /// A building.
    Site,
    /// A circuit with its own breaker.
    Circuit,
    /// A wall outlet.
    Outlet,
    /// An uninterruptible power supply.
    Ups,
    /// A power strip or power distribution unit.
    Pdu,
    /// A rack or shelf.
    Rack,
    /// A switch or router.
    Switch,
    /// A machine.
    Node,
}

impl ThingKind {
    /// Its name in the file.
    pub fn word(self) -> &'static str {
        match self {
            Self::Site => "site",
            Self::Circuit => "circuit",
            Self::Outlet => "outlet",
            Self::Ups => "ups",
            Self::Pdu => "pdu",
            Self::Rack => "rack",
            Self::Switch => "switch",
            Self::Node => "node",
        }
    }

    /// Whether it draws power.
    pub fn is_device(self) -> bool {
        matches!(self, Self::Ups | Self::Pdu | Self::Switch | Self::Node)
    }
}

/// A value and its source.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Figure<T> {
    /// The value. The name of the field that holds it gives the unit.
    pub value: T,
    /// `measured here`, or a part with its source and method, or a bound.
    pub source: String,
    /// Whether the value is specific to this item. False if it includes a generic bound.
    pub known: bool,
}

/// A device's resolved values. Power is measured at its plug, includes its disks, and excludes power that it passes
/// on.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Figures {
    /// The idle power.
    pub idle_w: Figure<Interval>,
    /// The highest power measured at full load.
    pub stress_w: Figure<Interval>,
    /// The power at startup, including the disks' spin-up.
    pub start_w: Figure<Interval>,
    /// The noise at one metre.
    pub noise_dba: Option<Figure<Interval>>,
    /// Its price without disks, in the lab's currency.
    pub price: Option<Figure<f64>>,
    /// Its height in rack units.
    pub height_u: Figure<f64>,
    /// A machine's memory.
    pub memory_gb: Option<Figure<f64>>,
    /// A machine's cores.
    pub cores: Option<Figure<u32>>,
    /// A switch's ports.
    pub ports: Option<Figure<u32>>,
    /// A switch's total budget for power over Ethernet.
    pub poe_budget_w: Option<Figure<f64>>,
    /// The number of outlets of a UPS or power strip.
    pub plugs: Option<Figure<u32>>,
    /// A UPS's maximum output power.
    pub max_w: Option<Figure<f64>>,
    /// A UPS's capacity when fully charged.
    pub battery_wh: Option<Figure<Interval>>,
    /// A power strip's maximum current.
    pub max_amps: Option<Figure<f64>>,
}

/// A disk with its figures.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DiskThing {
    /// Its name, unique within its machine.
    pub name: String,
    /// Its type.
    pub kind: DiskKind,
    /// Its size, in gigabytes of 10^9 bytes.
    pub size_gb: f64,
    /// Whether it stores cluster data.
    pub data: bool,
    /// The idle power.
    pub idle_w: Figure<Interval>,
    /// The power under load.
    pub active_w: Figure<Interval>,
    /// The power during spin-up. `None` for a solid-state disk.
    pub spin_up_w: Option<Figure<Interval>>,
    /// Its price, in the lab's currency.
    pub price: Option<Figure<f64>>,
}

/// A thing of a lab.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Thing {
    /// Its name.
    pub name: String,
    /// The kind.
    pub kind: ThingKind,
    /// Its position in the lab's list of its kind.
    pub index: usize,
    /// Its power sources: a device's plugs, or an outlet's circuit. Empty if it draws no power.
    pub feeds: Vec<ThingId>,
    /// The rack or shelf that it is in.
    pub rack: Option<ThingId>,
    /// The building, if the file determines it.
    pub site: Option<ThingId>,
    /// A device's values. `None` for other items.
    pub figures: Option<Figures>,
    /// A machine's disks.
    pub disks: Vec<DiskThing>,
}

/// A network cable.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Link {
    /// Its name: the file's, or `pi-1 to switch-1`.
    pub name: String,
    /// One end: a machine or a switch.
    pub from: ThingId,
    /// The other end.
    pub to: ThingId,
    /// Its speed.
    pub mbit_per_second: Option<f64>,
}
