//! Segments of messages, and their reassembly. No I/O.

use crate::mesh::{frame, whole};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The message id of a segment that only measures a link. Real ids start at 1.
pub(super) const PROBE: u64 = 0;

/// The type of a message. The numbers are the message ids of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    Request,
    Reply(u64),
    /// The caller has stopped waiting, so the reply need not be sent.
    Cancel(u64),
}

/// A byte range of an encoded request or reply. A retransmission has the same range.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Segment {
    pub message: u64,
    /// All messages with a lower id are delivered or cancelled.
    pub floor: u64,
    pub kind: Kind,
    /// The length of the message.
    pub total: usize,
    pub offset: usize,
    #[serde(with = "whole::each")]
    pub data: Vec<Bytes>,
}

impl Segment {
    pub fn size(&self) -> usize {
        self.data.iter().map(Bytes::len).sum()
    }
}

/// A segment that does not fit its message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a segment overlaps another or exceeds its message")]
pub(super) struct InvalidSegment;

/// Delivers each message at most once, however often and in whatever order its segments arrive.
#[derive(Default)]
pub(super) struct Assembler {
    floor: u64,
    /// `None` marks a delivered message.
    messages: BTreeMap<u64, Option<Partial>>,
}

#[derive(Default)]
struct Partial {
    total: usize,
    received: usize,
    /// End and data, by offset.
    ranges: BTreeMap<usize, (usize, Vec<Bytes>)>,
}

impl Assembler {
    /// Returns the pieces of the message if this segment completes it.
    pub fn insert(&mut self, segment: Segment) -> Result<Option<Vec<Bytes>>, InvalidSegment> {
        if segment.floor > self.floor {
            self.floor = segment.floor;
            self.messages = self.messages.split_off(&self.floor);
        }
        if segment.message == PROBE || segment.message < self.floor {
            return Ok(None);
        }
        let (offset, size, total) = (segment.offset, segment.size(), segment.total);
        let end = offset.saturating_add(size);
        if total > frame::MAX || end > total {
            return Err(InvalidSegment);
        }
        let entry = self.messages.entry(segment.message);
        let slot = entry.or_insert_with(|| Some(Partial { total, ..Partial::default() }));
        let Some(partial) = slot.as_mut().filter(|partial| !partial.ranges.contains_key(&offset)) else {
            return Ok(None);
        };
        let previous = partial.ranges.range(..end).next_back();
        if partial.total != total || previous.is_some_and(|(_, (end, _))| *end > offset) {
            return Err(InvalidSegment);
        }
        partial.ranges.insert(offset, (end, segment.data));
        partial.received += size;
        let complete = slot.take_if(|partial| partial.received == total);
        Ok(complete.map(|partial| partial.ranges.into_values().flat_map(|(_, data)| data).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn segment(message: u64, floor: u64, offset: usize, data: &[u8]) -> Segment {
        let data = vec![Bytes::copy_from_slice(data)];
        Segment { message, floor, kind: Kind::Request, total: 8, offset, data }
    }

    proptest! {
        #[test]
        fn duplicated_and_reordered_segments_deliver_once(order in prop::collection::vec(0..4_usize, 0..20)) {
            let (mut assembler, text) = (Assembler::default(), b"abcdefgh");
            let delivered: Vec<_> = order
                .into_iter()
                .chain(0..4)
                .filter_map(|index| assembler.insert(segment(1, 1, index * 2, &text[index * 2..][..2])).unwrap())
                .map(|pieces| pieces.concat())
                .collect();
            prop_assert_eq!(delivered, [text]);
        }
    }

    #[test]
    fn the_floor_frees_state_and_rejects_late_duplicates() {
        let mut assembler = Assembler::default();
        assert!(assembler.insert(segment(1, 1, 0, b"abcdefgh")).unwrap().is_some());
        assert_eq!(assembler.insert(segment(2, 1, 0, b"ab")), Ok(None));
        assert_eq!(assembler.insert(segment(PROBE, 3, 0, b"abcdefgh")), Ok(None));
        assert_eq!(assembler.insert(segment(1, 1, 0, b"abcdefgh")), Ok(None));
        assert!(assembler.messages.is_empty());
    }

    #[test]
    fn overlapping_and_oversized_segments_are_rejected() {
        let mut assembler = Assembler::default();
        assert_eq!(assembler.insert(segment(1, 1, 2, b"cdef")), Ok(None));
        for offset in [1, 4, 7, usize::MAX] {
            assert_eq!(assembler.insert(segment(1, 1, offset, b"xx")), Err(InvalidSegment));
        }
        let huge = Segment { total: frame::MAX + 1, ..segment(2, 1, 0, b"ab") };
        assert_eq!(assembler.insert(huge), Err(InvalidSegment));
    }
}
