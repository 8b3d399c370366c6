//! Rate limits by client network. A transfer reserves each chunk before it sends it, so transfers take turns.

use crate::Server;
use crate::traffic::Meter;
use ipnet::IpNet;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// An idle network may send this much of its rate at once.
const BURST: Duration = Duration::from_millis(250);
const CHUNKS_PER_SECOND: u64 = 100;
const MAX_CHUNK_BYTES: u64 = 1 << 20;
/// New buckets between two removals of the idle ones.
const SWEEP_INTERVAL: usize = 4096;
/// Bytes per second that let the monitor download its samples before they time out.
const MIN_PROBE_RATE: u64 = 2 << 20;

/// The limit that applies to a transfer.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Class {
    Download,
    /// Has its own bucket. It is not exempt, because any client can claim to be a probe.
    Probe,
}

/// Token buckets, each stored as the time at which its reservations are used up.
#[derive(Default)]
pub(crate) struct Buckets {
    busy_until: HashMap<(IpNet, Class), Instant>,
    kept: usize,
}

impl Buckets {
    /// Returns the delay before a chunk that occupies the bucket for `cost`.
    fn reserve(&mut self, key: (IpNet, Class), cost: Duration, now: Instant) -> Duration {
        if self.busy_until.len() >= self.kept + SWEEP_INTERVAL {
            self.busy_until.retain(|_, until| *until > now + BURST);
            self.kept = self.busy_until.len();
        }
        let until = self.busy_until.entry(key).or_insert(now);
        *until = now.max(*until) + cost;
        until.saturating_duration_since(now + BURST)
    }
}

/// Paces and counts the bytes of one response or rsync session.
pub(crate) struct Transfer<'a> {
    server: &'a Server,
    /// `None` for a transfer that is never limited.
    client: Option<(IpAddr, Class)>,
    /// Bytes that are reserved but not yet sent.
    credit: u64,
    pub meter: Meter<'a>,
}

impl<'a> Transfer<'a> {
    pub fn new(server: &'a Server, client: Option<(IpAddr, Class)>) -> Self {
        Self { server, client, credit: 0, meter: server.traffic.meter() }
    }

    /// Waits until some of the `wanted` bytes may be sent, and returns how many.
    pub async fn admit(&mut self, wanted: u64) -> u64 {
        if self.credit == 0 {
            let Some((key, rate)) = self.limit() else {
                return wanted;
            };
            self.credit = wanted.min((rate / CHUNKS_PER_SECOND).clamp(1, MAX_CHUNK_BYTES));
            let cost = Duration::from_nanos(self.credit * 1_000_000_000 / rate.max(1));
            let now = self.server.runtime.clock.instant();
            let delay = self.server.buckets.lock().reserve(key, cost, now);
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
        }
        wanted.min(self.credit)
    }

    pub fn sent(&mut self, bytes: usize) {
        self.credit = self.credit.saturating_sub(bytes as u64);
        self.meter.add(bytes);
    }

    fn limit(&self) -> Option<((IpNet, Class), u64)> {
        let (address, class) = self.client?;
        let (network, rate) = self.server.options.load().serve.limit(address)?;
        let floor = if class == Class::Probe { MIN_PROBE_RATE } else { 0 };
        Some(((network, class), rate.0.max(floor)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_queue_and_idle_buckets_are_removed() {
        let (mut buckets, now) = (Buckets::default(), stead_runtime::Clock::system().instant());
        let key = |n: u32| (IpNet::from(IpAddr::from(n.to_be_bytes())), Class::Download);
        assert_eq!(buckets.reserve(key(0), BURST, now), Duration::ZERO);
        assert_eq!(buckets.reserve(key(0), BURST, now), BURST);
        for network in 1..20_000 {
            assert_eq!(buckets.reserve(key(network), BURST, now), Duration::ZERO);
        }
        assert!(buckets.busy_until.len() <= SWEEP_INTERVAL + 1);
        assert_eq!(buckets.reserve(key(0), BURST, now), 2 * BURST);
        assert_eq!(buckets.reserve(key(0), BURST, now + 10 * BURST), Duration::ZERO);
    }
}
