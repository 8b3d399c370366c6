//! Chooses the replicas of a journal, so that it survives the failures that the cluster's quorum survives. No I/O.
//!
//! Recovery needs half of the replicas, rounded up. So no failure domain may hold more than half, and two sites need
//! an even number.

use std::collections::BTreeMap;
use stead_event::NodeId;
use stead_placement::map::{DomainKind, Domains};

const USUAL_REPLICAS: usize = 3;
const MAX_REPLICAS: usize = 5;
/// Largest first.
const KINDS: [DomainKind; 4] = [DomainKind::Site, DomainKind::Rack, DomainKind::Circuit, DomainKind::Switch];

pub(crate) struct Member {
    pub id: NodeId,
    pub domains: Domains,
    pub voter: bool,
}

/// All members, including witnesses and those that are offline.
pub(crate) struct Topology(pub Vec<Member>);

/// The weaknesses of a set of replicas, most serious first. Less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Risk {
    /// Domains whose loss would stop the journal, but not the cluster.
    fatal_domains: usize,
    /// The difference from the wanted number of replicas. One too many is better than one too few.
    count_error: (usize, usize),
}

impl Topology {
    fn domain(&self, node: &NodeId, kind: DomainKind) -> Option<&str> {
        self.0.iter().find(|member| member.id == *node)?.domains.get(kind)
    }

    pub fn risk(&self, replicas: &[NodeId]) -> Risk {
        let voters = || self.0.iter().filter(|member| member.voter);
        let mut fatal_domains = 0;
        for kind in KINDS {
            let mut counts = BTreeMap::<&str, usize>::new();
            for domain in replicas.iter().filter_map(|node| self.domain(node, kind)) {
                *counts.entry(domain).or_default() += 1;
            }
            for (domain, count) in counts {
                let votes = voters().filter(|voter| voter.domains.get(kind) == Some(domain)).count();
                fatal_domains += usize::from(2 * count > replicas.len() && 2 * votes < voters().count());
            }
        }
        let wanted = if voters().count() < MAX_REPLICAS { USUAL_REPLICAS } else { MAX_REPLICAS };
        Risk {
            fatal_domains,
            count_error: (wanted.saturating_sub(replicas.len()), replicas.len().saturating_sub(wanted)),
        }
    }

    /// Moves the best replicas to the front, and returns their number. The order of `candidates` breaks ties.
    pub fn choose(&self, candidates: &mut [NodeId]) -> usize {
        let most = candidates.len().min(MAX_REPLICAS);
        for index in 0..most {
            let (chosen, rest) = candidates.split_at_mut(index);
            let neighbours = |node: &NodeId, kind| {
                let domain = self.domain(node, kind);
                chosen.iter().filter(|other| domain.is_some() && self.domain(other, kind) == domain).count()
            };
            let best = (0..rest.len()).min_by_key(|index| KINDS.map(|kind| neighbours(&rest[*index], kind)));
            rest[..=best.unwrap_or(0)].rotate_right(1);
        }
        (2..=most).min_by_key(|count| self.risk(&candidates[..*count])).unwrap_or(most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter per node names its site. Capitals vote, and `W` is a witness.
    fn sites_of_replicas(nodes: &str) -> String {
        let member = |(index, site): (usize, char)| Member {
            id: NodeId(format!("{site}{index}").to_lowercase()),
            domains: Domains { site: Some(site.to_ascii_lowercase().into()), ..Domains::default() },
            voter: site.is_uppercase(),
        };
        let topology = Topology(nodes.char_indices().map(member).collect());
        let mut candidates: Vec<_> = topology.0.iter().map(|member| member.id.clone()).collect();
        candidates.retain(|node| !node.0.starts_with('w'));
        let count = topology.choose(&mut candidates);
        assert_eq!(topology.risk(&candidates[..count]).fatal_domains, 0, "{nodes}");
        candidates[..count].iter().map(|node| &node.0[..1]).collect()
    }

    #[test]
    fn a_journal_survives_every_loss_that_the_quorum_survives() {
        for (nodes, expected) in [
            ("A", "a"),
            ("Aa", "aa"),
            ("AAA", "aaa"),
            ("AAAa", "aaa"),
            ("AAAAAaa", "aaaaa"),
            ("ABW", "ab"),
            ("AaBW", "ab"),
            ("AABBW", "abab"),
            ("AAaBBW", "abab"),
            ("AaBC", "abc"),
            ("AAaBBC", "abcab"),
            // The cluster cannot lose the first site, so commits need not wait for the second.
            ("AAB", "aba"),
        ] {
            assert_eq!(sites_of_replicas(nodes), expected, "{nodes}");
        }
    }
}
