//! The `[mqtt]` table.

use crate::Fleet;
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A broker on which upstreams announce updates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Mqtt {}

impl Mqtt {
    pub(crate) fn check(&self, _fleet: &Fleet, _check: &mut Checker) {}
}
