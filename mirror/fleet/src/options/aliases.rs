//! The `[alias]` table.

use crate::Fleet;
use crate::validate::Checker;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Additional public names of projects and their directories. Each value is `PROJECT` or `PROJECT/DIRECTORY`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Aliases {
    /// By URL path, without leading or trailing slashes.
    pub http: BTreeMap<String, String>,
    /// By rsync module name.
    pub rsync: BTreeMap<String, String>,
}

impl Aliases {
    pub(crate) fn check(&self, _fleet: &Fleet, _check: &mut Checker) {}
}
