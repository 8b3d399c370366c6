//! Local storage: the shared block cache, and unnamed temporary files.

use crate::Error;
use crate::snapshot::Snapshot;
use crate::state::Image;
use crate::vfs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use stead_block::{BlockError, Written};
use stead_module::Host;
use stead_runtime::{Buffer, Buffers};
use stead_sparse_image::overlay::Overlay;
use stead_sparse_image::tree::{Link, Tree};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const CACHE_BYTES: usize = 48 << 20;
/// A temporary file moves from memory to the data directory at this size.
const SPOOL_MEMORY_BYTES: usize = 512 << 10;
/// The memory that all temporary files of a node may use while its disk is full.
const FULL_DISK_MEMORY_MIB: usize = 64;
/// The same for a rollback journal, which only a writer has. A full batch of Redis commands fits.
const JOURNAL_MEMORY_BYTES: usize = 2 << 20;

pub struct Storage {
    pub tree: Arc<Tree>,
    host: Host,
    pub directory: PathBuf,
    /// One permit for each MiB of [`FULL_DISK_MEMORY_MIB`].
    spool_memory: Arc<Semaphore>,
    /// Every write transaction takes one.
    journal_buffers: Buffers,
}

impl Storage {
    pub fn new(host: &Host) -> Arc<Self> {
        let store = host.context().store.clone();
        Arc::new(Self {
            tree: Arc::new(Tree::with_cache(store, CACHE_BYTES)),
            host: host.clone(),
            directory: host.data().to_owned(),
            spool_memory: Arc::new(Semaphore::new(FULL_DISK_MEMORY_MIB)),
            journal_buffers: Buffers::new(1),
        })
    }

    /// Fails if the bytes would use the disk's reserve.
    pub fn require_space(&self, bytes: usize) -> Result<(), Error> {
        self.host.context().store.has_space_for(bytes as u64).then_some(()).ok_or_else(Error::disk_full)
    }

    /// Like [`Self::require_space`], but lets the node free space first. Blocking.
    pub fn make_space(&self, bytes: usize) -> Result<(), Error> {
        self.require_space(bytes).or_else(|error| {
            let freed =
                tokio::runtime::Handle::current().block_on(self.host.context().make_space(bytes as u64));
            freed.then_some(()).ok_or(error)
        })
    }

    /// Like [`Self::make_space`], for a transaction that frees space.
    pub fn make_space_in_reserve(&self, bytes: usize) -> Result<(), Error> {
        let fits = || self.host.context().space.admits_checkpoint(bytes as u64);
        if fits() {
            return Ok(());
        }
        self.make_space(bytes)
            .or_else(|error| fits().then_some(()).ok_or_else(|| advise(error, "delete fewer rows at a time")))
    }

    /// Stores changes, in the reserve if necessary. GC also uses the reserve, so a refusal is retried after its run.
    pub async fn checkpoint(
        &self,
        root: Option<Link>,
        overlay: Overlay,
    ) -> Result<(Option<Link>, Written), BlockError> {
        let result = self.tree.clone().checkpoint(root, overlay.clone()).await;
        if !matches!(result, Err(BlockError::Full)) {
            return result;
        }
        let context = self.host.context();
        context.make_space(context.space.reserve()).await;
        self.tree.clone().checkpoint(root, overlay).await
    }

    /// A snapshot of a checkpoint that stays readable after the history has dropped it.
    pub fn snapshot(&self, base: Image, end: u64) -> Snapshot {
        let mut snapshot = Snapshot::new(base, end);
        snapshot.guard = self.tree.guard(base.root);
        snapshot
    }

    pub fn spool(self: &Arc<Self>) -> Spool {
        Spool::new(self.clone(), Buffers::new(0).take(), SPOOL_MEMORY_BYTES)
    }

    pub fn rollback_journal(self: &Arc<Self>) -> Spool {
        Spool::new(self.clone(), self.journal_buffers.take(), JOURNAL_MEMORY_BYTES)
    }
}

fn advise(mut error: Error, advice: &str) -> Error {
    error.message = format!("{}; {advice}", error.message);
    error
}

