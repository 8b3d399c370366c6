//! Lists blocks by [partition](crate::partition), so that repair can skip the partitions that have not changed.

use super::BlockStore;
use crate::key::{KEY_BYTES, Key};
use crate::{BlockError, PackStore};
use stead_event::Cid;

/// Keys read at a time if the next partition is skipped, and if it is not.
const SHORT_PAGE: usize = 512;
const LONG_PAGE: usize = 4096;

impl BlockStore {
    /// A counter for each partition that changes after its blocks do. `None` if the backend does not track changes.
    pub fn partition_versions(&self) -> Option<Vec<u64>> {
        match self.pool() {
            Some(pool) => Some(pool.partition_versions()),
            None => self.packs().map(PackStore::partition_versions),
        }
    }

    /// One page of the blocks in `partitions`, which must be sorted, and the cursor of the next page. A page may be
    /// empty. Blocking.
    pub fn names_in(
        &self,
        partitions: &[u16],
        after: Option<Cid>,
    ) -> Result<(Vec<Cid>, Option<Cid>), BlockError> {
        let wanted = |partition: u16| partitions.binary_search(&partition).is_ok();
        let mut after = after.map(|cid| Key::of(&cid)).transpose()?;
        if let Some(key) = after.filter(|key| !wanted(key.partition())) {
            after = Some(skip(key, partitions));
        }
        let following = after.map_or(0, |key| key.partition() + 2);
        let max = if wanted(following) { LONG_PAGE } else { SHORT_PAGE };
        let keys = self.0.backend.list(after, max)?;
        let next = keys.last().filter(|_| keys.len() == max).map(Key::cid);
        let names = keys.iter().filter(|key| wanted(key.partition()));
        Ok((names.map(Key::cid).collect(), next))
    }
}

/// The greatest key before the next wanted partition. Keys sort by codec first, so that may be in the next codec.
fn skip(key: Key, partitions: &[u16]) -> Key {
    let mut last = [0xff; KEY_BYTES];
    last[..2].copy_from_slice(&key.0[..2]);
    if let Some(next) = partitions.iter().find(|next| **next > key.partition()) {
        last[2..4].copy_from_slice(&((next << 4) - 1).to_be_bytes());
    }
    Key(last)
}

#[cfg(test)]
mod tests {
    use crate::{BlockStore, MemoryBackend, PARTITIONS, partition};
    use bytes::Bytes;
    use std::sync::Arc;
    use stead_event::cids;
    use stead_runtime::{Clock, Rng};

    #[test]
    fn a_listing_by_partition_equals_a_filtered_listing() {
        let (store, rng) =
            (BlockStore::new(Arc::new(MemoryBackend::new(1)), Clock::system()), Rng::seeded(1));
        let codecs = [cids::RAW, cids::DAG_PB, cids::DAG_CBOR];
        let blocks = (0..9000).map(|n| (cids::from_digest(codecs[n % 3], rng.bytes()), Bytes::new()));
        drop(store.append_unsynced(&blocks.collect::<Vec<_>>()).unwrap());
        for step in [1, 2, 700, 4095] {
            let wanted: Vec<u16> = (0..PARTITIONS as u16).step_by(step).collect();
            let (mut listed, mut after) = store.names_in(&wanted, None).unwrap();
            while after.is_some() {
                let page = store.names_in(&wanted, after).unwrap();
                listed.extend(page.0);
                after = page.1;
            }
            let mut expected = store.names(None, usize::MAX).unwrap();
            expected.retain(|cid| wanted.binary_search(&partition(cid)).is_ok());
            assert_eq!(listed, expected);
        }
    }
}
