//! Converts a membership to a cluster map.

use crate::map::{ClusterMap, Domains, Node, NodeState};

/// A member, as far as placement goes by it.
#[derive(Clone, Copy, Debug)]
pub struct MemberInfo<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its capacity in bytes; zero if not set.
    pub capacity: u64,
    /// Its failure domains.
    pub domains: &'a Domains,
    /// Whether it is a witness, which votes but stores no data.
    pub witness: bool,
    /// Whether it is being drained of its replicas and its vote.
    pub draining: bool,
    /// Whether it has been offline for so long that its replicas were reassigned.
    pub out: bool,
}

/// The cluster map of these members. A member without a capacity gets the average of the others.
pub fn cluster_map<'a>(members: impl Iterator<Item = MemberInfo<'a>> + Clone) -> ClusterMap {
    let said: Vec<u64> =
        members.clone().map(|member| member.capacity).filter(|capacity| *capacity > 0).collect();
    let usual = said.iter().sum::<u64>().checked_div(said.len() as u64).unwrap_or(1);
    let node = |member: MemberInfo<'_>| {
        let capacity = match member.capacity {
            0 => usual,
            capacity => capacity,
        };
        Node {
            id: member.name.into(),
            weight: if member.witness { 0 } else { capacity },
            disks: Vec::new(),
            domains: member.domains.clone(),
            state: match (member.out, member.draining) {
                (true, _) => NodeState::Lost,
                (_, true) => NodeState::Draining,
                _ => NodeState::Active,
            },
        }
    };
    ClusterMap { nodes: members.map(node).collect() }
}

/// Whether a member's replicas are reassigned: from the offline timeout until it is online again.
pub fn is_out(was: bool, is_up: bool, away_too_long: bool) -> bool {
    if was { !is_up } else { away_too_long }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_is_out_stays_it_until_it_is_up() {
        assert!(is_out(false, false, true) && !is_out(false, false, false));
        assert!(is_out(true, false, false) && !is_out(true, true, false));
    }

    #[test]
    fn who_did_not_say_what_it_holds_counts_as_the_others_do() {
        let domains = Domains::default();
        let member = |name, capacity, witness| MemberInfo {
            name,
            capacity,
            domains: &domains,
            witness,
            draining: false,
            out: false,
        };
        let members = [member("a", 10, false), member("b", 0, false), member("c", 30, true)];
        let weights: Vec<u64> =
            cluster_map(members.into_iter()).nodes.iter().map(|node| node.weight).collect();
        assert_eq!(weights, [10, 20, 0]);
    }
}
