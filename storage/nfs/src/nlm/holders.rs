//! The locks of this node's clients, and their sessions in the leader's table.

use super::Client;
use super::leases::Leases;
use super::message::Lock;
use crate::Server;
use crate::xdr::Writer;
use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use stead_files::{ErrorKind, LOCK_LEASE, LockRange, LockRequest, Node, Result};
use tokio::sync::Semaphore;

const MAX_HOLDERS: usize = 10_000;
const MAX_WAITERS: usize = 256;
const CONCURRENT_RENEWALS: usize = 32;

/// A bucket's id, and a file in it.
pub type File = (u64, Node);
pub type SharedHolder = Arc<tokio::sync::Mutex<Holder>>;

/// One process's locks in one file.
pub struct Holder {
    pub client: Client,
    /// The client's boot counter when it last locked.
    pub state: u32,
    pub ranges: Vec<LockRange>,
    /// The ranges of blocked requests.
    pub waiting: Vec<LockRange>,
    host: Bytes,
    pub file: File,
    pub session: u64,
}

pub struct Holders {
    by_session: Mutex<HashMap<(File, u64), SharedHolder>>,
    pub(super) waiters: Arc<Semaphore>,
    pub leases: Leases,
}

impl Default for Holders {
    fn default() -> Self {
        Self {
            by_session: Mutex::default(),
            waiters: Arc::new(Semaphore::new(MAX_WAITERS)),
            leases: Leases::default(),
        }
    }
}

impl Holders {
    /// Forgets the holders that have no locks and no request in progress, and returns the others.
    fn active(&self) -> Vec<SharedHolder> {
        let mut all = self.by_session.lock();
        all.retain(|_, holder| {
            Arc::strong_count(holder) > 1 || !holder.try_lock().is_ok_and(|holder| holder.ranges.is_empty())
        });
        all.values().cloned().collect()
    }
}

impl Holder {
    /// The held ranges, less one.
    pub fn without(&self, removed: LockRange) -> Vec<LockRange> {
        let mut rest = Vec::new();
        for &held in &self.ranges {
            if held.start < removed.start {
                rest.push(LockRange { end: held.end.min(removed.start - 1), ..held });
            }
            if removed.end < held.end {
                rest.push(LockRange { start: held.start.max(removed.end + 1), ..held });
            }
        }
        rest
    }
}

impl Server {
    pub(super) fn holder(&self, client: Client, file: File, lock: &Lock) -> Result<SharedHolder> {
        // Every node derives the same session, so a reclaimed lock does not conflict with its former self.
        let mut owner = Writer::default();
        owner.opaque(client.pair().client.to_string().as_bytes());
        owner.opaque(&lock.host).opaque(&lock.owner).words(&[lock.process]);
        let digest = self.host.context().secrets.sign("nfs lock owner", &owner.0);
        let session = u64::from_be_bytes(std::array::from_fn(|index| digest[index]));
        let mut all = self.holders.by_session.lock();
        if all.len() >= MAX_HOLDERS && !all.contains_key(&(file, session)) {
            return Err(ErrorKind::NoSpace.with("too many locks"));
        }
        let new = || Holder {
            client,
            state: 0,
            ranges: Vec::new(),
            waiting: Vec::new(),
            host: lock.host.clone(),
            file,
            session,
        };
        Ok(all.entry((file, session)).or_insert_with(|| Arc::new(new().into())).clone())
    }

    /// Replaces a holder's ranges in the leader's table. Returns a conflicting lock instead, if there is one.
    async fn submit(
        &self,
        holder: &mut Holder,
        ranges: Vec<LockRange>,
        wanted: Option<LockRange>,
    ) -> Result<Option<LockRange>> {
        let request = LockRequest {
            // A mere test must not replace the locks that the owner has yet to reclaim from this node.
            session: holder.session ^ u64::from(ranges.is_empty() && holder.ranges.is_empty()),
            ranges: ranges.clone(),
            wanted,
            holds: !holder.ranges.is_empty(),
        };
        let (share, _) = self.open(holder.file.0, holder.client.address).await?;
        let sent = self.host.context().clock.instant();
        let conflict = share.lock(holder.file.1, request).await?;
        if conflict.is_none() {
            if !ranges.is_empty() {
                self.holders.leases.confirm(holder, sent + LOCK_LEASE);
            }
            holder.ranges = ranges;
        }
        Ok(conflict)
    }

