//! Limits failed sign-ins. One throttle serves all protocols of a node, and keeps its counts in memory.

use crate::ObjectError;
use crate::identity::address;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use stead_event::{Tenant, Timestamp, Via};
use stead_runtime::Clock;

const MAX_COUNTERS: usize = 20_000;
const MAX_RECENT: usize = 1000;

/// A use of a credential.
pub struct Attempt<'a> {
    /// The protocol and the client.
    pub via: &'a Via,
    /// The user name or access key that the client gave.
    pub subject: &'a str,
    /// Whether a person chose the secret. Random secrets get ten times the attempts.
    pub is_password: bool,
}

/// A failed attempt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failed {
    /// When it was made.
    pub at: Timestamp,
    /// The tenant and the user, if they exist. An unknown name is not kept, because it may be a password.
    pub user: Option<(Tenant, String)>,
    /// The protocol.
    pub protocol: String,
    /// The client's address.
    pub address: Option<IpAddr>,
    /// The cause.
    pub reason: String,
}

/// Counts failures by client network and by subject.
pub struct Throttle {
    clock: Clock,
    /// Lets requests skip the lock while nothing has failed.
    has_counters: AtomicBool,
    hasher: RandomState,
    state: Mutex<State>,
}

/// A network, a subject's hash, or both.
type Key = (Option<IpAddr>, Option<u64>);

struct Counter {
    failures: u32,
    limit: u32,
    until: Instant,
    description: String,
}

struct State {
    limit: u32,
    period: Duration,
    counters: HashMap<Key, Counter>,
    recent: VecDeque<Failed>,
    total: u64,
}

impl Throttle {
    /// Allows 10 failures, and then blocks for 5 minutes.
    pub fn new(clock: Clock) -> Self {
        let state = State {
            limit: 10,
            period: Duration::from_secs(300),
            counters: HashMap::new(),
            recent: VecDeque::new(),
            total: 0,
        };
        Self {
            clock,
            has_counters: AtomicBool::new(false),
            hasher: RandomState::new(),
            state: Mutex::new(state),
        }
    }

    /// Changes the limits, and lifts all blocks.
    pub fn configure(&self, limit: u32, period: Duration) {
        let mut state = self.state.lock();
        (state.limit, state.period) = (limit, period);
        state.counters.clear();
    }

    /// Lifts all blocks.
    pub fn reset(&self) {
        self.state.lock().counters.clear();
    }

    /// The counters of an attempt, each with its multiple of the limit. An access key is never blocked for all
    /// networks, because its id is public.
    fn keys(&self, attempt: &Attempt<'_>) -> Vec<(Key, u32)> {
        let Some(address) = address(attempt.via) else {
            return Vec::new();
        };
        let network = Some(match address {
            IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
            address => address,
        });
        let subject = Some(self.hasher.hash_one((attempt.subject, attempt.is_password)));
        match attempt.is_password {
            true => vec![((network, subject), 1), ((None, subject), 10), ((network, None), 10)],
            false => vec![((network, subject), 10)],
        }
    }

    /// Fails while the attempt is blocked. Call it before the secret is compared.
    pub fn check(&self, attempt: &Attempt<'_>) -> Result<(), ObjectError> {
        if !self.has_counters.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (keys, now, state) = (self.keys(attempt), self.clock.instant(), self.state.lock());
        let counters = keys.iter().filter_map(|(key, _)| state.counters.get(key));
        match counters.filter(|counter| counter.blocks(now)).map(|counter| counter.until).max() {
            Some(until) => Err(ObjectError::Behind(format!(
                "too many failed sign-ins; try again in {} s",
                (until - now).as_secs() + 1
            ))),
            None => Ok(()),
        }
    }

    /// Forgets the subject's failures from this network.
    pub fn succeeded(&self, attempt: &Attempt<'_>) {
        if self.has_counters.load(Ordering::Relaxed)
            && let Some((key, _)) = self.keys(attempt).first()
        {
            self.state.lock().counters.remove(key);
        }
    }

