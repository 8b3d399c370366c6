//! Reads the membership and the unapplied WAL entries of a stopped node. Changes no file.

use crate::error::ClusterError;
use crate::machine::read_marker;
use crate::types::{LogId, Member, Payload, term};
use crate::wal::{ReadOnlyWal, WalOptions};
use openraft::Membership;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::path::Path;
use stead_event::{Cid, EventId, NodeId, Tenant, Timestamp};
use stead_log::{Append, Marker};
use stead_runtime::Mirror;
use stead_runtime::{Clock, Tasks};

/// A member, as the last membership that this node has names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownMember {
    /// The node's id.
    pub node: NodeId,
    /// Display name.
    pub label: String,
    /// Whether it is a voter.
    pub voter: bool,
}

/// The WAL content that the state machine has not made durable. A forced recovery keeps all of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnappliedWal {
    /// Events at most: some may be refused when their turn comes.
    pub events: u64,
    /// The number of those events that are not known to be committed.
    pub uncommitted: u64,
    /// Inline blocks of those entries. Some may already be in the block store.
    pub blocks: HashSet<Cid>,
}

/// The consensus state of a stopped node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastKnown {
    /// All members, including this node.
    pub members: Vec<KnownMember>,
    /// Entries that are not in the event log yet.
    pub unapplied: UnappliedWal,
    /// Another member that has led since the last entry here was written: its log is newer.
    pub newer: Option<NodeId>,
}

/// Reads the Raft directory of `own`. `applied` is its durable marker, and `ends` is the last event of each tenant's
/// log. Blocks for about as long as a start.
///
/// # Errors
/// If a file is unreadable or damaged, which would also prevent a start.
pub fn last_known(
    dir: &Path,
    own: &NodeId,
    applied: &Marker,
    ends: &BTreeMap<Tenant, EventId>,
) -> Result<LastKnown, ClusterError> {
    with_members(dir, own, applied, ends).map(|(known, _)| known)
}

/// [`last_known`], with the full member records.
pub(crate) fn with_members(
    dir: &Path,
    own: &NodeId,
    applied: &Marker,
    ends: &BTreeMap<Tenant, EventId>,
) -> Result<(LastKnown, Vec<(u64, Member)>), ClusterError> {
    let durable = read_marker(applied).map_err(ClusterError::Diverged)?;
    let (durable, mut membership) = match durable {
        Some((id, stored)) => (Some(id), Some(stored.membership().clone())),
        None => (None, None),
    };
    let log = ReadOnlyWal::open(&options(dir, durable))?;
    let behind = durable.map_or(0, |id| id.index + 1);
    let committed = log.committed().map_or(0, |id| id.index + 1);
    let mut counting = EventCounter::new(ends, behind.max(committed));
    for entry in log.entries(behind) {
        let entry = entry.map_err(ClusterError::io("cannot read the write-ahead log"))?;
        match entry.payload {
            Payload::Blank => {}
            Payload::Membership(changed) => membership = Some(changed),
            Payload::Normal(batch) => {
                for append in batch.take().map_err(ClusterError::Diverged)? {
                    counting.take(entry.log_id.index, &append);
                }
            }
        }
    }
    let members = membership.as_ref().map(members_of).unwrap_or_default();
    // A new leader first writes an entry, so a later term means that an entry is missing here.
    let last = log.last().into_iter().chain(durable).map(|id| term(&id)).max();
    let later = log.vote().filter(|vote| vote.committed && Some(vote.leader_id.term) > last);
    let leader = later.and_then(|vote| members.get(&vote.leader_id.voted_for));
    let newer = leader.map(|leader| leader.node.clone());
    let known = LastKnown {
        newer: newer.filter(|node| node != own),
        members: members.into_values().collect(),
        unapplied: counting.unapplied(),
    };
    let records = membership.iter().flat_map(|membership| membership.nodes());
    Ok((known, records.map(|(number, member)| (*number, member.clone())).collect()))
}

/// The time of the last event in the write-ahead log in `dir`, unless all were purged. Blocking.
pub fn last_wal_event(dir: &Path) -> io::Result<Option<Timestamp>> {
    let log = ReadOnlyWal::open(&options(dir, None)).map_err(io::Error::other)?;
    for entry in log.entries(0).rev() {
        let Payload::Normal(batch) = entry?.payload else { continue };
        let appends = batch.take().map_err(io::Error::other)?;
        if let Some(time) = appends.iter().flat_map(|append| &append.events).map(|draft| draft.at).max() {
            return Ok(Some(time));
        }
    }
    Ok(None)
}

pub(crate) fn options(dir: &Path, durable: Option<LogId>) -> WalOptions {
    WalOptions {
        dir: dir.to_owned(),
        mirror: Mirror::NONE,
        segment_bytes: 4096, // none is made where the log is only read
        recent_bytes: 0,
        durable,
        member: true,
        tasks: Tasks::new(),
        clock: Clock::system(),
    }
}

