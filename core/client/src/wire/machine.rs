//! Hardware reports.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Hardware as reported by the operating system.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Machine {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// Vendor and model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub product: Option<String>,
    /// Usable memory in GB (10^9 bytes), slightly less than the installed amount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_gb: Option<f64>,
    /// Physical cores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores: Option<usize>,
    /// Sorted by name.
    #[serde(default)]
    pub disks: Vec<MachineDisk>,
    /// Wired network interfaces, sorted by name.
    #[serde(default)]
    pub cards: Vec<MachineCard>,
    /// Whether the CPU reports its energy use (RAPL).
    #[serde(default)]
    pub rapl: bool,
}

/// A disk of a machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MachineDisk {
    /// The kernel's device name.
    pub name: String,
    /// The inventory disk kind: `nvme`, `ssd`, `usb-ssd`, `hdd-3.5`, `flash-card`.
    pub kind: String,
    /// In gigabytes of 10^9 bytes.
    pub size_gb: f64,
    /// The vendor's model name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
}

/// A wired network interface.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MachineCard {
    /// The kernel's device name.
    pub name: String,
    /// The MAC address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Whether the link is up.
    pub linked: bool,
    /// The link speed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mbit_per_second: Option<u32>,
}

/// An item of `GET /api/v1/cluster/machines`: a node's location and hardware.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeMachine {
    /// The node's key.
    pub id: String,
    /// The node's name.
    pub name: String,
    /// Whether the node is a witness, which votes but stores no data.
    pub witness: bool,
    /// Storage capacity; zero if not set.
    pub capacity_bytes: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circuit: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<String>,
    /// Absent if the node does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<Machine>,
}
