//! The top level of the fleet file.

use crate::{Node, Project};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};
use std::collections::BTreeMap;

/// The name of the implicit node that mirrors everything when the file lists no nodes.
pub const LOCAL_NODE: &str = "local";

/// A fleet file. Deserialization ignores unknown fields, so that edges accept assignments from newer releases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Fleet {
    /// The `[fleet]` table.
    #[serde(rename = "fleet")]
    pub site: Site,
    /// If set, every node with a host name obtains a certificate and serves HTTPS.
    pub acme: Option<Acme>,
    /// Projects by name. A project is served at `/NAME/`.
    #[serde(rename = "project")]
    pub projects: BTreeMap<String, Project>,
    /// Edges by name.
    #[serde(rename = "node")]
    pub nodes: BTreeMap<String, Node>,
}

/// Public information about the whole fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Site {
    /// The name on status pages and in registrations.
    pub name: Option<String>,
    /// The public URL of the cluster's `mirror` endpoint.
    pub url: Option<String>,
    /// The operators' email address.
    pub contact: Option<String>,
}

/// How edges obtain certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Acme {
    /// The directory URL of the certificate authority.
    pub directory: String,
    /// The account's email address.
    pub email: Option<String>,
    /// A PEM root certificate to trust when connecting to a private directory.
    pub ca: Option<String>,
}

impl Default for Acme {
    fn default() -> Self {
        Self { directory: "https://acme-v02.api.letsencrypt.org/directory".into(), email: None, ca: None }
    }
}

/// Deserializes a list, or a single value as a list of one.
pub(crate) fn one_or_many<'de, D: Deserializer<'de>, T: de::DeserializeOwned>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    let values = match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::Array(values) => values,
        value => vec![value],
    };
    values
        .iter()
        .map(|value| T::deserialize(value).map_err(|error| de::Error::custom(format!("{value}: {error}"))))
        .collect()
}
