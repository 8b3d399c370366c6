//! The sender's model of one link connection: backlog, speed and stall detection. No I/O.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The smallest and largest segment. Messages up to the smallest size bypass the queues.
pub(super) const SEGMENT_BYTES: (usize, usize) = (16 * 1024, 128 * 1024);
/// The target transmission time of a segment, in seconds.
const SEGMENT_SECONDS: f64 = 0.01;
/// The backlog that keeps a link busy between acknowledgements, in addition to two round trips.
const WINDOW: Duration = Duration::from_millis(100);
/// Maximum segments in flight. It leaves most QUIC streams to small messages.
const MAX_IN_FLIGHT: usize = 48;
/// The delay, beyond the expected one, after which a link is stalled. It is well below Raft's election timeout. A false
/// alarm only duplicates the segments in flight.
const STALL: Duration = Duration::from_millis(200);
/// After a stall, small messages prefer other links for this long.
const HOLD_DOWN: Duration = Duration::from_secs(10);
/// The initial speed sample: bytes and seconds. Its weight keeps the first burst from inflating the estimate.
const PRIOR: (f64, f64) = (50_000.0, 0.05);
/// The weight that earlier samples keep when one is added.
const DECAY: f64 = 0.96;
/// The longest sample, so that an outage does not dominate the estimate.
const MAX_SAMPLE: Duration = Duration::from_secs(1);

/// A byte range of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub message: u64,
    pub offset: usize,
    pub size: usize,
}

/// A segment that is not acknowledged yet.
pub(super) struct InFlight {
    pub range: Range,
    pub sent: Instant,
    /// Whether its message is long enough to measure bandwidth rather than latency.
    pub is_sample: bool,
}

pub(super) struct Path {
    pub in_flight: BTreeMap<u64, InFlight>,
    backlog: usize,
    /// The last acknowledgement, or the end of an idle period.
    progress: Instant,
    pub stalled_since: Option<Instant>,
    last_stall: Option<Instant>,
    rtt: Duration,
    min_rtt: Duration,
    /// Decaying sums of acknowledged bytes and of the seconds that they took.
    samples: (f64, f64),
    last_sample: Option<Instant>,
}

impl Path {
    pub fn new(rtt: Duration, now: Instant) -> Self {
        Self {
            in_flight: BTreeMap::new(),
            backlog: 0,
            progress: now,
            stalled_since: None,
            last_stall: None,
            rtt,
            min_rtt: rtt,
            samples: PRIOR,
            last_sample: None,
        }
    }

    fn speed(&self) -> f64 {
        (self.samples.0 / self.samples.1.max(1e-6)).max(1000.0)
    }

    fn time_for(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.speed())
    }

    /// Bytes per second; `None` before the first large message.
    pub fn measured_speed(&self) -> Option<u64> {
        self.last_sample.map(|_| self.speed() as u64)
    }

    pub fn segment_size(&self) -> usize {
        ((self.speed() * SEGMENT_SECONDS) as usize).clamp(SEGMENT_BYTES.0, SEGMENT_BYTES.1)
    }

    /// The time until a segment that is sent now would arrive.
    pub fn finish_time(&self) -> Duration {
        self.time_for(self.backlog + self.segment_size()) + self.min_rtt / 2
    }

    /// Orders links for small messages, best first.
    pub fn latency_rank(&self, now: Instant) -> (bool, Duration) {
        (self.last_stall.is_some_and(|stall| now - stall < HOLD_DOWN), self.rtt)
    }

    pub fn has_room(&self) -> bool {
        let count = self.in_flight.len();
        count < 2 || (count < MAX_IN_FLIGHT && self.time_for(self.backlog) < WINDOW + self.min_rtt * 2)
    }

    pub fn send(&mut self, id: u64, segment: InFlight) {
        if self.in_flight.is_empty() {
            self.progress = segment.sent;
        }
        self.backlog += segment.range.size;
        self.in_flight.insert(id, segment);
    }

    pub fn acknowledge(&mut self, id: u64, rtt: Duration, now: Instant) -> Option<Range> {
        let segment = self.in_flight.remove(&id)?;
        self.backlog -= segment.range.size;
        (self.progress, self.stalled_since) = (now, None);
        (self.rtt, self.min_rtt) = (rtt, self.min_rtt.min(rtt));
        if segment.is_sample {
            let start = self.last_sample.map_or(segment.sent, |last| last.max(segment.sent));
            self.samples.0 = self.samples.0 * DECAY + segment.range.size as f64;
            self.samples.1 = self.samples.1 * DECAY + (now - start).min(MAX_SAMPLE).as_secs_f64();
            self.last_sample = Some(now);
        }
        Some(segment.range)
    }

    /// Returns true once when acknowledgements become overdue. The next acknowledgement ends the stall.
    pub fn detect_stall(&mut self, now: Instant) -> bool {
        let Some(oldest) = self.in_flight.values().next() else {
            return false;
        };
        let expected = self.rtt + self.time_for(oldest.range.size);
        let is_new = self.stalled_since.is_none() && now - self.progress > STALL + expected * 2;
        if is_new {
            (self.stalled_since, self.last_stall) = (Some(now), Some(now));
        }
        is_new
    }
}
