//! The changes since the last checkpoint, and their encoding as journal records.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

const WRITE: u8 = 1;
const ZERO: u8 = 2;
/// The kind, then the start and end offsets in little-endian order. The data of a write follows.
const HEADER_BYTES: usize = 17;

/// A changed range of bytes.
#[derive(Clone, Debug)]
pub struct Extent {
    /// The offsets in the image.
    pub range: Range<u64>,
    /// `None` means zeros.
    pub data: Option<Bytes>,
    /// The journal record that made the change.
    pub sequence: u64,
}

impl Extent {
    /// An extent that no journal record has yet.
    pub fn new(range: Range<u64>, data: Option<Bytes>) -> Self {
        Self { range, data, sequence: 0 }
    }

    /// The bytes that precede the data in a journal record.
    pub fn header(&self) -> [u8; HEADER_BYTES] {
        let mut header = [if self.data.is_some() { WRITE } else { ZERO }; HEADER_BYTES];
        header[1..9].copy_from_slice(&self.range.start.to_le_bytes());
        header[9..].copy_from_slice(&self.range.end.to_le_bytes());
        header
    }

    /// Returns `None` for an invalid record.
    pub fn decode(sequence: u64, record: &Bytes) -> Option<Self> {
        let (kind, rest) = record.split_first()?;
        let (start, rest) = rest.split_first_chunk()?;
        let (end, rest) = rest.split_first_chunk()?;
        let range = u64::from_le_bytes(*start)..u64::from_le_bytes(*end);
        let data = match *kind {
            _ if range.is_empty() => return None,
            WRITE if rest.len() as u64 == range.end - range.start => Some(record.slice(HEADER_BYTES..)),
            ZERO if rest.is_empty() => None,
            _ => return None,
        };
        Some(Self { range, data, sequence })
    }

    /// The part within `bounds`, which must overlap it.
    pub fn clip(&self, bounds: &Range<u64>) -> Self {
        let range = intersect(&self.range, bounds);
        Self {
            data: self.data.as_ref().map(|data| data.slice(relative(&range, self.range.start))),
            range,
            sequence: self.sequence,
        }
    }
}

/// The offsets in both ranges.
pub fn intersect(a: &Range<u64>, b: &Range<u64>) -> Range<u64> {
    a.start.max(b.start)..a.end.min(b.end)
}

/// A range as indexes into a buffer that starts at offset `base`.
pub fn relative(range: &Range<u64>, base: u64) -> Range<usize> {
    (range.start - base) as usize..(range.end - base) as usize
}

/// Disjoint extents by start offset.
#[derive(Clone, Default)]
pub struct Overlay(BTreeMap<u64, Extent>);

impl Overlay {
    /// Replaces whatever the extent overlaps. It must not be empty.
    pub fn insert(&mut self, extent: Extent) {
        let Range { start, end } = extent.range;
        while let Some((&at, old)) = self.0.range(..end).next_back()
            && old.range.end > start
        {
            let remains =
                [at..start, end..old.range.end].map(|part| (!part.is_empty()).then(|| old.clip(&part)));
            self.0.remove(&at);
            self.0.extend(remains.into_iter().flatten().map(|part| (part.range.start, part)));
        }
        self.0.insert(start, extent);
    }

    /// The parts of extents within `bounds`, in order.
    pub fn within(&self, bounds: Range<u64>) -> impl Iterator<Item = Extent> {
        let before = self.0.range(..bounds.start).next_back();
        let before = before.filter(|(_, extent)| extent.range.end > bounds.start);
        let extents = before.into_iter().chain(self.0.range(bounds.clone()));
        extents.map(move |(_, extent)| extent.clip(&bounds))
    }

    /// Drops the extents that a checkpoint at this sequence number covers.
    pub fn truncate(&mut self, checkpoint: u64) {
        self.0.retain(|_, extent| extent.sequence >= checkpoint);
    }
}

/// Panics unless an accepted journal record encodes to the same bytes.
pub fn fuzz_record(record: &[u8]) {
    if let Some(extent) = Extent::decode(0, &Bytes::copy_from_slice(record)) {
        assert_eq!([&extent.header()[..], &extent.data.clone().unwrap_or_default()].concat(), record);
        Overlay::default().insert(extent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_a_stable_format_and_mutations_never_panic() {
        let record = hex::decode("0105000000000000000700000000000000aabb").unwrap();
        let extent = Extent::decode(0, &record.clone().into()).unwrap();
        assert_eq!((extent.range, extent.data.unwrap().to_vec()), (5..7, vec![0xaa, 0xbb]));
        let rng = stead_runtime::Rng::seeded(1);
        for _ in 0..10_000 {
            let mut mutated = record[..record.len() - rng.below(4) as usize].to_vec();
            mutated[rng.below(16) as usize] = rng.below(9) as u8;
            fuzz_record(&mutated);
        }
    }
}
