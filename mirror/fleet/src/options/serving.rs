//! The `[serve]` table.

use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Options of the HTTP and rsync servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Serving {}

impl Serving {
    /// Takes the keys that are not set from `defaults`.
    pub(crate) fn or(&self, _defaults: &Self) -> Self {
        Self {}
    }

    pub(crate) fn check(&self, _check: &mut Checker) {}
}
