//! Deletes keys while a database exceeds its size limit. It runs between requests, never inside a transaction
//! or script.

use crate::limit::{self, Limit};
use crate::reply::{Result, fail};
use crate::store::Store;
use std::time::Duration;

/// The LRU and LFU policies evict the best of this many keys.
const SAMPLE_KEYS: usize = 16;
/// After this long the request runs anyway, and later requests and the background sweep continue.
const TIME_LIMIT: Duration = Duration::from_millis(250);
/// A permutation of row ids. Neighbors in its index are a random sample, although ids follow the order of
/// insertion.
const SHUFFLED_ID: &str = "id % 4294967296 * 1640531527 % 4294967296";
const SHUFFLED_IDS: i64 = 1 << 32;
const ALL_KEYS: &str = "TRUE";

#[derive(Clone, Copy, Default, PartialEq)]
enum Order {
    #[default]
    Never,
    Recency,
    Frequency,
    Random,
    Expiry,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub struct Policy {
    order: Order,
    /// Whether only keys with an expiry time may be evicted.
    volatile: bool,
}

const POLICIES: [(&str, Policy); 8] = [
    ("noeviction", Policy { order: Order::Never, volatile: false }),
    ("allkeys-lru", Policy { order: Order::Recency, volatile: false }),
    ("allkeys-lfu", Policy { order: Order::Frequency, volatile: false }),
    ("allkeys-random", Policy { order: Order::Random, volatile: false }),
    ("volatile-lru", Policy { order: Order::Recency, volatile: true }),
    ("volatile-lfu", Policy { order: Order::Frequency, volatile: true }),
    ("volatile-random", Policy { order: Order::Random, volatile: true }),
    ("volatile-ttl", Policy { order: Order::Expiry, volatile: true }),
];

impl Policy {
    pub fn named(name: &[u8]) -> Option<Self> {
        let found = POLICIES.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
        found.map(|(_, policy)| *policy)
    }

    pub fn parse(name: &[u8]) -> Result<Self> {
        let names = || POLICIES.map(|(name, _)| name).join(", ");
        Self::named(name).map_or_else(|| fail(format!("maxmemory-policy must be one of {}", names())), Ok)
    }

    pub fn name(self) -> &'static str {
        POLICIES.iter().find(|(_, policy)| *policy == self).map_or("", |(name, _)| name)
    }

    pub fn counts_frequency(self) -> bool {
        self.order == Order::Frequency
    }

    pub fn needs_accesses(self) -> bool {
        matches!(self.order, Order::Recency | Order::Frequency)
    }

    /// The SQL condition for the keys that it samples.
    fn candidates(self) -> Option<&'static str> {
        match self.order {
            Order::Never | Order::Expiry => None,
            _ => Some(if self.volatile { "expires_ms IS NOT NULL" } else { ALL_KEYS }),
        }
    }
}

/// Keeps the index for sampling only while the limit needs it.
pub fn prepare(store: &Store, old: Limit, new: Limit) -> Result<()> {
    let [old, new] = [old, new].map(|limit| limit.policy.candidates().filter(|_| limit.max_bytes > 0));
    if old != new {
        store.db.execute_batch("DROP INDEX IF EXISTS stead_redis_keys_sample")?;
        if let Some(candidates) = new {
            // SQLite would never use a partial index whose condition is a constant.
            let filter = if candidates == ALL_KEYS { String::new() } else { format!("WHERE {candidates}") };
            store.db.execute_batch(&format!(
                "CREATE INDEX stead_redis_keys_sample ON stead_redis_keys ({SHUFFLED_ID}) {filter}"
            ))?;
        }
    }
    Ok(())
}

/// The name of the key to evict next, and whether it has expired.
fn choose(store: &Store, policy: Policy) -> Result<Option<(Vec<u8>, bool)>> {
    // An expired key may only be hidden by a clock that runs ahead, so `noeviction` leaves it to the sweep.
    if policy.order == Order::Never {
        return Ok(None);
    }
    let sql = "SELECT key, expires_ms <= ?1 FROM stead_redis_keys WHERE expires_ms <= ?2 ORDER BY expires_ms";
    let latest_ms = if policy.order == Order::Expiry { i64::MAX } else { store.now_ms };
    let candidates = match (store.row(sql, (store.now_ms, latest_ms))?, policy.candidates()) {
        (None, Some(candidates)) => candidates,
        (expiring, _) => return Ok(expiring),
    };
    let sql = format!(
        "SELECT id, key FROM stead_redis_keys WHERE {candidates} AND {SHUFFLED_ID} >= ?1
            ORDER BY {SHUFFLED_ID}"
    );
    let (size, mut sample) = (if policy.needs_accesses() { SAMPLE_KEYS } else { 1 }, Vec::new());
    for start in [store.random(SHUFFLED_IDS)?, 0] {
        if sample.len() < size {
            store.scan(&sql, [start], |row: (i64, Vec<u8>)| {
                sample.push(row);
                Ok(sample.len() < size)
            })?;
        }
    }
    let accesses = store.primary.accesses.lock();
    // Among keys that the primary knows nothing about, the oldest goes first.
    let best = sample.into_iter().min_by_key(|(id, name)| {
        let access = accesses.get(name, store.uptime_ms);
        let frequency = if policy.counts_frequency() { (access.frequency * 1000.0) as i64 } else { 0 };
        (frequency, access.last_ms, *id)
    });
    Ok(best.map(|(_, name)| (name, false)))
}

#[derive(PartialEq)]
pub enum Space {
    Available,
    /// The time limit ended the eviction.
    Evicting,
    /// The limit is exceeded, and the policy allows no more evictions.
    Full,
}

pub fn evict(store: &Store) -> Result<Space> {
    let Limit { max_bytes, policy } = store.limit.get();
    let mut deadline = None;
    while max_bytes > 0 && limit::used_bytes(store)? > max_bytes {
        let Some((name, expired)) = choose(store, policy)? else {
            return Ok(Space::Full);
        };
        let now = store.clock.instant();
        if now > *deadline.get_or_insert(now + TIME_LIMIT) {
            return Ok(Space::Evicting);
        }
        store.remove(&name)?;
        store.primary.accesses.lock().forget(&name);
        if !expired {
            store.execute("UPDATE stead_redis_limit SET evicted_keys = evicted_keys + 1", ())?;
        }
    }
    Ok(Space::Available)
}
