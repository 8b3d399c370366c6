//! Bonded ports in a node's `network` table.

use crate::Network;
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The options in a node's `network` table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct NetworkOptions {}

impl NetworkOptions {
    pub(crate) fn check(&self, _network: &Network, _check: &mut Checker) {}
}
