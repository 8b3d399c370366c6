//! Shared by Stead's own crates. These items are not public API, and can change in any release.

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
