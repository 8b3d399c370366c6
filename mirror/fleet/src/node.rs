//! The `[node.NAME]` table.

use crate::fleet::one_or_many;
use crate::{Rate, Size};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::net::IpAddr;

/// An edge in a sponsor's network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Node {
    /// The public DNS name or IP address. Empty only for the implicit local node.
    pub hostname: String,
    /// The organization that hosts the node.
    pub sponsor: Option<String>,
    /// The link on index pages.
    pub sponsor_url: Option<String>,
    /// The HTTP port.
    pub http_port: u16,
    /// The HTTPS port, used if the fleet has `[acme]`. 0 disables HTTPS.
    pub https_port: u16,
    /// The rsync daemon's port. 0 disables it.
    pub rsync_port: u16,
    /// Clients in these networks are sent to this node.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "Vec<String>")]
    pub prefixes: Vec<IpNet>,
    /// Clients in these autonomous systems are sent to this node.
    #[serde(deserialize_with = "one_or_many")]
    pub asn: Vec<u32>,
    /// Where the node is.
    pub location: Location,
    /// The disk budget for all projects.
    pub disk: Option<Size>,
    /// The budget for average outbound traffic.
    pub egress: Option<Rate>,
    /// What the node hosts.
    #[schemars(with = "Vec<String>")]
    pub projects: Projects,
    /// Takes the node out of rotation. It keeps syncing and serving.
    pub drain: bool,
    /// The appliance's network configuration.
    pub network: Network,
}

impl Default for Node {
    fn default() -> Self {
        Self {
            hostname: String::new(),
            sponsor: None,
            sponsor_url: None,
            http_port: 80,
            https_port: 443,
            rsync_port: 873,
            prefixes: Vec::new(),
            asn: Vec::new(),
            location: Location::default(),
            disk: None,
            egress: None,
            projects: Projects::All,
            drain: false,
            network: Network::default(),
        }
    }
}

impl Node {
    /// The HTTP base URL, without a trailing slash.
    pub fn http_url(&self) -> String {
        self.url("http", self.http_port, 80)
    }

    /// The HTTPS base URL. It works only once the node has a certificate.
    pub fn https_url(&self) -> Option<String> {
        (self.https_port != 0).then(|| self.url("https", self.https_port, 443))
    }

    /// The rsync base URL. Each project is a module.
    pub fn rsync_url(&self) -> Option<String> {
        (self.rsync_port != 0).then(|| self.url("rsync", self.rsync_port, 873))
    }

    fn url(&self, scheme: &str, port: u16, default_port: u16) -> String {
        let host = &self.hostname;
        let base =
            if host.contains(':') { format!("{scheme}://[{host}]") } else { format!("{scheme}://{host}") };
        if port == default_port { base } else { format!("{base}:{port}") }
    }
}

/// The value of a node's `projects` key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Projects {
    /// `"all"`: every project.
    All,
    /// `"auto"`: the adopted placement.
    Auto,
    /// Entries of the form `PROJECT`, `PROJECT/DIRECTORY` or `PROJECT:VARIANT`.
    Listed(Vec<String>),
}

impl Serialize for Projects {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::All => ["all"].as_slice().serialize(serializer),
            Self::Auto => ["auto"].as_slice().serialize(serializer),
            Self::Listed(entries) => entries.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Projects {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries: Vec<String> = one_or_many(deserializer)?;
        Ok(match entries.as_slice() {
            [word] if word == "all" => Self::All,
            [word] if word == "auto" => Self::Auto,
            _ => Self::Listed(entries),
        })
    }
}

/// The location of a node or a client. Codes are case-insensitive.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Location {
    /// AF, AN, AS, EU, NA, OC or SA.
    pub continent: Option<String>,
    /// An ISO 3166 two-letter code.
    pub country: Option<String>,
    /// The state or province.
    pub region: Option<String>,
    /// The city.
    pub city: Option<String>,
    /// Degrees north.
    pub latitude: Option<f64>,
    /// Degrees east.
    pub longitude: Option<f64>,
}

/// Static network configuration. Without addresses, the appliance uses DHCP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Network {
    /// Addresses with prefix lengths, such as `192.0.2.1/31`.
    #[serde(deserialize_with = "one_or_many")]
    #[schemars(with = "Vec<String>")]
    pub addresses: Vec<IpNet>,
    /// Default gateways, at most one per address family.
    #[serde(rename = "gateway", deserialize_with = "one_or_many")]
    pub gateways: Vec<IpAddr>,
    /// DNS resolvers.
    #[serde(deserialize_with = "one_or_many")]
    pub dns: Vec<IpAddr>,
    /// The interface name, if the machine has several.
    pub interface: Option<String>,
}
