//! Assigns the copies of a block to disks, with weighted rendezvous hashing over failure domains.
//!
//! The map is a tree of sites, racks, other domains, nodes and disks. Each level divides the copies by capacity:
//! whole shares are fixed, and the remainder goes to the domains with the best hashes of the key and their name.
//! Domains that do not nest, such as two switches across two circuits, are searched in the order of those hashes.
//!
//! The result depends only on the map, the key and the policy, and not on the order of the nodes. Two copies never
//! share a disk. They share a node, switch, circuit, rack or site only if the map has no alternative, and
//! [`Placed::shared`] then names it. A node that is [`Down`](crate::NodeState::Down) keeps its copies.
//!
//! With equal capacities or one copy, a change of the map moves the minimum of data. More moves if a node was so
//! large that it had a copy of every block: with two copies, adding a node of 100 to nodes of 100, 200 and 300 moves
//! three times the minimum.

mod cross;
mod draw;
pub mod hash;
mod leaves;
mod tree;

use crate::map::{ClusterMap, DomainKind, NodeId};
use crate::policy::Policy;
use serde::Serialize;
use std::collections::BTreeMap;

/// The location of one copy or piece. Its index in the list is the piece's number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Copy {
    /// The node.
    pub node: NodeId,
    /// Its disk, if the map distinguishes disks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
}

/// A domain with more than one copy of the same block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Shared {
    /// The kind of the failure domain.
    pub kind: DomainKind,
    /// The domain's name. `None` if it is not set, in which case the copies may share it.
    pub name: Option<String>,
    /// Copies in it.
    pub copies: usize,
}

/// The copies of one block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Placed {
    /// The locations.
    pub copies: Vec<Copy>,
    /// The number of copies for which no disk is left.
    pub missing: usize,
    /// The failure domains that several copies share, because the map has no alternative.
    pub shared: Vec<Shared>,
}

/// A map prepared for a policy. Making one costs milliseconds, asking it microseconds: keep it while the map is
/// the same.
#[derive(Debug)]
pub struct Placer {
    map: ClusterMap,
    policy: Policy,
    tree: tree::Tree,
    /// For overlapping domains: the hash weight that gives each leaf its share.
    odds: Vec<f64>,
}

/// Places one block. Use a [`Placer`] for many.
pub fn place(map: &ClusterMap, key: &[u8], policy: Policy) -> Placed {
    Placer::new(map, policy).place(key)
}

impl Placer {
    /// Prepares a map, which [`ClusterMap::check`] should have found good.
    pub fn new(map: &ClusterMap, policy: Policy) -> Self {
        let mut tree = tree::Tree::new(map, policy.stored());
        let odds = cross::prepare(&mut tree);
        Self { map: map.clone(), policy, tree, odds }
    }

    /// The placer's policy.
    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// The placer's map.
    pub fn map(&self) -> &ClusterMap {
        &self.map
    }

    /// Places a block. The key is usually the bytes of its CID.
    pub fn place(&self, key: &[u8]) -> Placed {
        let chosen = self.choose(hash::hash(key));
        let copies: Vec<Copy> = chosen.iter().map(|leaf| self.copy(*leaf)).collect();
        Placed { missing: self.policy.stored() - copies.len(), shared: self.shared(&chosen), copies }
    }

    /// Bytes of data that fit before the first disk is full, if every block had this policy. Where domains cross
    /// it is what capacities alone would give.
    pub fn usable_bytes(&self) -> u64 {
        if self.tree.groups[0].room < self.policy.stored() {
            return 0;
        }
        let blocks = self
            .tree
            .expected()
            .iter()
            .zip(&self.tree.leaves)
            .filter(|(share, _)| **share > 0.0)
            .map(|(share, leaf)| leaf.weight / share)
            .fold(f64::INFINITY, f64::min);
        // Each copy of a block is whole; each piece is one of the `k` that data is cut into.
        let bytes = blocks * self.policy.to_read() as f64;
        if bytes.is_finite() { bytes as u64 } else { 0 }
    }

    /// The average number of copies of a block on each disk.
    pub fn expected(&self) -> Vec<(Copy, f64)> {
        let shares = self.tree.expected();
        (0..self.tree.leaves.len()).map(|leaf| (self.copy(leaf), shares[leaf])).collect()
    }

    fn copy(&self, leaf: usize) -> Copy {
        let leaf = &self.tree.leaves[leaf];
        let node = &self.map.nodes[leaf.node];
        Copy { node: node.id.clone(), disk: leaf.disk.map(|disk| node.disks[disk].id.clone()) }
    }

    /// The leaves for a key, by the copy's number.
    fn choose(&self, key: u64) -> Vec<usize> {
        let mut chosen = if self.tree.crossing.is_empty() {
            let mut chosen = Vec::with_capacity(self.policy.stored());
            draw::descend(&self.tree, key, 0, self.tree.groups[0].room, &mut chosen);
            chosen
        } else {
            cross::choose(&self.tree, &self.odds, key)
        };
        draw::number(&self.tree, key, &mut chosen);
        chosen
    }

    fn shared(&self, chosen: &[usize]) -> Vec<Shared> {
        let mut shared = Vec::new();
        for kind in DomainKind::STATED.into_iter().chain([DomainKind::Node]) {
            let mut together: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
            for leaf in chosen {
                let domain = self.tree.leaves[*leaf].domain(kind);
                together.entry(domain).or_insert((0, *leaf)).0 += 1;
            }
            for (copies, leaf) in together.into_values().filter(|(copies, _)| *copies > 1) {
                let node = &self.map.nodes[self.tree.leaves[leaf].node];
                let name = match kind {
                    DomainKind::Node => Some(node.id.0.as_str()),
                    kind => node.domains.get(kind),
                };
                shared.push(Shared { kind, name: name.map(str::to_owned), copies });
            }
        }
        shared
    }
}
