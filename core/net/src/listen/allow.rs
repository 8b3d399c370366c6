//! The networks that may use a listener.

use super::Peer;
use crate::cidr::Network;
use parking_lot::RwLock;
use std::sync::Arc;

/// An empty list allows every client. Clones share their content, so it can change while the listener runs.
#[derive(Clone, Debug, Default)]
pub struct AllowList(Arc<RwLock<Vec<Network>>>);

impl AllowList {
    /// Replaces the networks. The error names the first invalid entry, and nothing changes.
    pub fn set(&self, entries: &[String]) -> Result<(), String> {
        *self.0.write() = Network::parse_list(entries)?;
        Ok(())
    }

    /// Whether a client is allowed. The control socket always is.
    pub fn allows(&self, peer: Peer) -> bool {
        let networks = self.0.read();
        networks.is_empty()
            || peer.remote.is_none_or(|remote| networks.iter().any(|network| network.contains(remote.ip())))
    }
}
