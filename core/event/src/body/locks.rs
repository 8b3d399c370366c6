//! Object Lock retention.
#![allow(missing_docs)] // a field is documented where its name alone does not say it

use crate::Timestamp;
use serde::{Deserialize, Serialize};

/// The retention mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LockMode {
    /// A user with the bypass permission may delete the version.
    Governance,
    /// No user may delete the version.
    Compliance,
}

/// Protects a version from deletion until a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub mode: LockMode,
    pub until: Timestamp,
}

impl Retention {
    /// Whether it forbids a deletion at `now`. `bypass` overrides only governance mode.
    pub fn is_in_force(self, now: Timestamp, bypass: bool) -> bool {
        self.until > now && !(bypass && self.mode == LockMode::Governance)
    }
}
