//! The deadlines of leases, as the leader tracks them.
//!
//! A lease is never shorter than its TTL. A new leader restarts every lease, because it does not know when its
//! predecessor last renewed them. Time during a suspend does not count, because no renewal can arrive then.

use std::collections::HashMap;
use std::time::{Duration, Instant};
use stead_event::Position;

/// Added to each lease, to allow for clock drift.
const GRACE: Duration = Duration::from_secs(1);

/// A held lock's name, token and lease duration.
pub(super) type Held = (String, (Position, Duration));

struct Lease {
    token: Position,
    until: Instant,
    /// Whether its release is in progress, so that renewals are refused.
    ending: bool,
}

/// The leases of one term.
#[derive(Default)]
pub(super) struct Deadlines {
    term: Option<u64>,
    leases: HashMap<String, Lease>,
}

impl Deadlines {
    /// Drops the deadlines of an earlier term.
    fn enter(&mut self, term: u64) {
        if self.term != Some(term) {
            self.leases.clear();
            self.term = Some(term);
        }
    }

    /// Updates the table to the held locks, and returns the expired ones. They cannot be renewed until
    /// [`Self::resume`].
    pub(super) fn due(
        &mut self,
        term: u64,
        now: Instant,
        held: impl IntoIterator<Item = Held>,
    ) -> Vec<(String, Position)> {
        self.enter(term);
        let mut known = std::mem::take(&mut self.leases);
        let mut due = Vec::new();
        for (name, (token, ttl)) in held {
            let lease = known.remove(&name).filter(|lease| lease.token == token);
            let mut lease = lease.unwrap_or(Lease { token, until: now + ttl + GRACE, ending: false });
            if !lease.ending && lease.until <= now {
                lease.ending = true;
                due.push((name.clone(), token));
            }
            self.leases.insert(name, lease);
        }
        due
    }

    /// Tracks a lease again after its release failed.
    pub(super) fn resume(&mut self, term: u64, name: &str, token: Position) {
        if let Some(lease) = self.leases.get_mut(name).filter(|lease| lease.token == token)
            && self.term == Some(term)
        {
            lease.ending = false;
        }
    }

    /// Renews the lease of a held lock. Returns false if its release is in progress.
    pub(super) fn renew(&mut self, term: u64, now: Instant, (name, (token, ttl)): Held) -> bool {
        self.enter(term);
        let until = now + ttl + GRACE;
        match self.leases.get_mut(&name).filter(|lease| lease.token == token) {
            Some(lease) if lease.ending => false,
            Some(lease) => {
                lease.until = until.max(lease.until);
                true
            }
            None => {
                let lease = Lease { token, until, ending: false };
                self.leases.insert(name, lease);
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    fn held(token: Position) -> Vec<Held> {
        vec![("backup".to_owned(), (token, TTL))]
    }

    fn after(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    fn start() -> Instant {
        stead_runtime::Clock::system().instant()
    }

    #[test]
    fn a_lease_expires_without_renewal() {
        let (mut leases, start) = (Deadlines::default(), start());
        assert!(leases.due(1, start, held(5)).is_empty());
        assert!(leases.renew(1, after(start, 8), held(5).remove(0)));
        assert!(leases.due(1, after(start, 18), held(5)).is_empty());
        assert_eq!(leases.due(1, after(start, 20), held(5)), [("backup".to_owned(), 5)]);
        // It is reported once, and cannot be renewed afterwards.
        assert!(leases.due(1, after(start, 21), held(5)).is_empty());
        assert!(!leases.renew(1, after(start, 21), held(5).remove(0)));
        leases.resume(1, "backup", 5);
        assert!(leases.renew(1, after(start, 22), held(5).remove(0)));
    }

    #[test]
    fn a_new_leader_restarts_leases() {
        let (mut leases, start) = (Deadlines::default(), start());
        assert!(leases.due(1, start, held(5)).is_empty());
        assert!(leases.due(3, after(start, 60), held(5)).is_empty());
        assert!(leases.due(3, after(start, 69), held(5)).is_empty());
        assert_eq!(leases.due(3, after(start, 72), held(5)).len(), 1);
    }

    #[test]
    fn the_next_holder_has_a_lease_of_its_own() {
        let (mut leases, start) = (Deadlines::default(), start());
        leases.due(1, start, held(5));
        assert!(leases.due(1, after(start, 60), held(9)).is_empty());
        assert!(leases.due(1, after(start, 70), held(9)).is_empty());
        assert_eq!(leases.due(1, after(start, 71), held(9)), [("backup".to_owned(), 9)]);
    }
}