/// The members by their numbers.
fn members_of(membership: &Membership<u64, Member>) -> BTreeMap<u64, KnownMember> {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let known = |(number, member): (&u64, &Member)| {
        let known = KnownMember {
            node: NodeId(member.name.clone()),
            label: member.label.clone(),
            voter: voters.contains(number),
        };
        (*number, known)
    };
    membership.nodes().map(known).collect()
}

/// Counts the events that the log's files lack. It must receive the appends in order.
struct EventCounter<'a> {
    ends: &'a BTreeMap<Tenant, EventId>,
    /// Entries below this index are known to be decided.
    decided: u64,
    /// Behind the end of each tenant's log.
    events: BTreeMap<Tenant, u64>,
    uncommitted: u64,
    blocks: HashSet<Cid>,
}

impl<'a> EventCounter<'a> {
    fn new(ends: &'a BTreeMap<Tenant, EventId>, decided: u64) -> Self {
        Self { ends, decided, events: BTreeMap::new(), uncommitted: 0, blocks: HashSet::new() }
    }

    fn take(&mut self, index: u64, append: &Append) {
        self.blocks.extend(append.blocks.iter().map(|(cid, _)| *cid));
        let end = self.ends.get(&append.tenant);
        if append.events.iter().any(|event| Some(&event.id) == end) {
            // It is applied, and so it was decided, with all that came before.
            self.events.remove(&append.tenant);
            self.uncommitted = 0;
            self.decided = self.decided.max(index + 1);
            return;
        }
        let count = append.events.len() as u64;
        *self.events.entry(append.tenant.clone()).or_default() += count;
        if index >= self.decided {
            self.uncommitted += count;
        }
    }

    fn unapplied(self) -> UnappliedWal {
        UnappliedWal {
            events: self.events.values().sum(),
            uncommitted: self.uncommitted,
            blocks: self.blocks,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{append, event_id};
    use crate::types::{Entry, Vote, log_id};
    use crate::wal::{Done, Wal};
    use tokio::sync::oneshot;

    /// Counts the unapplied work. Entries 0 to 5 hold one append each, and the log has those up to `end`.
    fn unapplied(end: Option<u64>, decided: u64) -> (u64, u64) {
        let ends: BTreeMap<Tenant, EventId> =
            end.map(|end| (Tenant::main(), event_id(end))).into_iter().collect();
        let mut counting = EventCounter::new(&ends, decided);
        for index in 0..6 {
            counting.take(index, &append(index, 10));
        }
        let unapplied = counting.unapplied();
        assert_eq!(unapplied.blocks.len(), 6);
        (unapplied.events, unapplied.uncommitted)
    }

    /// Returns when what `act` begins is on the disk.
    async fn done(act: impl FnOnce(Done)) {
        let (done, written) = oneshot::channel();
        act(Box::new(move |result| drop(done.send(result))));
        written.await.expect("is answered").expect("is written");
    }

    #[test]
    fn what_the_log_has_is_not_ahead_and_what_is_applied_was_decided() {
        assert_eq!(unapplied(Some(5), 0), (0, 0));
        assert_eq!(unapplied(Some(3), 0), (2, 2));
        assert_eq!(unapplied(Some(3), 5), (2, 1), "one more is known to be decided");
        assert_eq!(unapplied(None, 4), (6, 2), "the log lost its end with the power");
    }

    #[test]
    fn other_tenants_count_by_themselves() {
        let ends = BTreeMap::from([(Tenant::main(), event_id(2))]);
        let mut counting = EventCounter::new(&ends, 0);
        let mut other = append(1, 0);
        other.tenant = "system".parse().expect("a tenant");
        counting.take(1, &other);
        counting.take(2, &append(2, 0));
        let unapplied = counting.unapplied();
        assert_eq!((unapplied.events, unapplied.uncommitted), (1, 0));
    }

    #[tokio::test]
    async fn members_are_known_and_who_has_led_since() {
        let dir = tempfile::tempdir().expect("a directory");
        let member = |name: &str| Member { name: name.into(), ..Member::default() };
        let nodes = BTreeMap::from([(1_u64, member("a")), (2, member("b")), (3, member("c"))]);
        let membership = Membership::new(vec![BTreeSet::from([1, 2])], nodes).expect("fits");
        let entry = Entry { log_id: log_id(1, 0), payload: Payload::Membership(membership) };
        let wal = Wal::open(options(dir.path(), None)).expect("opens");
        done(|done| wal.append([entry], done).expect("is taken")).await;
        let known = |own: &str| {
            let own = NodeId(own.into());
            last_known(dir.path(), &own, &Marker::default(), &BTreeMap::new()).expect("reads")
        };
        assert_eq!(known("a").newer, None);
        done(|done| wal.save_vote(Vote::new(2, 2), done)).await;
        assert_eq!(known("a").newer, None, "it was not elected yet");
        done(|done| wal.save_vote(Vote::new_committed(2, 2), done)).await;
        assert_eq!(known("a").newer, Some(NodeId("b".into())));
        assert_eq!(known("b").newer, None, "that is this node itself");
        let voters = known("a").members.into_iter().map(|member| member.voter);
        assert_eq!(voters.collect::<Vec<_>>(), [true, true, false]);
        wal.stop().await;
    }
}
