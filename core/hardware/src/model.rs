//! The schema of `lab.toml`, the inventory of a lab.
//!
//! [`super::resolve`] validates it, and takes omitted values from the catalogue entry that `part` names. Field names
//! include their units. Item names are unique in the whole file, so that a plug or a cable can name its other end.

use crate::interval::Interval;
use serde::{Deserialize, Serialize};
use stead_placement::map::NodeState;
use stead_placement::policy::Policy;

/// A whole file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Lab {
    /// The display name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The currency of all prices, as a code such as `EUR`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub currency: String,
    /// The price of a kilowatt hour.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tariff_per_kwh: Option<f64>,
    /// The exchange rate for the catalogue's prices, which are in US dollars.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub price_per_usd: Option<f64>,
    /// The data sets and their redundancy.
    #[serde(rename = "data", skip_serializing_if = "Vec::is_empty")]
    pub data: Vec<Data>,
    /// Buildings.
    #[serde(rename = "site", skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<Site>,
    /// Circuits.
    #[serde(rename = "circuit", skip_serializing_if = "Vec::is_empty")]
    pub circuits: Vec<Circuit>,
    /// Wall outlets.
    #[serde(rename = "outlet", skip_serializing_if = "Vec::is_empty")]
    pub outlets: Vec<Outlet>,
    /// Uninterruptible power supplies.
    #[serde(rename = "ups", skip_serializing_if = "Vec::is_empty")]
    pub upses: Vec<Ups>,
    /// Power strips and power distribution units.
    #[serde(rename = "pdu", skip_serializing_if = "Vec::is_empty")]
    pub pdus: Vec<Pdu>,
    /// Racks and shelves.
    #[serde(rename = "rack", skip_serializing_if = "Vec::is_empty")]
    pub racks: Vec<Rack>,
    /// Switches, routers and access points.
    #[serde(rename = "switch", skip_serializing_if = "Vec::is_empty")]
    pub switches: Vec<Switch>,
    /// Machines.
    #[serde(rename = "node", skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<Node>,
    /// Network cables beyond those that machines and switches name with `network`.
    #[serde(rename = "cable", skip_serializing_if = "Vec::is_empty")]
    pub cables: Vec<Cable>,
    /// Parts that extend or override the built-in catalogue.
    #[serde(rename = "part", skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Part>,
}

/// A data set and its redundancy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Data {
    /// Its name, such as a bucket's.
    pub name: String,
    /// Replicas or erasure coding: `3`, `2 strict`, `4+2`.
    pub redundancy: Policy,
    /// Its size, in gigabytes of 10^9 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_gb: Option<f64>,
}

/// A building.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Site {
    /// Its name.
    pub name: String,
}

/// A circuit with its own breaker.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Circuit {
    /// Its name.
    pub name: String,
    /// The building. Optional if there is only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Nominal voltage.
    pub volts: f64,
    /// The breaker's rating.
    pub amps: f64,
    /// The share that a load of three hours or more may draw; 80 by default (NEC 210.20(A)).
    #[serde(default = "eighty")]
    pub continuous_percent: f64,
    /// The existing load from other appliances.
    #[serde(default, skip_serializing_if = "is_nothing")]
    pub other_load_w: Interval,
}

fn is_nothing(value: &Interval) -> bool {
    *value == Interval::ZERO
}

fn eighty() -> f64 {
    80.0
}

/// A wall outlet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Outlet {
    /// Its name.
    pub name: String,
    /// The circuit that feeds it.
    pub circuit: String,
}

/// The fields that all devices have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Common {
    /// Its name.
    pub name: String,
    /// The name of its catalogue entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// Its power sources: outlets, UPSes, PDUs, or switches with power over Ethernet. Several sources mean redundant
    /// power supplies.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub power: Vec<String>,
    /// The rack or shelf that it is in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// The lowest rack unit that it occupies, counted from 1 at the bottom.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_u: Option<u32>,
    /// Its height in rack units.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub height_u: Option<f64>,
    /// The measured idle power.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_w: Option<Interval>,
    /// The measured power at full load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stress_w: Option<Interval>,
    /// The measured power at a cold start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_w: Option<Interval>,
    /// The measured noise at one metre.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub noise_dba: Option<Interval>,
    /// Its price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub price: Option<f64>,
}

