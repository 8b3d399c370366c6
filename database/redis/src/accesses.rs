//! When and how often keys were used, for eviction. It remembers only the most recently used keys.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

/// The keys in each of the two generations, with and without a policy that needs them.
const KEYS_FOR_EVICTION: usize = 200_000;
const KEYS_FOR_INSPECTION: usize = 7000;
/// As in Redis, the frequency is logarithmic, starts above zero to protect new keys, and falls by one each
/// minute.
const INITIAL_FREQUENCY: f32 = 5.0;
const MAX_FREQUENCY: f32 = 255.0;
const LOG_FACTOR: f32 = 10.0;
const DECAY_MS: f32 = 60_000.0;

/// Times count from the creation of the primary's state.
#[derive(Clone, Copy)]
pub struct LastAccess {
    pub last_ms: i64,
    pub frequency: f32,
}

impl LastAccess {
    fn frequency_at(self, now_ms: i64) -> f32 {
        (self.frequency - now_ms.saturating_sub(self.last_ms).max(0) as f32 / DECAY_MS).max(0.0)
    }
}

/// By the hash of a key's name. A full generation replaces the previous one.
#[derive(Default)]
pub struct Accesses {
    hasher: RandomState,
    current: HashMap<u64, LastAccess>,
    previous: HashMap<u64, LastAccess>,
    /// When each generation began. An unknown key has not been used since the previous one did.
    current_ms: i64,
    previous_ms: i64,
}

impl Accesses {
    fn find(&self, hash: u64) -> Option<LastAccess> {
        self.current.get(&hash).or_else(|| self.previous.get(&hash)).copied()
    }

    /// The last access, with the frequency as of now.
    pub fn get(&self, name: &[u8], now_ms: i64) -> LastAccess {
        let known = self.find(self.hasher.hash_one(name));
        LastAccess {
            last_ms: known.map_or(self.previous_ms - 1, |access| access.last_ms),
            frequency: known.map_or(0.0, |access| access.frequency_at(now_ms)),
        }
    }

    pub fn record(&mut self, name: &[u8], now_ms: i64, for_eviction: bool) {
        let hash = self.hasher.hash_one(name);
        let frequency = self.find(hash).map_or(INITIAL_FREQUENCY, |access| {
            let old = access.frequency_at(now_ms);
            let step = 1.0 / ((old - INITIAL_FREQUENCY).max(0.0) * LOG_FACTOR + 1.0);
            (old + step).min(MAX_FREQUENCY)
        });
        if self.current.len() >= if for_eviction { KEYS_FOR_EVICTION } else { KEYS_FOR_INSPECTION } {
            self.previous = std::mem::take(&mut self.current);
            (self.previous_ms, self.current_ms) = (self.current_ms, now_ms);
        }
        self.current.insert(hash, LastAccess { last_ms: now_ms, frequency });
    }

    /// Applies the options of RESTORE to a key that was just recorded.
    pub fn restore(&mut self, name: &[u8], now_ms: i64, idle_secs: Option<i64>, frequency: Option<u8>) {
        if let Some(access) = self.current.get_mut(&self.hasher.hash_one(name)) {
            access.last_ms = now_ms - idle_secs.unwrap_or(0).saturating_mul(1000);
            access.frequency = frequency.map_or(INITIAL_FREQUENCY, f32::from);
        }
    }

    pub fn forget(&mut self, name: &[u8]) {
        let hash = self.hasher.hash_one(name);
        self.current.remove(&hash);
        self.previous.remove(&hash);
    }
}
