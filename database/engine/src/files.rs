//! Local storage: the shared block cache, and unnamed temporary files.

use crate::Error;
use crate::vfs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::Arc;
use stead_block::BlockStore;
use stead_image::tree::Tree;
use stead_module::Host;
use tempfile::SpooledTempFile;

const CACHE_BYTES: usize = 48 << 20;
/// A temporary file moves from memory to the data directory at this size.
const SPOOL_MEMORY_BYTES: usize = 512 << 10;

pub struct Storage {
    pub tree: Arc<Tree>,
    store: BlockStore,
    pub directory: PathBuf,
}

impl Storage {
    pub fn new(host: &Host) -> Arc<Self> {
        let store = host.context().store.clone();
        Arc::new(Self {
            tree: Arc::new(Tree::with_cache(store.clone(), CACHE_BYTES)),
            store,
            directory: host.data().to_owned(),
        })
    }

    /// Fails if the bytes would use the disk's reserve.
    pub fn require_space(&self, bytes: usize) -> Result<(), Error> {
        self.store
            .has_space_for(bytes as u64)
            .then_some(())
            .ok_or_else(Error::disk_full)
    }

    pub fn spool(self: &Arc<Self>) -> Spool {
        Spool {
            storage: self.clone(),
            file: SpooledTempFile::new_in(SPOOL_MEMORY_BYTES, &self.directory),
            size: 0,
        }
    }
}

pub struct Spool {
    storage: Arc<Storage>,
    file: SpooledTempFile,
    size: u64,
}

impl File for Spool {
    fn size(&self) -> u64 {
        self.size
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Error> {
        self.file.seek(SeekFrom::Start(offset))?;
        Ok(self.file.read_exact(buffer)?)
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> Result<(), Error> {
        let end = offset + data.len() as u64;
        if end > self.size && end >> 20 != self.size >> 20 {
            self.storage.require_space(data.len().max(1 << 20))?;
        }
        self.file.seek(SeekFrom::Start(offset))?;
        self.file.write_all(data)?;
        self.size = self.size.max(end);
        Ok(())
    }

    fn truncate(&mut self, size: u64) -> Result<(), Error> {
        self.file.set_len(size)?;
        self.size = size;
        Ok(())
    }
}
