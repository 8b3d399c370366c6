//! `fcntl` and `flock` locks. Conflicts between this mount's processes are resolved here, and all others by the leader.

use crate::mount::{Mount, RETRY, Result};
use crate::shared::as_client;
use fuser::Errno;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_files::wire::Request;
use stead_files::{ErrorKind, LOCK_LEASE, LockRange, LockRequest, Node};

const POLL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub struct Lock {
    pub owner: u64,
    /// The file handle through which it was taken.
    pub handle: u64,
    pub pid: u32,
    pub range: LockRange,
}

#[derive(Default)]
struct File {
    held: tokio::sync::Mutex<Vec<Lock>>,
    renewing: tokio::sync::Mutex<()>,
    /// Until when the leader has confirmed the locks. `None` if there are none.
    valid_until: Mutex<Option<Instant>>,
}

#[derive(Default)]
pub struct Locks(Mutex<HashMap<Node, Arc<File>>>);

/// The locks without one owner's claim on a range.
fn without(held: &[Lock], owner: u64, removed: LockRange) -> Vec<Lock> {
    let mut rest = Vec::new();
    for lock in held {
        let LockRange { start, end, .. } = lock.range;
        let part = |start, end| Lock { range: LockRange { start, end, ..lock.range }, ..*lock };
        if lock.owner != owner || end < removed.start || removed.end < start {
            rest.push(*lock);
        } else {
            rest.extend((start < removed.start).then(|| part(start, removed.start - 1)));
            rest.extend((removed.end < end).then(|| part(removed.end + 1, end)));
        }
    }
    rest
}

/// One of a thread's signal masks, such as `SigPnd:`.
pub fn signal_mask(thread: u32, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{thread}/status")).unwrap_or_default();
    status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix(name)?.trim(), 16).ok()).unwrap_or(0)
}

/// The library does not pass on interrupts, so a waiting thread's signals are polled.
fn is_interrupted(thread: u32) -> bool {
    (signal_mask(thread, "SigPnd:") | signal_mask(thread, "ShdPnd:")) & !signal_mask(thread, "SigBlk:") != 0
}

impl Mount {
    fn lock_file(&self, node: Node) -> Arc<File> {
        self.locks.0.lock().entry(node).or_default().clone()
    }

    /// Fails if a lock on the file may have passed to another mount.
    pub fn check_locks(&self, node: Node) -> Result<()> {
        match self.locks.0.lock().get(&node).and_then(|file| *file.valid_until.lock()) {
            Some(until) if until <= self.clock.instant() => Err(Errno::EIO),
            _ => Ok(()),
        }
    }

    /// Sends the mount's locks once. Retrying here would hold up their renewal.
    async fn submit(
        &self,
        node: Node,
        file: &File,
        locks: &[Lock],
        wanted: Option<LockRange>,
    ) -> stead_files::Result<Option<LockRange>> {
        let (sent, holds) = (self.clock.instant(), file.valid_until.lock().is_some());
        let request = LockRequest {
            session: self.session,
            ranges: locks.iter().map(|lock| lock.range).collect(),
            wanted,
            holds,
        };
        let result = self.try_call(&Request::Lock(node, request)).await;
        match &result {
            _ if locks.is_empty() => *file.valid_until.lock() = None,
            Ok(None) => *file.valid_until.lock() = Some(sent + LOCK_LEASE),
            Err(error) if holds && error.kind == ErrorKind::Stale => *file.valid_until.lock() = Some(sent),
            _ => {}
        }
        result
    }

