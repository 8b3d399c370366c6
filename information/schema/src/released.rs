//! The migration interface from before `fill`. Its enum is exhaustive, so it cannot get another variant.

use crate::{Ipld, MigrationStep, Result, Schema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A [`MigrationStep`] other than `Fill`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
#[allow(missing_docs)]
pub enum Step {
    Rename {
        r#type: String,
        field: String,
        to: String,
    },
    Add {
        r#type: String,
        field: String,
        value: Value,
    },
    Remove {
        r#type: String,
        field: String,
    },
    Replace {
        r#type: String,
        value: Value,
        with: Value,
    },
}

fn convert(steps: &[Step]) -> Vec<MigrationStep> {
    let convert = |step| match step {
        Step::Rename { r#type, field, to } => MigrationStep::Rename { r#type, field, to },
        Step::Add { r#type, field, value } => MigrationStep::Add { r#type, field, value },
        Step::Remove { r#type, field } => MigrationStep::Remove { r#type, field },
        Step::Replace { r#type, value, with } => MigrationStep::Replace { r#type, value, with },
    };
    steps.iter().cloned().map(convert).collect()
}

impl Schema {
    /// See [`Self::check_migration`].
    pub fn check_successor(&self, steps: &[Step], next: &Self) -> Result<()> {
        self.check_migration(&convert(steps), next)
    }

    /// See [`Self::apply_migration`].
    pub fn migrate(&self, steps: &[Step], name: &str, value: &mut Ipld) -> Result<()> {
        self.apply_migration(&convert(steps), name, value)
    }
}
