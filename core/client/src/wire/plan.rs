//! Capacity planning from an inventory.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// `GET /api/v1/plan/cluster`: a starter inventory of the running cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanInventory {
    /// A `lab.toml` generated from the nodes' reports.
    pub inventory: String,
    /// Notes on the nodes' state.
    pub notes: Vec<String>,
}

/// `POST /api/v1/plan/check`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanCheck {
    /// The text of a `lab.toml`.
    pub inventory: String,
    /// Whether to apply the live cluster state, matched by node name.
    #[serde(default)]
    pub live: bool,
}

/// The analysis, or validation errors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlanChecked {
    /// Inventory errors. If there are any, the other fields are empty.
    pub mistakes: Vec<PlanMistake>,
    /// Differences between the inventory and the running cluster, if requested.
    pub notes: Vec<String>,
    /// The output of `stead plan check --json`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub budget: Option<Value>,
    /// The output of `stead plan lose --json`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failures: Option<Value>,
}

/// An inventory error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanMistake {
    /// Starts at 1. Absent if the error has no location.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<usize>,
    pub message: String,
    /// The recommended action.
    pub next: String,
}

/// `POST /api/v1/plan/what-if`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanWhatIf {
    /// The text of a `lab.toml`.
    pub inventory: String,
    /// Failures to simulate, such as `unplug switch-1`.
    pub words: String,
    /// Whether to apply the live cluster state.
    #[serde(default)]
    pub live: bool,
}

/// The combined effect of several failures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanForecast {
    /// The parsed failures.
    pub understood: String,
    /// `safe`, `slower`, `read-only`, `down` or `data lost`.
    pub verdict: String,
    /// Whether service continues, even after batteries run out.
    pub goes_on: bool,
    /// The chain of causes from the failures to the verdict.
    pub why: Vec<String>,
    /// The verdict after batteries run out. Absent if no battery is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later: Option<String>,
    /// The reasons for that verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub why_later: Vec<String>,
    /// Assumptions made.
    pub notes: Vec<String>,
}

/// The diagram type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PlanView {
    /// Racks and shelves from the front, to scale.
    Rack,
    /// Rear view with outlets and cables.
    Rear,
    /// Power distribution from breakers to devices, in watts.
    Power,
    /// Switches, machines and cables.
    Network,
}

/// The color theme.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PlanColours {
    /// Follow the viewer's preference.
    #[default]
    Auto,
    Light,
    Dark,
}

/// `POST /api/v1/plan/draw`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlanDraw {
    /// The text of a `lab.toml`.
    pub inventory: String,
    pub view: PlanView,
    #[serde(default)]
    pub colours: PlanColours,
    /// Whether to apply the live cluster state.
    #[serde(default)]
    pub live: bool,
}

/// A diagram.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PlanPicture {
    /// A self-contained SVG document without scripts.
    pub svg: String,
    /// In CSS pixels.
    pub width: f64,
    pub height: f64,
}
