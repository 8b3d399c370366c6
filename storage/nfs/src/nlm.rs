//! The Network Lock Manager protocol, version 4 (RFC 1813, appendix II).
//!
//! Each lock owner is a session in the leader's lock table, which also serves FUSE mounts. This node renews the sessions
//! of its clients. When it can no longer do so, it notifies the clients to reclaim their locks.

mod callback;
mod holders;
mod leases;
mod message;
mod monitor;

pub use holders::Holders;
pub use message::{LockCall, parse};
pub use monitor::{Monitor, with_events};

use crate::Server;
use crate::permissions::{READ, WRITE};
use crate::xdr::Writer;
use callback::Callback;
use holders::SharedHolder;
use message::{Action, Lock};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stead_files::{ErrorKind, LockRange, Result};

pub const PROGRAM: u32 = 100_021;
pub const VERSION: u32 = 4;
const GRANTED_PROCEDURE: u32 = 5;
/// The interval at which a blocked request looks for the release of a lock.
const POLL: Duration = Duration::from_millis(200);

/// The two ends of a client's connection.
#[derive(Clone, Copy)]
pub struct Client {
    pub address: SocketAddr,
    /// The address that it mounted. It accepts callbacks only from there.
    pub server: IpAddr,
}

/// An `nlm4_stats`.
#[derive(Clone, Copy, PartialEq)]
enum Status {
    Granted = 0,
    Denied = 1,
    NoLocks = 2,
    Blocked = 3,
    /// The client retries later.
    GracePeriod = 4,
    ReadOnly = 6,
    StaleHandle = 7,
    Failed = 9,
}

impl From<ErrorKind> for Status {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Unavailable | ErrorKind::Conflict => Self::GracePeriod,
            ErrorKind::NoSpace => Self::NoLocks,
            ErrorKind::ReadOnly => Self::ReadOnly,
            ErrorKind::Stale | ErrorKind::NotFound => Self::StaleHandle,
            _ => Self::Failed,
        }
    }
}

impl Server {
    /// Runs a call. The result of an asynchronous one goes to the client's own lock manager.
    pub async fn lock_call(self: &Arc<Self>, client: Client, call: LockCall, reply: &mut Writer) {
        let outcome = self.run_lock_call(client, &call).await;
        let (status, conflict) = outcome.unwrap_or_else(|error| (error.kind.into(), None));
        let mut result = Writer::default();
        result.opaque(&call.cookie).words(&[status as u32]);
        if let Some(held) = conflict {
            // The leader does not tell who holds it.
            result.words(&[held.exclusive.into(), 0]).opaque(&[]).range(held);
        }
        let Some(procedure) = call.result_procedure else {
            return reply.0.extend(result.0);
        };
        if !self.admits(client.address) {
            return;
        }
        let send = async {
            let mut callback = Callback::connect(client.pair(), PROGRAM, VERSION).await?;
            callback.send(procedure, &result).await
        };
        if let Err(error) = send.await {
            tracing::warn!(%error, client = %client.address, "cannot send a result to an NFS client's lock manager");
        }
    }