/// An uninterruptible power supply. Its capacity is in watt hours at the output.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ups {
    /// The fields that all devices have.
    #[serde(flatten)]
    pub common: Common,
    /// Its maximum output power.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_w: Option<f64>,
    /// Its capacity when fully charged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub battery_wh: Option<Interval>,
    /// The number of outlets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plugs: Option<u32>,
}

/// A power strip or power distribution unit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pdu {
    /// The fields that all devices have.
    #[serde(flatten)]
    pub common: Common,
    /// The number of outlets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plugs: Option<u32>,
    /// Its maximum current.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_amps: Option<f64>,
}

/// A rack's shape.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RackKind {
    /// 19 inches (IEC 60297, EIA-310).
    #[default]
    #[serde(rename = "19-inch")]
    Nineteen,
    /// 10 inches.
    #[serde(rename = "10-inch")]
    Ten,
    /// A shelf or desk, on which devices stand side by side.
    #[serde(rename = "shelf")]
    Shelf,
}

/// A rack or shelf.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rack {
    /// Its name.
    pub name: String,
    /// The building. Optional if there is only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Its shape.
    #[serde(default)]
    pub kind: RackKind,
    /// Its height in rack units (44.45 mm each).
    pub units: u32,
    /// Its price.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price: Option<f64>,
}

/// A switch, router or access point.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Switch {
    /// The fields that all devices have.
    #[serde(flatten)]
    pub common: Common,
    /// The number of ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports: Option<u32>,
    /// Its total budget for power over Ethernet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub poe_budget_w: Option<f64>,
    /// The switches that it is cabled to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub network: Vec<String>,
    /// Whether it connects the lab to the internet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uplink: bool,
}

/// A machine's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Stores data, and may be chosen as a voter.
    Storage,
    /// Votes, and stores no data.
    Witness,
    /// Is not a member, but uses power and space.
    Other,
}

/// A machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// The fields that all devices have.
    #[serde(flatten)]
    pub common: Common,
    /// Its role; `storage` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// Its memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_gb: Option<f64>,
    /// Its cores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cores: Option<u32>,
    /// Its disks.
    #[serde(rename = "disk", skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<Disk>,
    /// The switches that it is cabled to, one per network adapter.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub network: Vec<String>,
    /// Its current state.
    #[serde(skip_serializing_if = "is_active")]
    pub state: NodeState,
}

fn is_active(state: &NodeState) -> bool {
    *state == NodeState::Active
}

impl Node {
    /// Its role, with the default applied.
    pub fn role(&self) -> Role {
        self.role.unwrap_or(Role::Storage)
    }
}

/// The type of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DiskKind {
    /// NVMe.
    #[serde(rename = "nvme")]
    Nvme,
    /// A SATA SSD.
    #[serde(rename = "ssd")]
    Ssd,
    /// An SSD behind USB.
    #[serde(rename = "usb-ssd")]
    UsbSsd,
    /// A hard disk of 2.5 inches.
    #[serde(rename = "hdd-2.5")]
    HddSmall,
    /// A hard disk of 3.5 inches.
    #[serde(rename = "hdd-3.5")]
    HddLarge,
    /// A memory card, or eMMC.
    #[serde(rename = "flash-card")]
    FlashCard,
}

/// A disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disk {
    /// Its name, unique within its machine. The defaults are `disk-1` and so on.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The name of its catalogue entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// Its type.
    pub kind: DiskKind,
    /// Its size, in gigabytes of 10^9 bytes.
    pub size_gb: f64,
    /// Whether it stores cluster data. False for a system disk.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub data: bool,
    /// The measured idle power.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_w: Option<Interval>,
    /// The measured power under load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_w: Option<Interval>,
    /// The measured power during spin-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spin_up_w: Option<Interval>,
    /// Its price.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price: Option<f64>,
}

