//! The address book: each node's advertised addresses, hints from others, and its last working address.
//!
//! Any host on the network can send hints, so they never displace the other addresses. No address is trusted until
//! the node there has proved its key (see `find`).

use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::net::SocketAddr;
use stead_event::NodeId;

/// Maximum advertised addresses per node.
pub(super) const ADDRESSES: usize = 16;
/// Maximum hints per node. The newest are kept.
const HEARD: usize = 8;

/// The addresses of nodes.
#[derive(Default)]
pub(super) struct AddressBook(Mutex<HashMap<NodeId, Entry>>);

#[derive(Default)]
struct Entry {
    /// The display name; empty if unknown.
    name: String,
    said: BTreeSet<SocketAddr>,
    heard: VecDeque<SocketAddr>,
    /// The address at which the node last proved its key.
    proven: Option<SocketAddr>,
}

impl AddressBook {
    /// Records a node's display name.
    pub fn set_name(&self, node: &NodeId, name: &str) {
        name.clone_into(&mut self.0.lock().entry(node.clone()).or_default().name);
    }

    /// A node's display name, or its short id if the name is unknown.
    pub fn name(&self, node: &NodeId) -> String {
        match self.0.lock().get(node) {
            Some(entry) if !entry.name.is_empty() => entry.name.escape_debug().to_string(),
            _ => node.short().to_owned(),
        }
    }

    /// Adds a node's advertised addresses.
    pub fn learn(&self, node: &NodeId, addresses: impl IntoIterator<Item = SocketAddr>) {
        let mut book = self.0.lock();
        let known = &mut book.entry(node.clone()).or_default().said;
        for address in addresses {
            if known.len() < ADDRESSES {
                known.insert(address);
            }
        }
    }

    /// Replaces a node's advertised addresses and hints.
    pub fn relearn(&self, node: &NodeId, addresses: impl IntoIterator<Item = SocketAddr>) {
        if let Some(entry) = self.0.lock().get_mut(node) {
            entry.said.clear();
            entry.heard.clear();
        }
        self.learn(node, addresses);
    }

    /// Records the address at which a node proved its key.
    pub fn prove(&self, node: &NodeId, address: SocketAddr) {
        let mut book = self.0.lock();
        book.entry(node.clone()).or_default().proven = Some(address);
    }

    /// Adds hints from a third party. Returns whether any is new.
    pub fn hear(&self, node: &NodeId, addresses: impl IntoIterator<Item = SocketAddr>) -> bool {
        let mut book = self.0.lock();
        let entry = book.entry(node.clone()).or_default();
        let mut is_new = false;
        for address in addresses {
            if !entry.said.contains(&address) && !entry.heard.contains(&address) {
                entry.heard.push_back(address);
                is_new = true;
            }
        }
        let old = entry.heard.len().saturating_sub(HEARD);
        entry.heard.drain(..old);
        is_new
    }

    /// All candidate addresses of a node.
    pub fn of(&self, node: &NodeId) -> BTreeSet<SocketAddr> {
        let book = self.0.lock();
        let entry = book.get(node);
        let all = entry.map(|entry| entry.said.iter().chain(&entry.heard).chain(&entry.proven).copied());
        all.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_heard_displaces_nothing_that_the_node_has_said() {
        let (book, node) = (AddressBook::default(), NodeId("ab".repeat(32)));
        let at = |port: u16| SocketAddr::from(([10, 0, 0, 1], port));
        for port in 0..1000 {
            book.hear(&node, [at(1000 + port)]);
        }
        book.learn(&node, [at(1)]);
        assert!(book.hear(&node, [at(2)]) && !book.hear(&node, [at(1), at(2)]));
        let known = book.of(&node);
        assert!(known.contains(&at(1)) && known.contains(&at(2)));
        assert_eq!(known.len(), 1 + HEARD);
        book.prove(&node, at(2));
        for port in 0..1000 {
            book.hear(&node, [at(1000 + port)]);
        }
        assert!(book.of(&node).contains(&at(2)), "where it was found is kept");
        book.relearn(&node, [at(3)]);
        assert_eq!(book.of(&node), [at(2), at(3)].into());
    }
}
