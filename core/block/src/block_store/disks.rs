//! Operations that apply only to backends on local disks.

use super::BlockStore;
use crate::key::Key;
use crate::pool::Pool;
use crate::{BlockError, Directory, PackStore};
use std::any::Any;
use stead_event::Cid;

impl BlockStore {
    /// Disk and pack administration, if the backend is a [`PackStore`].
    pub fn packs(&self) -> Option<&PackStore> {
        match self.pool() {
            Some(pool) => Some(pool.system_packs()),
            None => (&*self.0.backend as &dyn Any).downcast_ref(),
        }
    }

    pub(crate) fn pool(&self) -> Option<&Pool> {
        (&*self.0.backend as &dyn Any).downcast_ref()
    }

    fn has_pool(&self) -> bool {
        self.pool().is_some_and(|pool| pool.layout().is_some())
    }

    /// Whether the store has a pool that is too full to protect `bytes` more. Blocks that travel in the log cannot be
    /// refused later, so their writers ask first.
    pub fn is_pool_full(&self, bytes: u64) -> bool {
        self.has_pool() && !self.has_space_for(bytes)
    }

    /// Refuses an imported block that the store's pool cannot protect, because shards use its codec.
    pub fn check_codec(&self, cid: &Cid) -> Result<(), BlockError> {
        if self.has_pool() && Key::of(cid)?.is_shard() {
            return Err(BlockError::Unsupported(*cid));
        }
        Ok(())
    }

    /// The block directories, including those of a pool's disks. Other backends have none.
    pub fn directories(&self) -> Vec<Directory> {
        match self.pool() {
            Some(pool) => pool.directories(),
            None => self.packs().map(PackStore::directory).into_iter().collect(),
        }
    }
}
