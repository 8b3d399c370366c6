//! In-memory state of a database's primary: the queues of blocked clients, the access times of keys, and the
//! watched keys that are missing.
//!
//! It decides an order or aborts a transaction, but never whether data exists. So it needs no replication, and it
//! is harmless that a rolled-back batch leaves its changes here.

use crate::accesses::Accesses;
use crate::cache::CACHE;
use crate::missing_keys::MissingKeys;
use crate::waiters::Queues;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The state of a database is dropped when it has had no batch for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);

/// By database id, with the time of the last use. It is global because a procedure receives only its
/// connection.
static DATABASES: Mutex<BTreeMap<u64, (Arc<PrimaryState>, Instant)>> = Mutex::new(BTreeMap::new());

pub struct PrimaryState {
    pub created: Instant,
    pub queues: Mutex<Queues>,
    pub accesses: Mutex<Accesses>,
    pub missing_keys: Mutex<MissingKeys>,
    /// Whether the eviction policy of the last batch needs the access times.
    pub evicts_by_access: AtomicBool,
    /// The ids of large collections that a read had to scan. The sweep builds their rank indexes.
    pub unindexed: Mutex<BTreeSet<i64>>,
}

impl PrimaryState {
    /// The state of a database. The first use creates it.
    pub fn get(database: u64, now: Instant) -> Arc<Self> {
        let create = || {
            Arc::new(Self {
                created: now,
                queues: Mutex::default(),
                accesses: Mutex::default(),
                missing_keys: Mutex::default(),
                evicts_by_access: AtomicBool::new(false),
                unindexed: Mutex::default(),
            })
        };
        let mut all = DATABASES.lock();
        let (state, used) = all.entry(database).or_insert_with(|| (create(), now));
        *used = now;
        state.clone()
    }

    /// Notes an access that no batch has seen.
    pub fn record_access(&self, name: &[u8], now: Instant) {
        let uptime_ms = now.saturating_duration_since(self.created).as_millis() as i64;
        let for_eviction = self.evicts_by_access.load(Ordering::Relaxed);
        self.accesses.lock().record(name, uptime_ms, for_eviction);
    }

    /// Frees the state of databases that were deleted, or whose primary has moved.
    pub fn drop_idle(now: Instant) {
        let mut all = DATABASES.lock();
        all.retain(|_, (_, used)| now.saturating_duration_since(*used) < IDLE_TIMEOUT);
        CACHE.lock().retain(|database| all.contains_key(&database));
    }
}
