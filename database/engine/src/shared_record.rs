//! Joins the transactions that commit before one sync into one journal record.
//!
//! Ranges apply in order, so their concatenation is an ordinary record with the last transaction's time and size. No
//! transaction is acknowledged before that time, so a past state misses none that a client has seen.

use crate::snapshot::HEADER_BYTES;

const MAX_BYTES: usize = 256 << 10;

/// The last record, until someone needs it in the journal.
#[derive(Default)]
pub struct SharedRecord {
    bytes: Vec<u8>,
    /// A replay would miss that the pages after the smaller size have become zeros.
    shrinks: bool,
}

impl SharedRecord {
    /// `shrinks` tells whether the transaction has made the file smaller.
    pub fn new(bytes: Vec<u8>, shrinks: bool) -> Self {
        Self { bytes, shrinks }
    }

    /// Adds the next transaction. Returns false if that needs a record of its own.
    pub fn join(&mut self, next: &Self) -> bool {
        let fits = !self.bytes.is_empty() && self.bytes.len() + next.bytes.len() <= MAX_BYTES;
        if !fits || self.shrinks || next.shrinks {
            return false;
        }
        let (header, ranges) = next.bytes.split_at(HEADER_BYTES);
        self.bytes[..HEADER_BYTES].copy_from_slice(header);
        self.bytes.extend_from_slice(ranges);
        true
    }

    pub fn take(&mut self) -> Option<Vec<u8>> {
        Some(std::mem::take(&mut self.bytes)).filter(|bytes| !bytes.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memtable::replay;
    use crate::snapshot::{PAGE, Pages, Snapshot};
    use bytes::Bytes;
    use std::sync::Arc;
    use stead_block::{BlockStore, MemoryBackend};
    use stead_event::Timestamp;
    use stead_runtime::{Clock, Rng};
    use stead_sparse_image::tree::Tree;

    #[test]
    fn joined_records_replay_to_the_same_file_as_it_grows_and_shrinks() {
        let store = BlockStore::new(Arc::new(MemoryBackend::new(1 << 20)), Clock::system());
        let (tree, rng) = (Arc::new(Tree::new(store)), Rng::seeded(3));
        let content = |snapshot: &Snapshot| {
            let mut content = vec![1; snapshot.size as usize];
            snapshot.read_through(&tree, &Pages::new(), 0, &mut content).unwrap();
            content
        };
        let (mut primary, mut replica) = (Snapshot::default(), Snapshot::default());
        let mut shared = SharedRecord::default();
        for _ in 0..300 {
            let [size, page, start] = rng.bytes().map(u64::from);
            let (size, mut pages) = ((size % 4 + 1) * PAGE, Pages::new());
            let offset = page % (size / PAGE) * PAGE + start;
            primary.write(&tree, &mut pages, offset, &rng.bytes::<70>()).unwrap();
            let bytes = primary.encode(&tree, Timestamp::default(), size, &pages).unwrap();
            let next = SharedRecord::new(bytes, size < primary.size);
            if !shared.join(&next) {
                let records = Vec::from_iter(std::mem::replace(&mut shared, next).take().map(Bytes::from));
                replica = replay(&tree, replica, &records).unwrap();
                assert_eq!(content(&replica), content(&primary));
            }
            primary.advance(size, pages);
        }
        assert!((50..250).contains(&replica.end));
    }
}
