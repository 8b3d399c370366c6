//! Partially stored DAGs, whose missing blocks GC must not report as lost.

use std::collections::HashSet;
use stead_block::{BlockStore, ipld};
use stead_event::{Cid, cids};

/// The blocks that these DAGs link to and the store lacks.
pub fn missing_blocks(store: &BlockStore, roots: &[Cid]) -> HashSet<Cid> {
    let mut seen: HashSet<Cid> = roots.iter().copied().collect();
    let mut ahead = roots.to_vec();
    let mut absent = HashSet::new();
    while let Some(cid) = ahead.pop() {
        let bytes = match ipld::inline(&cid) {
            Some(bytes) => bytes,
            None if !store.contains(&cid) => {
                absent.insert(cid);
                continue;
            }
            None if cid.codec() == cids::RAW => continue,
            None => store.read(&cid).unwrap_or_default(),
        };
        let links = ipld::links(&cid, &bytes).unwrap_or_default();
        ahead.extend(links.into_iter().filter(|link| seen.insert(*link)));
    }
    absent
}