    /// Returns a lock that prevents this one. Otherwise, with `acquire`, takes it.
    pub async fn try_lock(&self, node: Node, lock: Lock, acquire: bool, thread: u32) -> Result<Option<Lock>> {
        // Samba resolves conflicts between its clients itself, by the rules of Windows.
        let is_samba = self.shared.is_some();
        if is_samba && !acquire {
            // It asks before each read and write. The locks of other protocols are advisory, so they block neither.
            return Ok(None);
        }
        let (file, started) = (self.lock_file(node), self.clock.instant());
        loop {
            let mut held = file.held.lock().await;
            if !is_samba
                && let Some(local) =
                    held.iter().find(|held| held.owner != lock.owner && held.range.conflicts(&lock.range))
            {
                return Ok(Some(*local));
            }
            let wanted = if acquire {
                [without(&held, lock.owner, lock.range), vec![lock]].concat()
            } else {
                held.clone()
            };
            match self.submit(node, &file, &wanted, Some(lock.range)).await {
                Ok(Some(range)) => {
                    return Ok(Some(Lock { owner: 0, handle: 0, pid: 0, range }));
                }
                Ok(None) => {
                    *held = wanted;
                    return Ok(None);
                }
                Err(_) if is_interrupted(thread) => return Err(Errno::EINTR),
                Err(error) if self.should_retry(&error, started) => drop(held),
                Err(error) => {
                    self.warn(format!("cannot lock a file: {error}"));
                    // At offsets above 2 GiB, Samba takes ENOLCK for success.
                    return Err(if is_samba { Errno::EIO } else { Errno::ENOLCK });
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    /// Acquires a lock for a thread, and drops what was cached before.
    pub async fn lock(&self, node: Node, lock: Lock, wait: bool, thread: u32) -> Result<()> {
        // A downgrade lets others read.
        self.flush(node).await?;
        while self.try_lock(node, lock, true, thread).await?.is_some() {
            match wait {
                false => return Err(Errno::EAGAIN),
                true if is_interrupted(thread) => return Err(Errno::EINTR),
                true => tokio::time::sleep(POLL).await,
            }
        }
        self.invalidate(node).await;
        Ok(())
    }

    /// Releases a range, after the writes that it protected are visible to all.
    pub async fn unlock(&self, node: Node, owner: u64, start: u64, end: u64) -> Result<()> {
        let Some(file) = self.locks.0.lock().get(&node).cloned() else {
            return Ok(());
        };
        if !file.held.lock().await.iter().any(|lock| lock.owner == owner) {
            return Ok(());
        }
        let flushed = self.barrier().await.and(self.flush(node).await);
        let mut held = file.held.lock().await;
        *held = without(&held, owner, LockRange { start, end, exclusive: true });
        // If this fails, the next renewal or the lease releases the range.
        let _ = self.submit(node, &file, &held, None).await;
        flushed
    }

    /// Releases the `flock` and open file description locks of a closed handle. The kernel sends no unlock for them.
    pub async fn unlock_handle(&self, node: Node, handle: u64) {
        let Some(file) = self.locks.0.lock().get(&node).cloned() else {
            return;
        };
        let held = file.held.lock().await;
        let owners: HashSet<u64> =
            held.iter().filter(|lock| lock.handle == handle).map(|lock| lock.owner).collect();
        drop(held);
        for owner in owners {
            // Only the flush can fail, and it reports its own errors.
            let _ = self.unlock(node, owner, 0, u64::MAX).await;
        }
    }

    /// Renews all locks, for as long as the mount lives.
    pub async fn renew_locks(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LOCK_LEASE / 8).await;
            let mut files = self.locks.0.lock();
            files.retain(|_, file| Arc::strong_count(file) > 1 || file.valid_until.lock().is_some());
            for (node, file) in files.clone() {
                let mount = self.clone();
                self.spawn(async move { as_client(mount.any_opener(node), mount.renew(node, &file)).await });
            }
        }
    }

    async fn renew(&self, node: Node, file: &File) {
        let Ok(_only_renewal) = file.renewing.try_lock() else {
            return;
        };
        let held = file.held.lock().await;
        if !held.is_empty()
            && let Err(error) = self.submit(node, file, &held, None).await
        {
            self.warn(format!("cannot renew a lock: {}", error.message));
        }
    }
}
