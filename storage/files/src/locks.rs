//! Advisory byte-range locks between mounts. The leader keeps them in memory, so locking writes nothing to the log.
//!
//! A mount sends all the ranges that it holds in a file with every request, and renews them within the lease. A new
//! leader accepts only renewals for one lease, by which time every lock is either reclaimed or has expired.

use crate::{ErrorKind, Files, Node, Result, Share};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_event::Position;

/// Locks that are not renewed for this long are released.
pub const LOCK_LEASE: Duration = Duration::from_secs(15);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RANGES: usize = 256;
/// Samba's mount holds the locks of all SMB clients.
const MAX_SAMBA_RANGES: usize = 8192;
const MAX_HOLDERS_PER_FILE: usize = 1000;
const MAX_FILES: usize = 10_000;

/// A locked range of bytes. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct LockRange {
    pub start: u64,
    pub end: u64,
    pub exclusive: bool,
}

impl LockRange {
    /// Whether two owners cannot hold both.
    pub fn conflicts(&self, other: &Self) -> bool {
        self.start <= other.end && other.start <= self.end && (self.exclusive || other.exclusive)
    }
}

/// Replaces the locks of a mount in one file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LockRequest {
    /// Identifies the mount.
    pub session: u64,
    /// The ranges to hold from now on.
    pub ranges: Vec<LockRange>,
    /// The range that must be free of other mounts' locks. Without it, the request renews or releases.
    pub wanted: Option<LockRange>,
    /// Whether the mount already holds a lock in the file. If that was lost, the request fails as stale.
    pub holds: bool,
}

stead_module::requests! {
    /// The response is `None` unless the receiver is the leader.
    FileLock { bucket: u64, inode: u64, user: String, request: LockRequest } -> Option<Result<Option<LockRange>>>;
    /// The inodes of a bucket that have an exclusive lock in the receiver's table.
    ExclusivelyLocked { bucket: u64 } -> HashSet<u64>;
}

type Holders = HashMap<(String, u64), (Instant, Vec<LockRange>)>;

#[derive(Default)]
pub struct Table {
    /// This node's term as the leader, and the time and log position at which it was first seen.
    term: Option<(u64, Instant, Position)>,
    files: HashMap<(u64, u64), Holders>,
}

pub fn start(files: &Arc<Files>) {
    let for_election = files.clone();
    files.host.handle(files, |files, rpc: FileLock| async move { Ok(files.decide(&rpc).await) });
    files
        .host
        .handle(files, |files, ExclusivelyLocked { bucket }| async move { Ok(files.locked_here(bucket)) });
    files.host.spawn_on_leader("file-locks", move || {
        let files = for_election.clone();
        async move {
            files.confirm_term().await;
        }
    });
}

impl Share {
    /// Changes a mount's locks in a file. Returns a conflicting lock instead, if there is one.
    pub async fn lock(&self, node: Node, request: LockRequest) -> Result<Option<LockRange>> {
        if node.at != 0 {
            return Ok(None);
        }
        let tree = self.tree(0).await?;
        // Samba's mount is one holder for all of its users, so only a new range is known to be the caller's.
        let (user, own_ranges, max_ranges) = if self.samba.is_some() {
            (String::new(), request.wanted.as_slice(), MAX_SAMBA_RANGES)
        } else {
            (self.caller.identity.canonical_id.clone(), request.ranges.as_slice(), MAX_RANGES)
        };
        if request.ranges.len() > max_ranges {
            return Err(ErrorKind::NoSpace.with("too many locks in one file"));
        }
        if !own_ranges.is_empty() || request.wanted.is_some() {
            let entry = tree.inode(node.inode)?;
            match own_ranges.iter().any(|range| range.exclusive) {
                true => tree.authorize_write(&entry.key)?,
                false => tree.authorize_read(&entry)?,
            }
        }
        if request.wanted.is_some_and(|range| range.exclusive)
            && !request.ranges.is_empty()
            && let Err(error) = self.files.record_range_locks(&self.bucket, tree.bucket.id).await
        {
            // The lock still excludes other mounts, and the next one tries again.
            tracing::warn!(bucket = self.bucket, %error, "cannot announce byte-range locks to other protocols");
        }

        let rpc = FileLock { bucket: tree.bucket.id, inode: node.inode, user, request };
        let decision = match self.files.decide(&rpc).await {
            None => self.files.ask_leader(&rpc).await,
            decision => decision,
        };
        decision.unwrap_or_else(|| Err(ErrorKind::Unavailable.with("the leader is unreachable")))
    }
}

impl Files {
    /// The inodes of a bucket that have an exclusive lock. Without a leader, no change could commit anyway.
    pub(crate) async fn exclusively_locked(&self, bucket: u64) -> HashSet<u64> {
        let leader = self.host.cluster().leader_name().filter(|_| !self.host.context().is_leader());
        let Some(leader) = leader else {
            return self.locked_here(bucket);
        };

        match self.host.request(&leader, &ExclusivelyLocked { bucket }, RPC_TIMEOUT).await {
            Ok(inodes) => inodes,
            Err(error) => {
                // The holder of a lock gets an error if its file is replaced.
                tracing::debug!(%error, "cannot ask the leader for locked files");
                HashSet::new()
            }
        }
    }

