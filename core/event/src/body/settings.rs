//! Events of the cluster-wide settings.
#![allow(missing_docs)] // a field is documented where its name alone does not say it

use super::Via;
use serde::{Deserialize, Serialize};

/// `config.set`: the cluster-wide settings were replaced. The event contains the whole document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigSet {
    /// TOML.
    pub document: String,
    /// The reason for the change.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The revision, counted from 1.
    pub revision: u64,
    pub via: Via,
}
