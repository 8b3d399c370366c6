//! Compares two members' logs. Events are hash-chained, so one hash per tenant covers the whole common prefix.

use crate::mesh::WireId;
use crate::reports::LogSummary;
use stead_event::{Cid, Position, Tenant};
use stead_log::Tail;
use stead_log::archive;

impl LogSummary {
    /// Describes a conflict between this local summary and a peer's. Only the member with the longer log can compare
    /// hashes, so both members call this. Blocking.
    pub fn conflict_with(&self, peer: &Self, tail: &Tail) -> Option<String> {
        for (tenant, head) in &peer.heads {
            if let (Some(own), Some(theirs)) = (hash_at(tail, tenant, head.seq), head.cid)
                && own != theirs
            {
                return Some(format!("the hashes of log {tenant} differ at position {}", head.seq));
            }
        }
        let (own, theirs) = (self.applied?, peer.applied?);
        let index = own.0.1.min(theirs.0.1);
        let conflict = contradicts(own, theirs) || contradicts(theirs, own);
        conflict.then(|| format!("the committed Raft entries differ at or before index {index}"))
    }
}

/// Terms and event counts never decrease along one Raft log. This finds a fork that has no events of its own yet.
fn contradicts(
    ((term, index), events): (WireId, u64),
    ((other_term, other_index), other_events): (WireId, u64),
) -> bool {
    index <= other_index && (term > other_term || events > other_events)
}

/// The hash at a position. Returns `None` beyond the head, and for an archived or damaged line: bit rot is not
/// divergence.
fn hash_at(tail: &Tail, tenant: &Tenant, position: Position) -> Option<Cid> {
    let head = tail.head(tenant);
    if position >= head.seq {
        return head.cid.filter(|_| position == head.seq);
    }
    if position <= archive::archived(tail, tenant) {
        return None;
    }
    match tail.read(tenant, position, 2).as_deref() {
        // The successor proves that the line is intact.
        Ok([line, _successor]) => Some(line.cid()),
        _ => {
            tracing::warn!(%tenant, position, "cannot read the log to compare it; run `stead log verify`");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::ChainHead;
    use stead_event::cids;

    #[test]
    fn lag_is_not_a_conflict_but_a_fork_without_events_is() {
        let dir = tempfile::tempdir().unwrap();
        let tail = Tail::open(dir.path()).unwrap();
        let at =
            |term, index, events| LogSummary { applied: Some(((term, index), events)), heads: Vec::new() };
        let own = at(3, 20, 15);
        for (peer, conflict) in [
            (LogSummary::default(), false),
            (at(3, 20, 15), false),
            (at(2, 9, 4), false),
            (at(4, 21, 15), false),
            (at(4, 12, 6), true),
            (at(9, 25, 6), true),
            (at(3, 20, 14), true),
        ] {
            assert_eq!(own.conflict_with(&peer, &tail).is_some(), conflict, "{peer:?}");
            assert_eq!(peer.conflict_with(&own, &tail).is_some(), conflict, "{peer:?}");
        }
    }

    #[test]
    fn only_a_different_readable_hash_is_a_conflict() {
        let dir = tempfile::tempdir().unwrap();
        let tail = Tail::open(dir.path()).unwrap();
        let head = |seq, line: &str| ChainHead { seq, cid: Some(cids::raw(line.as_bytes())) };
        tail.publish(&Tenant::main(), head(5, "a"));
        // Position 4 has no segment file, so it is unreadable.
        for (seq, line, conflict) in [(5, "a", false), (5, "b", true), (6, "b", false), (4, "b", false)] {
            let peer = LogSummary { applied: None, heads: vec![(Tenant::main(), head(seq, line))] };
            assert_eq!(LogSummary::default().conflict_with(&peer, &tail).is_some(), conflict, "{seq} {line}");
        }
    }
}
