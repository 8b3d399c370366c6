//! The choice of voters, which the cluster and the planner share. Their number is odd, and at most [`MOST`].

use std::collections::BTreeSet;

/// The most members that vote.
pub const MOST: usize = 5;

/// The leader's heartbeat interval, in milliseconds.
pub const HEARTBEAT_MS: u64 = 250;
/// The minimum and maximum election timeout, in milliseconds. The maximum is also the leader lease: for that long
/// after a heartbeat, a voter grants no other vote, and the leader serves reads without a quorum check.
///
/// The leader relies on the voters' value. To shorten it, one release must first shorten the leader's lease, and only
/// the next may shorten the voters' wait.
pub const ELECTION_MS: (u64, u64) = (500, 900);

/// The largest odd number of voters for this many members.
pub fn odd(members: usize) -> usize {
    let most = members.min(MOST);
    if most.is_multiple_of(2) { most.saturating_sub(1) } else { most }
}

/// Voters that have to be together to decide anything.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// The number of entries by which a learner may lag and still be promoted.
pub const MAX_LAG: u64 = 64;

/// Whether a learner can be promoted: it is online, not draining, and nearly caught up.
pub fn is_eligible(is_up: bool, draining: bool, matched: Option<u64>, last: u64) -> bool {
    is_up && !draining && matched.is_some_and(|at| at.saturating_add(MAX_LAG) >= last)
}

/// Whether a voter should be replaced, because it is draining or has been offline for too long.
pub fn is_lost(draining: bool, away_too_long: bool) -> bool {
    draining || away_too_long
}

/// The best set of voters, if it differs from the current one. It prefers healthy voters, then `spare` in order, and
/// then lost voters.
pub fn rebalance<T: Copy + Ord>(
    voters: &BTreeSet<T>,
    lost: impl Fn(&T) -> bool,
    spare: &[T],
) -> Option<BTreeSet<T>> {
    let (gone, mut wanted): (Vec<T>, Vec<T>) = voters.iter().copied().partition(lost);
    let target = odd(voters.len() + spare.len());
    let missing = target.saturating_sub(wanted.len());
    wanted.extend(spare.iter().take(missing));
    let missing = target.saturating_sub(wanted.len());
    wanted.extend(gone.iter().take(missing));
    let wanted: BTreeSet<T> = wanted.into_iter().collect();
    (wanted.len() == target && wanted != *voters).then_some(wanted)
}

/// The voters after `gone` is removed. It prefers the leader, then the other voters, and then `spare` in order.
pub fn without<T: Copy + Ord>(voters: &BTreeSet<T>, gone: T, leader: T, spare: &[T]) -> BTreeSet<T> {
    let mut left = voters.clone();
    left.remove(&gone);
    let spare = spare.iter().copied().filter(|other| *other != gone && !left.contains(other));
    let spare: Vec<T> = spare.collect();
    let wanted = odd(left.len() + spare.len());
    let own = left.take(&leader);
    let ranked = own.into_iter().chain(left).chain(spare);
    ranked.take(wanted.max(1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_odd_number_votes_and_five_at_most() {
        let voters: Vec<usize> = (0..9).map(odd).collect();
        assert_eq!(voters, [0, 1, 1, 3, 3, 5, 5, 5, 5]);
    }

    #[test]
    fn whoever_leads_goes_on_voting_when_another_goes() {
        let voters = BTreeSet::from([1, 2, 3]);
        assert_eq!(without(&voters, 1, 3, &[]), BTreeSet::from([3]));
        assert_eq!(without(&voters, 1, 3, &[1, 4]), BTreeSet::from([2, 3, 4]));
    }

    #[test]
    fn whoever_is_far_behind_or_drains_does_not_come_to_vote() {
        assert!(is_eligible(true, false, Some(936), 1_000) && !is_eligible(true, false, Some(935), 1_000));
        assert!(
            !is_eligible(false, false, Some(9), 9)
                && !is_eligible(true, true, Some(9), 9)
                && !is_eligible(true, false, None, 0)
        );
        assert!(is_lost(true, false) && is_lost(false, true) && !is_lost(false, false));
    }

    #[test]
    fn a_lost_voter_gives_its_vote_to_another_where_there_is_one() {
        let voters = BTreeSet::from([1, 2, 3]);
        let rebalance = |lost: u64, spare: &[u64]| rebalance(&voters, |voter| *voter == lost, spare);
        assert_eq!(rebalance(2, &[4]), Some(BTreeSet::from([1, 3, 4])));
        assert_eq!(rebalance(2, &[]), None);
        assert_eq!(rebalance(0, &[4]), None);
        assert_eq!(rebalance(0, &[4, 5]), Some(BTreeSet::from([1, 2, 3, 4, 5])));
    }
}