    pub(super) async fn test(&self, holder: &mut Holder, range: LockRange) -> Result<Option<LockRange>> {
        self.submit(holder, holder.ranges.clone(), Some(range)).await
    }

    /// Returns false if another owner holds the range. Only a reclaim passes during a new leader's grace period.
    pub(super) async fn acquire(&self, holder: &mut Holder, range: LockRange, reclaim: bool) -> Result<bool> {
        let mut ranges = holder.without(range);
        ranges.push(range);
        let is_granted = self.submit(holder, ranges, (!reclaim).then_some(range)).await?.is_none();
        holder.waiting.retain(|waiting| !is_granted || *waiting != range);
        Ok(is_granted)
    }

    /// Keeps only these ranges. If the leader is unreachable, the next renewal or the lease releases the others.
    pub(super) async fn reduce(&self, holder: &mut Holder, ranges: Vec<LockRange>) {
        if ranges != holder.ranges {
            let _ = self.submit(holder, ranges.clone(), None).await;
            holder.ranges = ranges;
        }
        if holder.ranges.is_empty() {
            self.holders.leases.release(holder);
        }
    }

    /// Releases the locks that a client took before it rebooted, in the exports that admit the notification's source port.
    pub async fn release_client(&self, address: SocketAddr, host: &[u8], state: u32) {
        // The lock manager and the status monitor may disagree about the domain.
        let short = |name: &[u8]| name.split(|byte| *byte == b'.').next().map(<[u8]>::to_ascii_lowercase);
        self.holders.leases.forget_losses(address.ip().to_canonical());
        for holder in self.holders.active() {
            let mut holder = holder.lock().await;
            if holder.client.pair().client == address.ip().to_canonical()
                && short(&holder.host) == short(host)
                && holder.state != state
                && self.open(holder.file.0, address).await.is_ok()
            {
                holder.waiting.clear();
                self.reduce(&mut holder, Vec::new()).await;
            }
        }
    }

    pub async fn renew_locks(self: Arc<Self>) {
        loop {
            tokio::time::sleep(LOCK_LEASE / 8).await;
            stream::iter(self.holders.active())
                .for_each_concurrent(CONCURRENT_RENEWALS, |holder| self.renew(holder))
                .await;
        }
    }

    async fn renew(&self, holder: SharedHolder) {
        let mut holder = holder.lock().await;
        let (pair, ranges) = (holder.client.pair(), holder.ranges.clone());
        if ranges.is_empty() {
            return;
        }
        if self.is_served_elsewhere(pair) {
            self.holders.leases.release(&holder);
            holder.waiting.clear();
            return holder.ranges.clear();
        }
        let cause = match self.submit(&mut holder, ranges, None).await {
            Ok(None) => return,
            Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Io) => {
                tracing::warn!(client = %pair.client, %error, "cannot renew an NFS lock; will retry");
                return;
            }
            Ok(Some(_)) => {
                self.holders.leases.lose(&holder);
                "another client holds it".into()
            }
            Err(error) if error.kind == ErrorKind::Stale => {
                self.holders.leases.lose(&holder);
                error.message
            }
            Err(error) => {
                // The client has lost its access, so it can neither write nor unlock.
                self.holders.leases.release(&holder);
                error.message
            }
        };
        tracing::warn!(client = %pair.client, cause, "an NFS client lost a lock");
        holder.ranges.clear();
        self.monitor.request_reclaim(pair);
    }
}
