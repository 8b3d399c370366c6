//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub mod hash;

pub use crate::block_store::reclaim_guarded;
pub use crate::pool::{Disk, Layout, MAX_PARITY, Pass, Pool, Repair};

/// Whether the store has a pool that is too full to protect `bytes` more. Blocks that travel in the log cannot be
/// refused later, so their writers ask first.
pub fn is_pool_full(store: &crate::BlockStore, bytes: u64) -> bool {
    has_pool(store) && !store.has_space_for(bytes)
}

/// Refuses an imported block that the store's pool cannot protect, because shards use its codec.
pub fn check_codec(store: &crate::BlockStore, cid: &stead_event::Cid) -> Result<(), crate::BlockError> {
    if has_pool(store) && crate::key::Key::of(cid)?.is_shard() {
        return Err(crate::BlockError::Unsupported(*cid));
    }
    Ok(())
}

fn has_pool(store: &crate::BlockStore) -> bool {
    store.pool().is_some_and(|pool| pool.layout().is_some())
}

/// The content of a UnixFS file, leaf by leaf. Blocking.
pub fn file_blocks(
    store: &crate::BlockStore,
    root: stead_event::Cid,
    size: u64,
) -> impl Iterator<Item = std::io::Result<bytes::Bytes>> {
    let leaves = crate::unixfs::Leaves::new(|cid: &stead_event::Cid| store.read(cid), root, size, None);
    leaves.map(|leaf| {
        leaf.and_then(|leaf| store.read(&leaf.cid))
            .map_err(std::io::Error::other)
    })
}
