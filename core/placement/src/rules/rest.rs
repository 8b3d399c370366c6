//! Whether members may sleep.

use crate::map::NodeId;
use crate::survive::ClusterState;
use std::collections::BTreeSet;

/// Whether all of `asleep` may sleep at once. The remaining nodes must tolerate as many node failures as the whole
/// cluster, and at least one. No failure of a circuit, switch, rack or site may become worse. A sleeping node's vote
/// and replicas do not count, because it misses later writes.
///
/// `now` must count `asleep` as online and in sync. The caller must decide on one request at a time, so that two
/// nodes never rely on each other.
pub fn may_sleep(now: &ClusterState<'_>, asleep: &BTreeSet<NodeId>) -> bool {
    let awake = |of: &BTreeSet<NodeId>| of.difference(asleep).cloned().collect::<BTreeSet<_>>();
    let (up, in_sync) = (awake(now.up), awake(now.in_sync));
    let left = ClusterState { up: &up, in_sync: &in_sync, ..now.clone() };
    let spare = |now: &ClusterState<'_>| {
        let (votes, copies) = now.spare();
        votes.unwrap_or(0).min(copies)
    };
    // Both are in the order of the map.
    let (before, after) = (now.losses(), left.losses());
    let mut losses = before.iter().zip(&after);
    spare(&left) >= spare(now).max(1)
        && losses.all(|(before, after)| {
            (after.data_stays || !before.data_stays) && (after.service_goes_on || !before.service_goes_on)
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::{ClusterMap, Node};
    use crate::policy::Policy;
    use crate::survive::CopySets;
    use proptest::prelude::*;

    /// Puts nodes to sleep in this order where allowed, and returns the sleeping nodes. After each one, checks against
    /// every single further failure that nothing depends on a sleeping node.
    fn sleepers(nodes: u8, voters: u8, copies: u8, order: &[u8]) -> BTreeSet<NodeId> {
        let name = |n: u8| NodeId::from(format!("n{n}").as_str());
        let map = ClusterMap { nodes: (0..nodes).map(|n| Node::new(name(n).0.as_str(), 100)).collect() };
        let sets = CopySets::of(&map, &BTreeSet::from([Policy::replicas(copies).unwrap()]));
        let all: BTreeSet<NodeId> = (0..nodes).map(name).collect();
        let voters: BTreeSet<NodeId> = (0..voters).map(name).collect();
        let now = ClusterState {
            map: &map,
            sets: &sets,
            voters: std::slice::from_ref(&voters),
            up: &all,
            in_sync: &all,
        };
        let mut asleep = BTreeSet::new();
        for node in order.iter().map(|n| name(n % nodes)) {
            let with = asleep.iter().cloned().chain([node]).collect();
            if with == asleep || !may_sleep(&now, &with) {
                continue;
            }
            asleep = with;
            let awake: BTreeSet<NodeId> = all.difference(&asleep).cloned().collect();
            let left = ClusterState { up: &awake, in_sync: &awake, ..now.clone() };
            for loss in left.losses().iter().filter(|loss| awake.contains(&loss.nodes[0])) {
                assert!(loss.data_stays && loss.service_goes_on, "{loss:?} while {asleep:?} sleep");
            }
            assert!(left.spare().0 >= now.spare().0.map(|votes| votes.min(now.spare().1)));
        }
        asleep
    }

    #[test]
    fn the_fourth_may_sleep_and_nobody_of_three() {
        assert_eq!(sleepers(4, 3, 3, &[0, 3, 1, 2]).len(), 1);
        assert!(sleepers(3, 3, 3, &[0, 1, 2]).is_empty());
        assert!(sleepers(2, 1, 2, &[0, 1]).is_empty());
        // Five vote and two may be lost: with three copies, everybody is needed for that.
        assert!(sleepers(6, 5, 3, &[5, 4, 3]).is_empty());
        assert_eq!(sleepers(7, 5, 5, &[6, 5, 4]).len(), 2);
    }

    #[test]
    fn nobody_sleeps_without_whom_a_breaker_takes_the_last_copy() {
        let name = |n: u8| NodeId::from(format!("n{n}").as_str());
        let may = |circuits: [&str; 4]| {
            let node = |(n, circuit): (u8, &str)| {
                let mut node = Node::new(name(n).0.as_str(), 100);
                node.domains.circuit = Some(circuit.to_owned());
                node
            };
            let map = ClusterMap { nodes: (0u8..).zip(circuits).map(node).collect() };
            let sets = CopySets::of(&map, &BTreeSet::from([Policy::replicas(3).unwrap()]));
            let all: BTreeSet<NodeId> = (0..4).map(name).collect();
            let voters: BTreeSet<NodeId> = (0..3).map(name).collect();
            let now = ClusterState {
                map: &map,
                sets: &sets,
                voters: std::slice::from_ref(&voters),
                up: &all,
                in_sync: &all,
            };
            may_sleep(&now, &BTreeSet::from([name(3)]))
        };
        assert!(may(["a", "b", "c", "d"]));
        // The data placed on n0, n1 and n3, including new writes, would depend on a single breaker.
        assert!(!may(["a", "a", "b", "b"]));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn whoever_sleeps_nothing_hangs_on_it(
            nodes in 1u8..8,
            copies in 1u8..6,
            order in prop::collection::vec(any::<u8>(), 0..10),
        ) {
            let voters = crate::votes::odd(nodes.into()) as u8;
            sleepers(nodes, voters, copies, &order);
        }
    }
}
