//! Released method names, kept for compatibility.

use super::{BlockStore, BlockWriter, Evicted};
use crate::{BlockError, Directory, Emptied, PackStore, Replicator};
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_event::Cid;

impl BlockStore {
    /// Alias of [`Self::set_replicator`].
    pub fn set_elsewhere(&self, replicator: Arc<dyn Replicator>) {
        self.set_replicator(replicator);
    }

    /// Alias of [`Self::or_fetch`].
    pub async fn or_elsewhere(
        &self,
        cid: &Cid,
        local: Result<Bytes, BlockError>,
    ) -> Result<Bytes, BlockError> {
        self.or_fetch(cid, local).await
    }

    /// Alias of [`Self::read_local`].
    pub fn read_here(&self, cid: &Cid) -> Result<Bytes, BlockError> {
        self.read_local(cid)
    }

    /// Alias of [`Self::has_local`].
    pub fn has_here(&self, cid: &Cid) -> Result<bool, BlockError> {
        self.has_local(cid)
    }

    /// Alias of [`Self::local_writer`].
    pub fn writer_here(&self) -> BlockWriter {
        self.local_writer()
    }

    /// Alias of [`Self::evict`].
    pub fn give_up(&self, cids: &[Cid]) -> Result<Evicted, BlockError> {
        self.evict(cids)
    }

    /// Alias of [`Self::space`].
    pub fn room(&self) -> (u64, u64) {
        self.space()
    }

    /// Alias of [`PackStore::capacity`].
    pub fn capacity(packs: &Path, more: &[PathBuf]) -> u64 {
        PackStore::capacity(packs, more)
    }

    /// Calls [`PackStore::directories`]. Other backends have none.
    pub fn directories(&self) -> Vec<Directory> {
        match self.pool() {
            Some(pool) => pool.directories(),
            None => self.packs().map(PackStore::directories).unwrap_or_default(),
        }
    }

    /// Calls [`PackStore::empty_directory`]. Fails on other backends.
    pub fn empty_directory(
        &self,
        path: &Path,
        progress: impl FnMut(u64, u64),
    ) -> Result<Emptied, BlockError> {
        let packs = self.packs().ok_or_else(|| BlockError::Directory {
            path: path.to_owned(),
            why: format!("the {} backend has no block directories", self.properties().name),
        })?;
        packs.empty_directory(path, progress)
    }
}
