//! Metric time series.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/series`: the node's metrics since it started, for at most one day.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SeriesSet {
    /// Seconds between two points.
    pub step_s: u64,
    pub series: Vec<Series>,
}

/// A time series.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Series {
    pub name: String,
    /// `1/s`, `B/s`, `ms`, `B` or empty for a plain number.
    pub unit: String,
    /// Description and source of the metric.
    pub what: String,
    /// Seconds since 1970 and the value, oldest first; a step without a value has no point.
    pub points: Vec<(i64, f64)>,
}

/// Current rates, averaged over the last few seconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Rates {
    pub requests_per_s: f64,
    pub bytes_in_per_s: f64,
    pub bytes_out_per_s: f64,
    /// Responses with a status of 500 or above.
    pub errors_per_s: f64,
}
