//! Error responses (RFC 9457).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The content type of a [`Problem`].
pub const PROBLEM_JSON: &str = "application/problem+json";

/// An error (`application/problem+json`).
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// URL of the error code's page: `/api/v1/explain/STEAD-nnnn`.
    #[serde(rename = "type")]
    pub kind: String,
    /// A short title for the code.
    pub title: String,
    /// The HTTP status.
    pub status: u16,
    /// The failure and its cause.
    pub detail: String,
    /// `STEAD-nnnn`.
    pub code: String,
    /// The suggested next step; may be empty.
    #[serde(default)]
    pub next: String,
}

/// `GET /api/v1/explain/{code}`: documentation of an error code.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    pub code: String,
    pub title: String,
    pub meaning: String,
    pub next: String,
}

/// Starts the last line of an event stream that lost its authorization. A [`Problem`] follows, as JSON.
pub const STREAM_CLOSED: &str = ": closed ";
