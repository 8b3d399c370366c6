//! A self-hosted relay server, for nodes behind NAT or a firewall.
//!
//! A connection starts at the relay only if no direct address responds soon, and the relay may then remain a second
//! path. The relay sees the peers and the volume of traffic, but not the content. All nodes must configure the same
//! relay, so no message or ticket names one. No default relay or public name server is used.

use super::Mesh;
use iroh::dns::{DnsResolver, FallbackMode};
use iroh::endpoint::Builder;
use iroh::{PublicKey, RelayMode, RelayUrl, TransportAddr};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{IpAddr, UdpSocket};
use std::str::FromStr;
use std::time::Duration;
use stead_event::NodeId;

/// How long direct addresses are tried before the relay.
const SOON: Duration = Duration::from_secs(1);

/// The address of a relay server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Relay(RelayUrl);

/// Why a text is no address of a relay.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid relay URL {0:?}: expected a URL such as https://relay.example.org or http://10.0.0.1:3340")]
pub struct RelayError(String);

impl FromStr for Relay {
    type Err = RelayError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let url: RelayUrl = text.parse().map_err(|_| RelayError(text.to_owned()))?;
        // A path would be ignored, and credentials would be visible to everyone who can read the settings.
        let is_bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
        let is_open = url.username().is_empty() && url.password().is_none();
        if matches!(url.scheme(), "http" | "https") && is_bare && is_open {
            Ok(Self(url))
        } else {
            Err(RelayError(text.to_owned()))
        }
    }
}

impl fmt::Display for Relay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_str().trim_end_matches('/'))
    }
}

impl TryFrom<String> for Relay {
    type Error = RelayError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Relay> for String {
    fn from(relay: Relay) -> Self {
        relay.to_string()
    }
}

impl Relay {
    pub(super) fn address(&self) -> TransportAddr {
        TransportAddr::Relay(self.0.clone())
    }

    /// An endpoint that is reached through it as well.
    pub(super) fn with(&self, builder: Builder) -> Builder {
        // The library would ask public name servers where the machine's own do not answer.
        let names =
            DnsResolver::builder().with_system_defaults().with_fallback_mode(FallbackMode::Never).build();
        builder.relay_mode(RelayMode::custom([self.0.clone()])).dns_resolver(names)
    }
}

impl Mesh {
    /// The first path to a node: an address that has proved its key, or the relay. Both sides then search for a
    /// direct path.
    pub(super) async fn route_to(&self, node: &NodeId, key: PublicKey) -> Result<TransportAddr, String> {
        let finding = self.find(key, self.book.of(node));
        let found = match &self.relay {
            None => finding.await?,
            Some(relay) => match tokio::time::timeout(SOON, finding).await {
                Ok(Ok(found)) => found,
                Ok(Err(_)) | Err(_) => return Ok(relay.address()),
            },
        };
        self.book.prove(node, found);
        Ok(TransportAddr::Ip(found))
    }

    /// Whether an address of this node is advertised. The address that a relay observes is not: it belongs to a NAT
    /// router, and each change would cost a membership entry.
    pub(super) fn is_advertised(&self, address: IpAddr) -> bool {
        self.relay.is_none() || UdpSocket::bind((address, 0)).is_ok()
    }
}
