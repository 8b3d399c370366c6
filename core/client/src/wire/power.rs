//! Meter and UPS readings.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;

/// Power readings. Absent if no source is configured.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Power {
    /// Time of the last poll.
    #[schemars(with = "String")]
    pub at: Timestamp,
    /// Total power draw, excluding submeters. Absent if there was no reading in the last minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watts: Option<f64>,
    /// Watt-hours that this node recorded this month (UTC).
    pub month_watt_hours: f64,
    pub readings: Vec<PowerReading>,
    pub ups: Vec<PowerUps>,
    /// Sources that did not respond or returned invalid readings.
    pub failed: Vec<PowerFailure>,
    /// `fine`, `near` (above 90% of the continuous load limit), `above`, or `over` (the breaker will trip). Absent
    /// without a breaker or a reading.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub breaker: Option<String>,
    /// Seconds until this node shuts down, if its UPS is running out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stops_in_seconds: Option<u64>,
}

/// An item of `GET /api/v1/cluster/power`: a node's latest readings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodePower {
    /// The node's key.
    pub id: String,
    /// The node's name.
    pub name: String,
    /// Total power draw. Absent if there was no reading in the last minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watts: Option<f64>,
    /// Watt-hours that the node recorded this month (UTC).
    pub month_watt_hours: f64,
}

/// One device.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PowerReading {
    pub source: String,
    pub device: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watts: Option<f64>,
    /// The device's cumulative counter; its start time is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watt_hours: Option<f64>,
    /// The parent device whose reading includes this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part_of: Option<String>,
}

/// One UPS.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PowerUps {
    pub source: String,
    pub name: String,
    /// `mains`, `battery`, `battery_low`, `switches_off` or `unknown`.
    pub supply: String,
    /// The reason for an unknown state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charge_percent: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime_seconds: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_percent: Option<f64>,
    /// Whether it powers this node.
    pub feeds_this: bool,
}

/// A source that could not be read.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PowerFailure {
    pub source: String,
    pub why: String,
}
