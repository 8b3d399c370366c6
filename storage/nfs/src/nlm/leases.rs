//! Refuses writes under a lock that may have passed to another client.
//!
//! A write names no lock owner, so one lost lock blocks all of its machine's writes to the file until it is unlocked.

use super::Client;
use super::holders::{File, Holder};
use crate::Server;
use crate::encode::Status;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Instant;
use stead_files::ErrorKind;

/// Limits the memory of clients that never unlock.
const MAX_FILES: usize = 20_000;

#[derive(Clone, Copy, PartialEq)]
enum Lease {
    /// The leader keeps the locks until then.
    Until(Instant),
    Lost,
}

/// The leases of each client in each file, by session.
#[derive(Default)]
pub struct Leases(Mutex<HashMap<(IpAddr, File), HashMap<u64, Lease>>>);

impl Leases {
    /// Records the leader's confirmation. It does not undo a loss, because another client may have written since.
    pub fn confirm(&self, holder: &Holder, until: Instant) {
        self.set(holder, Lease::Until(until));
    }

    pub fn lose(&self, holder: &Holder) {
        self.set(holder, Lease::Lost);
    }

    fn set(&self, holder: &Holder, lease: Lease) {
        let id = (holder.client.pair().client, holder.file);
        let mut files = self.0.lock();
        if files.len() >= MAX_FILES && !files.contains_key(&id) {
            tracing::warn!(client = %id.0, "too many lost NFS locks; this one does not guard its writes");
            return;
        }

        let current = files.entry(id).or_default().entry(holder.session).or_insert(lease);
        if *current != Lease::Lost {
            *current = lease;
        }
    }

    /// Forgets a holder that has no locks.
    pub fn release(&self, holder: &Holder) {
        let id = (holder.client.pair().client, holder.file);
        let mut files = self.0.lock();
        if let Some(sessions) = files.get_mut(&id) {
            sessions.remove(&holder.session);
            if sessions.is_empty() {
                files.remove(&id);
            }
        }
    }

    /// Forgets the lost locks of a client that has rebooted.
    pub fn forget_losses(&self, client: IpAddr) {
        self.0.lock().retain(|(address, _), sessions| {
            sessions.retain(|_, lease| *address != client || *lease != Lease::Lost);
            !sessions.is_empty()
        });
    }
}

impl Server {
    /// Fails for a lost lock. The client must retry while a lock's renewal is overdue, or it may still reclaim one.
    pub fn check_write(&self, client: Client, file: File) -> Result<(), Status> {
        let now = self.host.context().clock.instant();
        let may_reclaim = self.may_reclaim(client.pair(), now);

        let files = self.holders.leases.0.lock();
        let Some(sessions) = files.get(&(client.pair().client, file)) else {
            return if may_reclaim { Err(Status::JUKEBOX) } else { Ok(()) };
        };

        if sessions.values().any(|lease| *lease == Lease::Lost) {
            return Err(ErrorKind::Io.into());
        }
        if sessions.values().any(|lease| matches!(lease, Lease::Until(until) if *until <= now)) {
            return Err(Status::JUKEBOX);
        }
        Ok(())
    }
}