    fn locked_here(&self, bucket: u64) -> HashSet<u64> {
        let now = self.host.context().clock.instant();
        let is_exclusive = |holders: &Holders| {
            holders.values().any(|(until, ranges)| *until > now && ranges.iter().any(|range| range.exclusive))
        };

        let table = self.locks.lock();
        let locked = table.files.iter().filter(|((id, _), holders)| *id == bucket && is_exclusive(holders));
        locked.map(|((_, inode), _)| *inode).collect()
    }

    async fn ask_leader(&self, rpc: &FileLock) -> Option<Result<Option<LockRange>>> {
        let leader = self.host.cluster().leader_name()?;
        self.host.request(&leader, rpc, RPC_TIMEOUT).await.ok()?
    }

    /// Returns when and where the current term began, if a quorum confirms that this node is the leader.
    async fn confirm_term(&self) -> Option<(Instant, Position)> {
        let context = self.host.context();
        let term = context.log().term()?;
        context.caught_up().await.ok()?;
        let mut table = self.locks.lock();
        context.log().term().filter(|current| *current == term)?;
        if table.term.is_none_or(|(known, ..)| known != term) {
            *table = Table {
                term: Some((term, context.clock.instant(), context.views.position(&context.tenant))),
                files: HashMap::new(),
            };
        }
        table.term.map(|(_, time, position)| (time, position))
    }

    /// Handles a request, if this node is the leader.
    async fn decide(
        &self,
        FileLock { bucket, inode, user, request }: &FileLock,
    ) -> Option<Result<Option<LockRange>>> {
        let (elected, position) = self.confirm_term().await?;
        let now = self.host.context().clock.instant();
        // No earlier leader can have granted locks in a newer bucket.
        let in_grace = now < elected + LOCK_LEASE && *bucket <= position;
        Some(self.locks.lock().apply(
            (*bucket, *inode),
            (user.clone(), request.session),
            request,
            now,
            in_grace,
        ))
    }
}

impl Table {
    fn apply(
        &mut self,
        file: (u64, u64),
        owner: (String, u64),
        request: &LockRequest,
        now: Instant,
        in_grace: bool,
    ) -> Result<Option<LockRange>> {
        let expire =
            |holders: &mut Holders| holders.retain(|_, (until, ranges)| *until > now && !ranges.is_empty());
        if self.files.len() >= MAX_FILES {
            self.files.retain(|_, holders| {
                expire(holders);
                !holders.is_empty()
            });
        }
        let is_full = self.files.len() >= MAX_FILES && !self.files.contains_key(&file);
        if in_grace && request.wanted.is_some() {
            return Err(ErrorKind::Unavailable.with("the new leader is waiting for locks to be reclaimed"));
        }
        let mut unlisted = Holders::new();
        let holders = if is_full { &mut unlisted } else { self.files.entry(file).or_default() };
        expire(holders);
        let others =
            || holders.iter().filter(|(holder, _)| **holder != owner).flat_map(|(_, (_, ranges))| ranges);
        let conflict = |range: &LockRange| others().find(|held| held.conflicts(range)).copied();
        let is_known = holders.contains_key(&owner);
        if request.holds && !is_known && !in_grace {
            return Err(ErrorKind::Stale.with("the lock expired"));
        }
        if let Some(held) = request.wanted.iter().chain(&request.ranges).find_map(conflict) {
            return Ok(Some(held));
        }
        if !is_known && (is_full || holders.len() >= MAX_HOLDERS_PER_FILE) {
            return Err(ErrorKind::NoSpace.with("too many locks"));
        }
        holders.insert(owner, (now + LOCK_LEASE, request.ranges.clone()));
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_conflict_expire_and_are_reclaimed_only_in_the_grace_period() {
        let (mut table, start) = (Table::default(), stead_runtime::Clock::system().instant());
        let range = LockRange { start: 0, end: 9, exclusive: true };
        let mut send = |session, holds: bool, now, in_grace| {
            let request =
                LockRequest { session, ranges: vec![range], wanted: (!holds).then_some(range), holds };
            table.apply((1, 1), (String::new(), session), &request, now, in_grace).map_err(|error| error.kind)
        };
        assert_eq!(send(2, false, start, true), Err(ErrorKind::Unavailable));
        assert_eq!(send(1, true, start, true), Ok(None));
        assert_eq!(send(2, false, start, false), Ok(Some(range)));
        assert_eq!(send(1, true, start + LOCK_LEASE, false), Err(ErrorKind::Stale));
        assert_eq!(send(2, false, start + LOCK_LEASE, false), Ok(None));
    }
}
