//! Reserves the write lock for a transaction that reads first and is likely to write.
//!
//! Two transactions that read a row and then update it can both commit only if the second waits before it
//! reads. So the first query of a transaction waits for the write lock, unless transactions that start with
//! that query usually do not write. A reservation is only a scheduling hint: it expires without harm to its
//! transaction, and [`replay`](crate::replay) keeps every transaction serializable with or without one.

use crate::keyword;
use crate::primary::{Primary, WriteLock};
use crate::script::tokens;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;
use stead_runtime::TaskKind;
use tokio::sync::oneshot;

/// A transaction that has not written by then releases the lock, and continues on its snapshot.
const LEASE: Duration = Duration::from_millis(500);
/// The longest wait of a query that is new to the primary, and of one that usually precedes a write.
const NEW_QUERY_WAIT: Duration = Duration::from_secs(1);
const KNOWN_QUERY_WAIT: Duration = Duration::from_secs(5);
/// After a conflict, a query reserves the lock until this many transactions in a row have not written.
const MAX_SCORE: u8 = 16;
const MAX_FINGERPRINTS: usize = 4096;
const FINGERPRINT_TOKENS: usize = 256;

/// How useful a reservation has been, by the fingerprint of a transaction's first query. Zero disables it.
#[derive(Default)]
pub struct Scores(Mutex<HashMap<u64, u8>>);

impl Scores {
    fn update(&self, fingerprint: u64, change: impl FnOnce(u8) -> u8) {
        let mut scores = self.0.lock();
        if scores.len() >= MAX_FINGERPRINTS && !scores.contains_key(&fingerprint) {
            scores.clear();
        }
        let score = scores.entry(fingerprint).or_default();
        *score = change(*score).min(MAX_SCORE);
    }

    fn max_wait(&self, fingerprint: u64) -> Option<Duration> {
        match self.0.lock().get(&fingerprint) {
            None => Some(NEW_QUERY_WAIT),
            Some(0) => None,
            Some(_) => Some(KNOWN_QUERY_WAIT),
        }
    }
}

/// Equal for queries that differ only in their literals.
fn fingerprint(sql: &str) -> u64 {
    let is_literal =
        |token: &str| token.starts_with(|first: char| first.is_ascii_digit() || "',-".contains(first));
    let mut hasher = DefaultHasher::new();
    for token in tokens(sql).take(FINGERPRINT_TOKENS).map(|token| &sql[token]) {
        if !is_literal(token) {
            token.hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// The write lock, until it is taken, dropped or expires.
struct Lease {
    lock: Arc<Mutex<Option<WriteLock>>>,
    /// Dropping it ends the timer.
    _timer: oneshot::Sender<()>,
}

impl Lease {
    fn start(primary: &Arc<Primary>, lock: WriteLock, fingerprint: u64) -> Self {
        let (lock, (timer, ended)) = (Arc::new(Mutex::new(Some(lock))), oneshot::channel());
        let (slot, scores) = (lock.clone(), primary.scores.clone());
        let expire = async move {
            if tokio::time::timeout(LEASE, ended).await.is_err() && slot.lock().take().is_some() {
                scores.update(fingerprint, |score| score / 2);
            }
        };
        let tasks = primary.databases.host.tasks();
        tasks.spawn(TaskKind::Connection, "database-reservation", expire);
        Self { lock, _timer: timer }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.lock.lock().take();
    }
}

#[derive(Default)]
enum Phase {
    /// No transaction is open, or it needs no reservation.
    #[default]
    Inactive,
    /// The transaction has run no query yet.
    Begun,
    /// The transaction has not written yet. The number is the fingerprint of its first query.
    Reading(u64, Option<Lease>),
}

/// How the read-only part of a transaction ended.
#[derive(Clone, Copy)]
pub enum Ending {
    ReadOnly,
    Wrote { reserved: bool },
    Conflict,
}

/// The reservation of one session.
#[derive(Default)]
pub struct Reservation(Mutex<Phase>);

impl Reservation {
    /// Call this with the statement that opened a transaction without the write lock.
    pub fn begin(&self, sql: &str) {
        let second_word = tokens(sql).nth(1).map(|token| &sql[token]);
        *self.0.lock() = match second_word.is_some_and(|word| word.eq_ignore_ascii_case("DEFERRED")) {
            true => Phase::Inactive,
            false => Phase::Begun,
        };
    }

    /// Waits for the write lock if `sql` is the transaction's first query, for at most half of its `timeout`.
    pub async fn acquire(&self, primary: &Arc<Primary>, sql: &str, timeout: Duration) {
        let is_first = matches!(*self.0.lock(), Phase::Begun);
        if !is_first || !["SELECT", "WITH"].contains(&keyword(sql).as_str()) {
            return;
        }
        let (fingerprint, mut lease) = (fingerprint(sql), None);
        if let Some(wait) = primary.scores.max_wait(fingerprint)
            && let Ok(Ok(lock)) = tokio::time::timeout(wait.min(timeout / 2), primary.lock_passively()).await
        {
            lease = Some(Lease::start(primary, lock, fingerprint));
        }
        *self.0.lock() = Phase::Reading(fingerprint, lease);
    }

    /// The write lock, if it is still reserved.
    pub fn take(&self) -> Option<WriteLock> {
        match &*self.0.lock() {
            Phase::Reading(_, Some(lease)) => lease.lock.lock().take(),
            _ => None,
        }
    }

    /// Releases the reservation, and scores the transaction's first query.
    pub fn end(&self, scores: &Scores, ending: Ending) {
        let Phase::Reading(fingerprint, _) = std::mem::take(&mut *self.0.lock()) else {
            return;
        };
        match ending {
            Ending::ReadOnly => scores.update(fingerprint, |score| score.saturating_sub(1)),
            Ending::Wrote { reserved: true } => scores.update(fingerprint, |score| score + 2),
            Ending::Wrote { reserved: false } => {}
            Ending::Conflict => scores.update(fingerprint, |_| MAX_SCORE),
        }
    }
}
