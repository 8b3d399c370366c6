//! The record of an installation: its template and the user's choices. It is part of the app's revision.

use super::pasted::Pasted;
use super::template::Variables;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeSet;
use stead_cli::client::{Client, Url};
use stead_module::Failure;
use stead_scheduler::api::base;
use stead_scheduler::{CurrentInstallation, Installation, SignInClient};
use stead_workload::Kind;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    pub template: String,
    pub host: String,
    /// The settings that the user has chosen.
    pub settings: Variables,
    /// The names of the generated secrets.
    pub secrets: BTreeSet<String>,
    /// The source of an app that has no template in the catalogue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compose: Option<Pasted>,
    /// A template from an added catalogue, which may have changed since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fetched: Option<super::fetched::Fetched>,
}

impl Record {
    pub fn to_installation(&self, client: Option<SignInClient>) -> Box<Installation> {
        Box::new(Installation { record: json!(self), client })
    }
}

/// The installation of an app's current revision.
pub async fn fetch(client: &Client, app: &str) -> Result<CurrentInstallation, Failure> {
    client.get(Url::new(base(Kind::App)).segment(app).segment("record")).await
}