    /// Counts a failure. `user` is the subject's tenant and user, if they exist.
    pub fn failed(&self, attempt: &Attempt<'_>, user: Option<(Tenant, String)>, reason: &str) {
        let (keys, now, address) = (self.keys(attempt), self.clock.instant(), address(attempt.via));
        let name = user.as_ref().map_or("an unknown user", |(_, name)| name);
        let mut state = self.state.lock();
        state.make_room(now);
        let (limit, until) = (state.limit, now + state.period);
        for (key, factor) in keys {
            let description = match key {
                (Some(network), Some(_)) => format!("{name} from {network}"),
                (Some(network), None) => format!("all passwords from {network}"),
                (None, _) => format!("{name} from all addresses"),
            };
            let counter = state.counters.entry(key).or_insert(Counter {
                failures: 0,
                limit: limit * factor,
                until,
                description,
            });
            (counter.failures, counter.until) =
                (if now < counter.until { counter.failures + 1 } else { 1 }, until);
            if counter.failures == counter.limit {
                tracing::warn!(
                    protocol = attempt.via.protocol,
                    "blocking sign-ins of {}",
                    counter.description
                );
            }
        }
        if state.recent.len() == MAX_RECENT {
            state.recent.pop_front();
        }
        let (at, protocol) = (Timestamp::from_micros(self.clock.now_micros()), attempt.via.protocol.clone());
        state.recent.push_back(Failed { at, user, protocol, address, reason: reason.to_owned() });
        state.total += 1;
        self.has_counters.store(true, Ordering::Relaxed);
    }

    /// Describes the current blocks, and drops expired counters.
    pub fn blocked(&self) -> Vec<String> {
        let (now, mut state) = (self.clock.instant(), self.state.lock());
        state.counters.retain(|_, counter| now < counter.until);
        self.has_counters.store(!state.counters.is_empty(), Ordering::Relaxed);
        let blocking = state.counters.values().filter(|counter| counter.blocks(now));
        let mut descriptions = Vec::from_iter(blocking.map(|counter| counter.description.clone()));
        descriptions.sort();
        descriptions
    }

    /// The latest failures, oldest first.
    pub fn recent(&self) -> Vec<Failed> {
        self.state.lock().recent.iter().cloned().collect()
    }

    /// The number of failures since startup.
    pub fn total(&self) -> u64 {
        self.state.lock().total
    }
}

impl Counter {
    fn blocks(&self, now: Instant) -> bool {
        self.failures >= self.limit && now < self.until
    }
}

impl State {
    /// Drops the lowest counts first, so that a flood of new names cannot lift a block cheaply.
    fn make_room(&mut self, now: Instant) {
        let mut least = 1;
        while self.counters.len() >= MAX_COUNTERS {
            self.counters.retain(|_, counter| now < counter.until && counter.failures > least);
            least *= 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(throttle: &Throttle, remote: &str, subject: &str, times: u32) -> bool {
        let via = Via { remote: Some(remote.into()), ..Via::default() };
        let attempt = Attempt { via: &via, subject, is_password: true };
        (0..times).for_each(|_| throttle.failed(&attempt, None, "test"));
        throttle.check(&attempt).is_err()
    }

    #[test]
    fn blocks_cover_a_pair_then_a_network_or_a_user() {
        let throttle = Throttle::new(Clock::system());
        assert!(!fail(&throttle, "[2001:db8::1]:1", "ana", 9));
        assert!(fail(&throttle, "[2001:db8::2]:1", "ana", 1), "one /64 is one client");
        assert!(!fail(&throttle, "[2001:db8::1]:1", "ben", 0) && !fail(&throttle, "10.0.0.1:1", "ana", 0));
        (0..90).for_each(|host| _ = fail(&throttle, &format!("10.0.1.{host}:1"), "ana", 1));
        assert!(fail(&throttle, "10.0.0.1:1", "ana", 0));
        (0..100).for_each(|user| _ = fail(&throttle, "10.0.2.1:1", &user.to_string(), 1));
        assert!(fail(&throttle, "10.0.2.1:1", "ben", 0));
    }

    #[test]
    fn a_flood_is_bounded_and_lifts_no_block() {
        let throttle = Throttle::new(Clock::system());
        fail(&throttle, "10.0.0.1:1", "ana", 10);
        (0..MAX_COUNTERS).for_each(|user| _ = fail(&throttle, "10.0.0.2:1", &user.to_string(), 1));
        assert!(
            throttle.state.lock().counters.len() < MAX_COUNTERS + 3 && throttle.recent().len() == MAX_RECENT
        );
        assert!(fail(&throttle, "10.0.0.1:1", "ana", 0));
    }
}