/// A temporary file, which stays in memory while it is small.
pub struct Spool {
    storage: Arc<Storage>,
    content: Content,
    size: u64,
    max_memory_bytes: u64,
    /// Empty unless a full disk has moved the file into memory.
    memory: Vec<OwnedSemaphorePermit>,
}

enum Content {
    Memory(Buffer),
    File(std::fs::File),
}

impl Spool {
    fn new(storage: Arc<Storage>, buffer: Buffer, max_memory_bytes: usize) -> Self {
        Self {
            storage,
            content: Content::Memory(buffer),
            size: 0,
            max_memory_bytes: max_memory_bytes as u64,
            memory: Vec::new(),
        }
    }

    /// Prepares the file to grow to `end`.
    fn reserve(&mut self, end: u64) -> Result<(), Error> {
        let growth = end.saturating_sub(self.size) as usize;
        match &self.content {
            _ if !self.memory.is_empty() => self.keep_in_memory(end)?,
            Content::Memory(buffer) if end > self.max_memory_bytes => {
                self.storage.require_space(buffer.len() + growth.max(1 << 20))?;
                let file = tempfile::tempfile_in(&self.storage.directory)?;
                file.write_all_at(buffer, 0)?;
                self.content = Content::File(file);
            }
            Content::File(_) if end >> 20 > self.size >> 20 => {
                self.storage.require_space(growth.max(1 << 20))?
            }
            _ => {}
        }
        Ok(())
    }

    fn write_at(&mut self, offset: u64, data: &[u8]) -> Result<(), Error> {
        let end = offset + data.len() as u64;
        self.reserve(end)?;
        match &mut self.content {
            Content::File(file) => file.write_all_at(data, offset)?,
            Content::Memory(buffer) => {
                let start = offset as usize;
                if start > buffer.len() {
                    buffer.resize(start, 0);
                }
                let (overwritten, appended) = data.split_at(data.len().min(buffer.len() - start));
                buffer[start..][..overwritten.len()].copy_from_slice(overwritten);
                buffer.extend_from_slice(appended);
            }
        }
        self.size = self.size.max(end);
        Ok(())
    }

    /// Moves the file into memory if it is not there yet, and lets it grow to `end`.
    fn keep_in_memory(&mut self, end: u64) -> Result<(), Error> {
        let mut permits = Vec::new();
        for _ in self.memory.len() as u64..end.max(self.size).div_ceil(1 << 20) {
            let Ok(permit) = self.storage.spool_memory.clone().try_acquire_owned() else {
                let advice =
                    "the statement needs a temporary file, so use fewer rows or export a SQLite file";
                return Err(advise(Error::disk_full(), advice));
            };
            permits.push(permit);
        }
        if self.memory.is_empty() {
            // A pool must not keep a buffer of this size.
            let mut copy = Buffers::new(0).take();
            *copy = vec![0; self.size as usize];
            self.read(0, &mut copy)?;
            self.content = Content::Memory(copy);
        }
        self.memory.extend(permits);
        Ok(())
    }
}

impl File for Spool {
    fn size(&self) -> u64 {
        self.size
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Error> {
        match &self.content {
            Content::File(file) => file.read_exact_at(buffer, offset)?,
            Content::Memory(bytes) => {
                let range = offset as usize..offset as usize + buffer.len();
                buffer
                    .copy_from_slice(bytes.get(range).ok_or(std::io::Error::from(ErrorKind::UnexpectedEof))?);
            }
        }
        Ok(())
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> Result<(), Error> {
        match self.write_at(offset, data) {
            Err(error) if error.is("53100") => {
                self.keep_in_memory(offset + data.len() as u64)?;
                self.write_at(offset, data)
            }
            result => result,
        }
    }

    fn truncate(&mut self, size: u64) -> Result<(), Error> {
        self.reserve(size)?;
        match &mut self.content {
            Content::File(file) => file.set_len(size)?,
            Content::Memory(buffer) => buffer.resize(size as usize, 0),
        }
        self.size = size;
        Ok(())
    }
}
