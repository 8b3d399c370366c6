//! Counts traffic by project, subtree and client network, in bounded memory.
//!
//! Totals by project and subtree are exact. The networks with the least traffic are merged into one row.

use ipnet::IpNet;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use stead_mirror_fleet::{Report, Traffic, client_network};
use stead_runtime::Clock;

/// Rows with a network that survive a merge. As many new rows start the next merge.
const KEPT_ROWS: usize = 2048;
const REPORTED_ROWS: usize = 256;
/// Reports cover the current window and the previous one. Only uptime counts.
const WINDOW: Duration = Duration::from_secs(7 * 86_400);
const RATE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Traffic>", into = "Vec<Traffic>")]
struct Table {
    /// Requests and bytes by project, subtree and network.
    rows: HashMap<(String, String, Option<IpNet>), (u64, u64)>,
    rows_after_merge: usize,
}

impl Table {
    fn add(&mut self, row: Traffic) {
        let (requests, bytes) = self.rows.entry((row.project, row.subtree, row.network)).or_default();
        *requests = requests.saturating_add(row.requests);
        *bytes = bytes.saturating_add(row.bytes);
    }

    /// Keeps the network of the `limit` largest rows.
    fn merge(&mut self, limit: usize) {
        let mut rows = Vec::from(std::mem::take(self));
        for row in rows.iter_mut().filter(|row| row.network.is_some()).skip(limit) {
            row.network = None;
        }
        *self = rows.into();
        self.rows_after_merge = self.rows.len();
    }
}

impl From<Vec<Traffic>> for Table {
    fn from(rows: Vec<Traffic>) -> Self {
        let mut table = Self::default();
        rows.into_iter().for_each(|row| table.add(row));
        table
    }
}

impl From<Table> for Vec<Traffic> {
    /// Sorts the largest rows first.
    fn from(table: Table) -> Self {
        let row = |((project, subtree, network), (requests, bytes))| Traffic {
            project,
            subtree,
            network,
            requests,
            bytes,
        };
        let mut rows: Self = table.rows.into_iter().map(row).collect();
        rows.sort_unstable_by_key(|row| Reverse(row.bytes));
        rows
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Window {
    table: Table,
    length: Duration,
}

/// The totals, in a form that can be saved across restarts.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct History {
    previous: Window,
    current: Window,
}

impl History {
    fn advance(&mut self, elapsed: Duration) {
        self.current.length += elapsed;
        if self.current.length >= WINDOW {
            self.previous = std::mem::take(&mut self.current);
        }
    }
}

struct State {
    history: History,
    sampled_at: Instant,
    egress_rate: u64,
}

/// A node's traffic counters.
pub struct Counters {
    state: Mutex<State>,
    bytes_since_sample: AtomicU64,
    clock: Clock,
}

impl Counters {
    pub(crate) fn new(clock: Clock) -> Self {
        Self {
            state: Mutex::new(State {
                history: History::default(),
                sampled_at: clock.instant(),
                egress_rate: 0,
            }),
            bytes_since_sample: AtomicU64::new(0),
            clock,
        }
    }

    pub(crate) fn meter(&self) -> Meter<'_> {
        Meter { counters: self, bytes: 0 }
    }

    /// Copies the totals.
    pub fn history(&self) -> History {
        let mut state = self.state.lock();
        let elapsed = self.clock.instant() - state.sampled_at;
        if elapsed >= RATE_INTERVAL {
            state.egress_rate =
                (self.bytes_since_sample.swap(0, Relaxed) as f64 / elapsed.as_secs_f64()) as u64;
            state.sampled_at += elapsed;
            state.history.advance(elapsed);
        }
        state.history.clone()
    }

    /// Replaces the totals with saved ones.
    pub fn restore(&self, history: History) {
        self.state.lock().history = history;
    }

    /// A report with only the traffic fields set.
    pub fn report(&self) -> Report {
        let History { previous, mut current } = self.history();
        Vec::from(previous.table).into_iter().for_each(|row| current.table.add(row));
        current.table.merge(REPORTED_ROWS);
        Report {
            traffic: current.table.into(),
            traffic_secs: (previous.length + current.length).as_secs().max(1),
            egress_rate: self.state.lock().egress_rate,
            ..Report::default()
        }
    }
}

/// Counts the bytes of one transfer. They affect the egress rate at once, and the totals when recorded.
pub(crate) struct Meter<'a> {
    counters: &'a Counters,
    pub bytes: u64,
}

impl Meter<'_> {
    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        self.counters.bytes_since_sample.fetch_add(bytes as u64, Relaxed);
    }

    /// `project` and `subtree` must come from the assignment, which bounds their number.
    pub fn record(self, project: &str, subtree: &str, client: IpAddr) {
        let row = Traffic {
            project: project.to_owned(),
            subtree: subtree.to_owned(),
            network: Some(client_network(client)),
            requests: 1,
            bytes: self.bytes,
        };
        let table = &mut self.counters.state.lock().history.current.table;
        table.add(row);
        if table.rows.len() > table.rows_after_merge + KEPT_ROWS {
            table.merge(KEPT_ROWS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(counters: &Counters, client: IpAddr, bytes: usize) {
        let mut meter = counters.meter();
        meter.add(bytes);
        meter.record("demo", "", client);
    }

    #[test]
    fn many_networks_keep_exact_totals_in_bounded_rows() {
        let counters = Counters::new(Clock::system());
        record(&counters, [192, 0, 2, 77].into(), 5000);
        for network in 0..10_000 {
            record(&counters, [0x2001, 0xdb8, network, 0, 0, 0, 0, 1].into(), 1);
        }
        assert!(counters.history().current.table.rows.len() <= 2 * KEPT_ROWS + 1);
        let rows = counters.report().traffic;
        assert_eq!(rows.len(), REPORTED_ROWS + 1);
        assert_eq!(rows.iter().map(|row| row.bytes).sum::<u64>(), 15_000);
        assert_eq!((rows[1].network, rows[1].bytes), ("192.0.2.0/24".parse().ok(), 5000));
    }

    #[test]
    fn traffic_expires_after_two_windows() {
        let counters = Counters::new(Clock::system());
        record(&counters, [192, 0, 2, 77].into(), 1);
        for rows in [1, 0] {
            counters.state.lock().history.advance(WINDOW);
            assert_eq!(counters.report().traffic.len(), rows);
        }
    }
}
