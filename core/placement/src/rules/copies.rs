//! Block ownership and the eviction of surplus replicas.
//!
//! A node evicts a replica once every owner has confirmed its own. A node confirms only blocks that it owns in its
//! current placement epoch, and evicts only if its epoch has not changed since it asked. Two nodes can therefore
//! never rely on each other: each would have to be an owner and a non-owner at once.

use crate::map::NodeId;
use crate::place::Placer;
use std::collections::BTreeSet;

/// The nodes with a copy of a block, by its key.
pub fn copy_holders(placer: &Placer, key: &[u8]) -> Vec<NodeId> {
    let placed = placer.place(key).copies;
    placed.into_iter().map(|copy| copy.node).collect()
}

/// The owner of each piece of a stripe. With fewer places than pieces, a place gets several. Empty without places.
pub fn piece_holders<T: Clone>(placed: &[T], pieces: usize) -> Vec<T> {
    placed.iter().cycle().take(pieces).cloned().collect()
}

/// Whether a block belongs only to other nodes. A block without owners is kept.
pub fn is_surplus<T: PartialEq>(owners: &[T], own: &T) -> bool {
    !owners.is_empty() && !owners.contains(own)
}

/// Whether a node may confirm a block, which lets others evict it. It must own the block and have an intact copy.
pub fn may_confirm<T: PartialEq>(owners: &[T], own: &T, is_whole: bool) -> bool {
    is_whole && owners.contains(own)
}

/// Whether every owner has confirmed a block.
pub fn all_owners_have<T>(owners: &[T], has: impl FnMut(&T) -> bool) -> bool {
    !owners.is_empty() && owners.iter().all(has)
}

/// Whether a node may evict blocks in the placement epoch `now`, after asking their owners in `asked_under`.
pub fn may_evict(asked_under: u64, now: u64) -> bool {
    asked_under == now
}

/// Whether a node may list a peer's blocks for the membership `asked`. With an older membership, it would omit blocks
/// that the peer has gained since, and the peer would wrongly consider itself in sync.
pub fn may_list<M: Ord>(known: M, asked: M) -> bool {
    known >= asked
}

/// Whether a node has compared its blocks with all other members, except those whose replicas were reassigned.
pub fn is_in_sync<'n, T: Ord + 'n>(
    mut others: impl Iterator<Item = &'n T>,
    compared: &BTreeSet<T>,
    out: &BTreeSet<T>,
) -> bool {
    others.all(|node| compared.contains(node) || out.contains(node))
}

/// Whether a node has all that it should have by this membership, and by no other: one that knows a later one may have
/// been level for that, which took less.
pub fn is_in_sync_at<M: PartialEq>(in_sync_at: Option<M>, membership: M) -> bool {
    in_sync_at == Some(membership)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_owns_nothing_gives_up_only_what_every_owner_has() {
        assert!(is_surplus(&["a", "b"], &"c") && !is_surplus(&["a", "c"], &"c"));
        assert!(!is_surplus(&[], &"c"), "what is nobody's is kept");
        assert!(all_owners_have(&["a", "b"], |_| true) && !all_owners_have(&["a", "b"], |node| *node == "a"));
        assert!(!all_owners_have(&[] as &[&str], |_| true));
        assert!(may_evict(4, 4) && !may_evict(4, 5));
    }

    #[test]
    fn who_believes_to_own_nothing_promises_nothing() {
        assert!(may_confirm(&["a"], &"a", true));
        assert!(!may_confirm(&["a"], &"a", false) && !may_confirm(&["a"], &"b", true));
    }

    #[test]
    fn who_knows_less_than_who_asks_lists_nothing() {
        assert!(may_list((2, 9), (2, 9)) && may_list((3, 1), (2, 9)) && !may_list((2, 8), (2, 9)));
    }

    #[test]
    fn level_for_another_membership_is_not_level_for_this_one() {
        assert!(is_in_sync_at(Some(4), 4) && !is_in_sync_at(Some(5), 4) && !is_in_sync_at(None, 4));
    }

    #[test]
    fn pieces_go_round_where_there_are_few_places() {
        assert_eq!(piece_holders(&["a", "b"], 5), ["a", "b", "a", "b", "a"]);
        assert!(piece_holders::<&str>(&[], 3).is_empty());
    }

    #[test]
    fn whoever_is_out_need_not_be_compared_with() {
        let set = |names: &[&'static str]| names.iter().copied().collect::<BTreeSet<_>>();
        let others = ["a", "b"];
        assert!(is_in_sync(others.iter(), &set(&["a"]), &set(&["b"])));
        assert!(!is_in_sync(others.iter(), &set(&["a"]), &set(&[])));
    }
}
