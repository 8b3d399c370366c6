//! Detects a deleted or truncated write-ahead log (WAL) before startup.

use crate::error::ClusterError;
use crate::last_known;
use crate::machine::read_marker;
use crate::types::{FOUNDER, Member, Payload};
use crate::wal::{ReadOnlyWal, WalOptions};
use openraft::Membership;
use std::collections::BTreeMap;
use std::path::Path;
use stead_event::{EventId, Tenant};
use stead_log::Marker;

/// Whether the WAL can replay the events that were applied after the last checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalCoverage {
    /// The WAL contains all of them.
    Complete,
    /// The leader must send some again. This is normal after a crash: a member applies snapshots, and entries that
    /// a quorum of other nodes has synced, without having them in its own WAL.
    NeedsLeader,
    /// The WAL lacks entries that were durable. No crash causes this.
    Lost,
}

impl WalCoverage {
    /// Reads the Raft directory of a stopped node without changing it. `member` is the node's number, if it has
    /// a membership file. `last_events` has the last event after `checkpoint` of at least one tenant. Blocking.
    ///
    /// # Errors
    /// If the WAL is unreadable or damaged, in which case the node would not start either.
    pub fn read(
        dir: &Path,
        member: Option<u64>,
        checkpoint: &Marker,
        mut last_events: BTreeMap<Tenant, EventId>,
    ) -> Result<Self, ClusterError> {
        let unreadable = || ClusterError::io("cannot read the write-ahead log");
        if !dir.try_exists().map_err(unreadable())? {
            return Ok(Self::Lost);
        }
        let number = member.unwrap_or(FOUNDER);
        let is_sole_voter = |membership: &Membership<u64, Member>| membership.voter_ids().eq([number]);
        let (durable, mut sole_voter) = match read_marker(checkpoint).map_err(ClusterError::Diverged)? {
            Some((id, stored)) => (Some(id), is_sole_voter(stored.membership())),
            None => (None, number == FOUNDER),
        };
        let wal =
            ReadOnlyWal::open(&WalOptions { member: member.is_some(), ..last_known::options(dir, durable) })?;
        let next = durable.map_or(0, |id| id.index + 1);
        // A new member has an empty WAL while it installs its first snapshot, but no checkpoint either.
        let emptied = wal.last().is_none() && durable.is_some();
        if emptied || wal.purged().is_some_and(|purged| purged.index >= next) {
            return Ok(Self::Lost);
        }
        for entry in wal.entries(next) {
            match entry.map_err(unreadable())?.payload {
                Payload::Blank => {}
                Payload::Membership(membership) => sole_voter &= is_sole_voter(&membership),
                Payload::Normal(batch) => {
                    for append in batch.take().map_err(ClusterError::Diverged)? {
                        let last = last_events.get(&append.tenant);
                        if append.events.iter().any(|event| Some(&event.id) == last) {
                            last_events.remove(&append.tenant);
                        }
                    }
                }
            }
        }
        Ok(match (last_events.is_empty(), sole_voter) {
            (true, _) => Self::Complete,
            // A sole voter syncs every entry before applying it, and never installs a snapshot.
            (false, true) => Self::Lost,
            (false, false) => Self::NeedsLeader,
        })
    }
}
