//! An open backup: a block store and a catalog of manifests.

use crate::walk::read;
use crate::{BackupError, Catalog, Result, Snapshot};
use bytes::Bytes;
use stead_block::{Block, BlockStore};
use stead_event::Cid;

/// An open backup.
pub struct Repository {
    /// For messages.
    pub(crate) name: String,
    pub(crate) store: BlockStore,
    pub(crate) catalog: Box<dyn Catalog>,
}

impl Repository {
    /// A backup on any storage. The caller must exclude other writers.
    pub fn new(name: String, store: BlockStore, catalog: Box<dyn Catalog>) -> Self {
        Self { name, store, catalog }
    }

    /// The blocks of all snapshots.
    pub fn blocks(&self) -> &BlockStore {
        &self.store
    }

    /// Numbers of all snapshots, oldest first.
    pub fn numbers(&self) -> Result<Vec<u64>> {
        let mut numbers = self.catalog.numbers()?;
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Number of the newest snapshot.
    pub fn latest(&self) -> Result<u64> {
        let none = || format!("{} holds no snapshot: no backup into it has finished", self.name);
        self.numbers()?.pop().ok_or_else(|| BackupError::Damaged(none()))
    }

    /// Reads a manifest and checks its checksum.
    pub fn snapshot(&self, number: u64) -> Result<Snapshot> {
        let absent = || BackupError::Refused(format!("{} has no snapshot {number}", self.name));
        let file = self.catalog.read(number)?.ok_or_else(absent)?;
        let snapshot = Snapshot::decode(&file).filter(|snapshot| snapshot.number == number);
        snapshot.ok_or_else(|| {
            BackupError::Damaged(format!(
                "the manifest of snapshot {number} in {} fails its checksum",
                self.name
            ))
        })
    }

    /// Makes all blocks durable, then publishes the manifest.
    pub(crate) fn commit(&self, snapshot: &Snapshot) -> Result<()> {
        self.store.close()?;
        self.catalog.write(snapshot.number, &snapshot.encode()?)
    }

    pub(crate) fn put(&self, bytes: Vec<u8>) -> Result<Cid> {
        let block = Block::raw(bytes.into());
        self.store.local_writer().write_blocking(&block)?;
        Ok(block.cid)
    }

    /// Reads a block without which a snapshot is unusable.
    pub(crate) fn require(&self, cid: &Cid, part: &str) -> Result<Bytes> {
        let damaged = || BackupError::Damaged(format!("block {cid} of the {part} is missing or damaged"));
        read(&self.store, cid)?.ok_or_else(damaged)
    }

    /// Passes every block below `root` to `each`. Returns false if one is missing or damaged.
    pub fn read_tree(&self, root: Cid, mut each: impl FnMut(Block) -> Result<()>) -> Result<bool> {
        let mut load = |cid: &Cid| {
            let bytes = read(&self.store, cid)?;
            bytes.clone().map(|bytes| each(Block { cid: *cid, bytes })).transpose()?;
            Ok(bytes)
        };
        let roots = [crate::Root { cid: root, name: String::new(), partial: false }];
        Ok(crate::walk::walk(&roots, |batch| batch.iter().map(&mut load).collect())?.is_empty())
    }
}