fn is_yes(value: &bool) -> bool {
    *value
}

fn yes() -> bool {
    true
}

/// A network cable between two devices.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cable {
    /// Its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// One end.
    pub from: String,
    /// The other end.
    pub to: String,
    /// Its speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mbit_per_second: Option<f64>,
}

/// The type of a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PartKind {
    /// A machine or board.
    Node,
    /// A disk.
    Disk,
    /// A switch or router.
    Switch,
    /// An uninterruptible power supply.
    Ups,
    /// A power strip or power distribution unit.
    Pdu,
}

/// A catalogue entry. Unknown values are omitted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// Its name, as sold.
    pub name: String,
    /// Its type.
    pub kind: PartKind,
    /// The source of the values.
    pub source: String,
    /// The method of measurement: `metered at the plug`, `datasheet`, `vendor's word`.
    pub method: String,
    /// Price in US dollars, in `price_year`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price_usd: Option<f64>,
    /// The year of the price.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price_year: Option<u32>,
    /// The year of its release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub year: Option<u32>,
    /// Remarks, such as how a value was derived from its source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The number of disks in the machine during the measurement; none by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with_disks: Option<u32>,
    /// Whether it is a generic bound for unknown devices of its type, instead of a real product.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bound: bool,
    /// The power in standby; for a disk, with its motor off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_w: Option<Interval>,
    /// While Geekbench 6 runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub geekbench_w: Option<Interval>,
    /// While High Performance Linpack runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hpl_w: Option<Interval>,
    /// The number of outlets of a UPS or power strip.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plugs: Option<u32>,
    /// A power strip's maximum current.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_amps: Option<f64>,
    /// The idle power.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_w: Option<Interval>,
    /// The power in typical use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub typical_w: Option<Interval>,
    /// The power at full load; for a disk, during reads and writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stress_w: Option<Interval>,
    /// The power at a cold start; for a disk, during spin-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_w: Option<Interval>,
    /// A machine's processor: `aarch64`, `x86_64`, `riscv64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub arch: Option<String>,
    /// A machine's cores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores: Option<u32>,
    /// A machine's memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_gb: Option<f64>,
    /// A disk's type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_kind: Option<DiskKind>,
    /// A disk's size, in gigabytes of 10^9 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_gb: Option<f64>,
    /// A switch's ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<u32>,
    /// A switch's total budget for power over Ethernet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub poe_budget_w: Option<f64>,
    /// Its height in rack units.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub height_u: Option<f64>,
    /// The noise at one metre.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub noise_dba: Option<Interval>,
    /// A UPS's maximum output power.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_w: Option<f64>,
    /// A UPS's capacity when fully charged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub battery_wh: Option<Interval>,
}

impl PartKind {
    /// Its name in the file.
    pub fn word(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Disk => "disk",
            Self::Switch => "switch",
            Self::Ups => "ups",
            Self::Pdu => "pdu",
        }
    }
}

impl Part {
    /// The highest power measured under any load.
    pub fn hardest_w(&self) -> Option<Interval> {
        let all = [self.stress_w, self.geekbench_w, self.hpl_w];
        all.into_iter().flatten().reduce(Interval::max)
    }

    /// A part with a source and a method, but no values yet.
    pub fn new(name: &str, kind: PartKind, source: &str, method: &str) -> Self {
        Self {
            name: name.to_owned(),
            kind,
            source: source.to_owned(),
            method: method.to_owned(),
            price_usd: None,
            price_year: None,
            year: None,
            note: None,
            with_disks: None,
            bound: false,
            standby_w: None,
            geekbench_w: None,
            hpl_w: None,
            plugs: None,
            max_amps: None,
            idle_w: None,
            typical_w: None,
            stress_w: None,
            start_w: None,
            arch: None,
            cores: None,
            memory_gb: None,
            disk_kind: None,
            size_gb: None,
            ports: None,
            poe_budget_w: None,
            height_u: None,
            noise_dba: None,
            max_w: None,
            battery_wh: None,
        }
    }
}