    /// Returns the status, and the conflicting lock of a test.
    async fn run_lock_call(
        self: &Arc<Self>,
        client: Client,
        call: &LockCall,
    ) -> Result<(Status, Option<LockRange>)> {
        let (bucket, node) = self.parse_handle(&call.lock.handle).map_err(|_| ErrorKind::Stale)?;
        let ((share, rule), range) = (self.open(bucket, client.address).await?, call.lock.range);
        if matches!(call.action, Action::Test | Action::Lock { .. }) {
            let mut user = call.user.clone();
            if rule.root_squash {
                user.squash_root();
            }
            let writes = range.exclusive && call.action != Action::Test;
            if writes && rule.read_only {
                return Err(ErrorKind::ReadOnly.into());
            }
            let file = user.with_rights(&share, share.stat(node).await?)?;
            user.require_io(&file, if writes { WRITE } else { READ })?;
        }
        if matches!(call.action, Action::Lock { .. }) {
            self.monitor_client(client.pair()).await?;
        }
        let shared = self.holder(client, (bucket, node), &call.lock)?;
        let mut holder = shared.lock().await;
        holder.client = client;
        let status = match call.action {
            Action::Test => match self.test(&mut holder, range).await? {
                Some(held) => return Ok((Status::Denied, Some(held))),
                None => Status::Granted,
            },
            Action::Lock { block, reclaim, state } => {
                holder.state = state;
                if !reclaim && holder.ranges.is_empty() {
                    // The client reads the file again after a new lock, so an earlier loss no longer matters.
                    self.holders.leases.release(&holder);
                }
                match self.acquire(&mut holder, range, reclaim).await? {
                    true => Status::Granted,
                    false if reclaim => {
                        self.holders.leases.lose(&holder);
                        Status::Denied
                    }
                    false if !block => Status::Denied,
                    false => {
                        if !holder.waiting.contains(&range) && self.spawn_waiter(&shared, &call.lock) {
                            holder.waiting.push(range);
                        }
                        Status::Blocked
                    }
                }
            }
            // After a refusal, the client unlocks the range in case it was granted meanwhile.
            Action::Cancel if !holder.waiting.contains(&range) => Status::Denied,
            Action::Cancel => {
                holder.waiting.retain(|waiting| *waiting != range);
                Status::Granted
            }
            Action::Unlock => {
                let rest = holder.without(range);
                self.reduce(&mut holder, rest).await;
                Status::Granted
            }
        };
        Ok((status, None))
    }

    /// Returns false if there are too many waiters. The client then has to repeat its request, as Linux does.
    fn spawn_waiter(self: &Arc<Self>, holder: &SharedHolder, lock: &Lock) -> bool {
        let Ok(permit) = self.holders.waiters.clone().try_acquire_owned() else {
            return false;
        };
        let (server, holder, lock) = (self.clone(), holder.clone(), lock.clone());
        self.host.spawn("nfs-lock-waiter", async move {
            while server.keeps_waiting(&holder, &lock).await {
                tokio::time::sleep(POLL).await;
            }
            drop(permit);
        });
        true
    }

    /// Grants a blocked request if its range is free.
    async fn keeps_waiting(&self, holder: &SharedHolder, lock: &Lock) -> bool {
        let mut holder = holder.lock().await;
        if !holder.waiting.contains(&lock.range) {
            return false;
        }
        let grant = async {
            if self.test(&mut holder, lock.range).await?.is_some() {
                return Ok(true);
            }
            // A client that cannot be told must not get the lock.
            let connected = Callback::connect(holder.client.pair(), PROGRAM, VERSION).await;
            let mut callback = connected.map_err(|error| ErrorKind::Io.with(error.to_string()))?;
            let before = holder.ranges.clone();
            if !self.acquire(&mut holder, lock.range, false).await? {
                return Ok(true);
            }
            let mut arguments = Writer::default();
            arguments.opaque(&[]).words(&[lock.range.exclusive.into()]).lock(lock);
            // Without a reply the client may be using the lock, so only a refusal releases it.
            let reply = callback.call(GRANTED_PROCEDURE, &arguments).await.ok();
            let status = reply.and_then(|mut reply| reply.opaque().and_then(|_cookie| reply.u32()));
            if status.is_some_and(|status| status != Status::Granted as u32) {
                self.reduce(&mut holder, before).await;
            }
            Result::Ok(false)
        };
        grant.await.unwrap_or_else(|error| {
            let retries = error.kind == ErrorKind::Unavailable;
            if !retries {
                tracing::warn!(%error, client = %holder.client.address, "cannot grant a lock to a waiting NFS client");
                holder.waiting.retain(|waiting| *waiting != lock.range);
            }
            retries
        })
    }
}
