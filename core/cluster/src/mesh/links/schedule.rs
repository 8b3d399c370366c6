//! Splits messages into segments, and assigns each to the link that will deliver it first. No I/O.
//!
//! A link takes only a short backlog, so faster links take more segments. The segments of a stalled or closed link
//! are retransmitted on the others.

use super::path::{InFlight, Path, Range, SEGMENT_BYTES};
use super::segment::{Kind, PROBE, Segment};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// Messages of at least this size measure the speed of links.
const SAMPLE_BYTES: usize = 256 * 1024;

/// The queue of a large message. Queues take turns, so block transfers do not hold up log entries or each other.
#[derive(Clone, Copy)]
pub(super) enum Class {
    BlockWrite,
    BlockRead,
    Other,
}

struct Message {
    kind: Kind,
    pieces: Vec<Bytes>,
    total: usize,
    /// The length of the prefix that is split into segments.
    assigned: usize,
    /// The offsets of segments without an acknowledgement.
    unacknowledged: BTreeSet<usize>,
}

impl Message {
    fn split_off(&mut self, message: u64, limit: usize) -> Range {
        let (offset, size) = (self.assigned, limit.min(self.total - self.assigned));
        self.assigned += size;
        self.unacknowledged.insert(offset);
        Range { message, offset, size }
    }

    fn slice(&self, range: Range) -> Vec<Bytes> {
        let mut position = 0;
        let overlaps = self.pieces.iter().filter_map(|piece| {
            let start = position;
            position += piece.len();
            let (from, to) = (range.offset.max(start), (range.offset + range.size).min(position));
            (from < to).then(|| piece.slice(from - start..to - start))
        });
        overlaps.collect()
    }
}

/// A segment to send.
pub(super) struct Transmit {
    pub path: usize,
    pub id: u64,
    pub segment: Segment,
}

#[derive(Default)]
pub(super) struct Scheduler {
    pub paths: BTreeMap<usize, Path>,
    messages: BTreeMap<u64, Message>,
    small: VecDeque<Range>,
    retransmits: VecDeque<Range>,
    queues: [VecDeque<u64>; 3],
    turn: usize,
    last_message: u64,
    last_transmit: u64,
}

impl Scheduler {
    /// Queues a message and returns its id.
    pub fn push(&mut self, pieces: Vec<Bytes>, kind: Kind, class: Class) -> u64 {
        self.last_message += 1;
        let (id, total) = (self.last_message, pieces.iter().map(Bytes::len).sum());
        let mut message = Message { kind, pieces, total, assigned: 0, unacknowledged: BTreeSet::new() };
        match total <= SEGMENT_BYTES.0 {
            true => self.small.push_back(message.split_off(id, total)),
            false => self.queues[class as usize].push_back(id),
        }
        self.messages.insert(id, message);
        id
    }

    /// Stops sending a message. It may still be delivered.
    pub fn cancel(&mut self, message: u64) {
        self.messages.remove(&message);
    }

    pub fn cancel_reply(&mut self, request: u64) {
        self.messages.retain(|_, message| message.kind != Kind::Reply(request));
    }

    pub fn remove_path(&mut self, path: usize) {
        if let Some(path) = self.paths.remove(&path) {
            self.requeue(path.in_flight.values().map(|segment| segment.range).collect());
        }
    }

    pub fn acknowledge(&mut self, path: usize, id: u64, rtt: Duration, now: Instant) {
        let range = self.paths.get_mut(&path).and_then(|path| path.acknowledge(id, rtt, now));
        if let Some(range) = range
            && let Some(message) = self.messages.get_mut(&range.message)
        {
            message.unacknowledged.remove(&range.offset);
            if message.assigned == message.total && message.unacknowledged.is_empty() {
                self.messages.remove(&range.message);
            }
        }
    }

    /// Whether [`Self::poll`] must be called again soon, to detect stalls.
    pub fn needs_timer(&self) -> bool {
        self.usable().any(|(_, path)| !path.in_flight.is_empty())
    }

    /// Detects stalls, and returns the segments to send now.
    pub fn poll(&mut self, now: Instant) -> Vec<Transmit> {
        let mut overdue = Vec::new();
        for path in self.paths.values_mut() {
            if path.detect_stall(now) {
                overdue.extend(path.in_flight.values().map(|segment| segment.range));
            }
        }
        self.requeue(overdue);
        let mut transmits = Vec::new();
        if let Some(path) = self.best(|path| path.latency_rank(now)) {
            while let Some(range) = self.small.pop_front() {
                transmits.extend(self.transmit(path, range, false, now));
            }
        }
        let mut sample = None;
        while let Some(path) = self.best(Path::finish_time).filter(|path| self.paths[path].has_room())
            && let Some(range) = self.next_range(self.paths[&path].segment_size())
        {
            if let Some(transmit) = self.transmit(path, range, false, now) {
                sample = sample.or((transmit.segment.total >= SAMPLE_BYTES).then_some(range.message));
                transmits.push(transmit);
            }
        }
        // A link that seems too slow gets no segments, so padding must correct its estimate.
        if let Some(message) = sample {
            let idle = self.usable().filter(|(_, path)| path.in_flight.is_empty());
            for (path, size) in Vec::from_iter(idle.map(|(id, path)| (id, path.segment_size()))) {
                transmits.extend(self.transmit(path, Range { message, offset: 0, size }, true, now));
            }
        }
        transmits
    }

    fn usable(&self) -> impl Iterator<Item = (usize, &Path)> {
        let paths = self.paths.iter().map(|(id, path)| (*id, path));
        paths.filter(|(_, path)| path.stalled_since.is_none())
    }

    fn best<K: Ord>(&self, cost: impl Fn(&Path) -> K) -> Option<usize> {
        self.usable().min_by_key(|(_, path)| cost(path)).map(|(id, _)| id)
    }

    fn requeue(&mut self, ranges: Vec<Range>) {
        for range in ranges {
            match self.messages.get(&range.message) {
                Some(message) if message.total <= SEGMENT_BYTES.0 => self.small.push_back(range),
                Some(_) => self.retransmits.push_back(range),
                None => {}
            }
        }
    }

    fn next_range(&mut self, limit: usize) -> Option<Range> {
        if let Some(range) = self.retransmits.pop_front() {
            return Some(range);
        }
        for _ in 0..self.queues.len() {
            self.turn = (self.turn + 1) % self.queues.len();
            let queue = &mut self.queues[self.turn];
            while let Some(&id) = queue.front() {
                match self.messages.get_mut(&id) {
                    Some(message) if message.assigned < message.total => {
                        return Some(message.split_off(id, limit));
                    }
                    _ => _ = queue.pop_front(),
                }
            }
        }
        None
    }

    /// Returns `None` if the range was acknowledged or cancelled while it was queued.
    fn transmit(&mut self, path: usize, mut range: Range, is_probe: bool, now: Instant) -> Option<Transmit> {
        let message = self.messages.get(&range.message)?;
        if is_probe {
            range.message = PROBE;
        } else if !message.unacknowledged.contains(&range.offset) {
            return None;
        }
        let segment = Segment {
            message: range.message,
            floor: *self.messages.keys().next()?,
            kind: message.kind,
            total: message.total,
            offset: range.offset,
            data: message.slice(range),
        };
        self.last_transmit += 1;
        let (id, is_sample) = (self.last_transmit, message.total >= SAMPLE_BYTES);
        self.paths.get_mut(&path)?.send(id, InFlight { range, sent: now, is_sample });
        Some(Transmit { path, id, segment })
    }
}
