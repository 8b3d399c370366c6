//! The database file as one connection sees it: a snapshot, and the pages that its transaction has written.
//!
//! A small transaction commits as one journal record. A large one moves its pages into blocks as it runs, and commits as
//! a checkpoint, so its size is not limited by memory.

use crate::files::{Spool, Storage};
use crate::freelist::{self, Header};
use crate::primary::{Head, Primary};
use crate::snapshot::{PAGE, Pages, Snapshot, parts};
use crate::state::Image;
use crate::vfs::{File, Owner};
use crate::{Error, Stamp};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_block::Written;
use stead_journal::MAX_RECORD_BYTES;
use stead_sparse_image::overlay::Extent;
use tokio::runtime::Handle;

const SPILL_PAGES: usize = 2048;
/// Free pages leave the image when they have grown by this much, and by a sixteenth of the database.
const TRIM_BYTES: u64 = 4 << 20;
/// SQLite increments this field of the file header in each commit, and restores it in a rollback.
const CHANGE_COUNTER: Range<usize> = 24..28;

pub struct View {
    pub storage: Arc<Storage>,
    /// `None` for a past state, which is read-only.
    pub primary: Option<Arc<Primary>>,
    pub head: Head,
    /// Whether the connection holds the write lock, and `head` is the latest state.
    pub writable: bool,
    /// Set when SQLite has asked to write in vain.
    pub wants_write: bool,
    /// Whether the request also looks its keys up in the memtable.
    pub reads_memtable: bool,
    /// The first I/O error. The connection must not be used after one.
    pub failure: Option<Error>,
    /// The reads that an [inline](crate::inline) request has left. `None` for other requests.
    pub read_budget: Option<u32>,
    /// See [`Context::on_commit`](crate::Context::on_commit).
    pub on_commit: Option<Box<dyn FnOnce(u64) + Send>>,
    size: u64,
    dirty: Pages,
    spilled: Option<Spilled>,
}

struct Spilled {
    snapshot: Snapshot,
    /// Protects the new blocks from GC.
    pins: Vec<Arc<Written>>,
}

impl View {
    pub fn new(storage: Arc<Storage>, primary: Option<Arc<Primary>>, head: Head) -> Self {
        let size = head.snapshot.size;
        Self {
            storage,
            primary,
            head,
            writable: false,
            wants_write: false,
            reads_memtable: false,
            failure: None,
            read_budget: None,
            on_commit: None,
            size,
            dirty: Pages::new(),
            spilled: None,
        }
    }

    /// Moves to the latest state, and drops uncommitted pages. SQLite must have no transaction open.
    pub fn refresh(&mut self) {
        if let Some(primary) = &self.primary {
            self.head = primary.head();
        }
        (self.size, self.dirty, self.spilled) = (self.head.snapshot.size, Pages::new(), None);
    }

    /// An idle connection must keep neither the pages nor the blocks of an old snapshot.
    pub fn release(&mut self) {
        if self.primary.is_some() {
            self.head = Head::default();
        }
    }

    /// Reads for an inline request. Returns `None` if that would block, or exceed the request's budget.
    pub fn read_inline(&mut self, offset: u64, buffer: &mut [u8]) -> Option<()> {
        for (offset, range) in parts(offset, buffer.len()) {
            self.read_budget = Some(self.read_budget?.checked_sub(1)?);
            let snapshot = &self.head.snapshot;
            snapshot.read_cached(&self.storage.tree, offset, &mut buffer[range])?;
        }
        Some(())
    }

    pub fn is_latest(&self) -> bool {
        self.primary.as_ref().is_some_and(|primary| primary.version() == self.head.version)
    }

    pub fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || self.spilled.is_some()
    }

    /// The state that the request sees.
    pub fn stamp(&self) -> Stamp {
        match self.reads_memtable {
            true => self.head.latest(),
            false => Stamp::new(self.head.version, self.head.snapshot.end),
        }
    }

    fn writer(&self) -> Result<Arc<Primary>, Error> {
        let primary = self.primary.clone().filter(|_| self.writable);
        primary.ok_or_else(|| Error::internal("SQLite wrote without the write lock"))
    }

    /// The blocks that the transaction has stored, on top of a checkpoint of all earlier ones.
    fn take_spilled(&mut self, primary: &Primary) -> Result<Spilled, Error> {
        if let Some(spilled) = self.spilled.take() {
            return Ok(spilled);
        }
        Handle::current().block_on(primary.checkpoint())?;
        Ok(Spilled { snapshot: primary.head().snapshot, pins: Vec::new() })
    }

    /// Moves the dirty pages into blocks, and returns the image that results.
    fn spill(&mut self) -> Result<Image, Error> {
        let (primary, runtime) = (self.writer()?, Handle::current());
        let mut spilled = self.take_spilled(&primary)?;
        self.storage.make_space(self.dirty.len() * PAGE as usize)?;
        spilled.snapshot.advance(self.size, std::mem::take(&mut self.dirty));
        let store = self.storage.tree.clone().store(spilled.snapshot.base.root, spilled.snapshot.overlay());
        let (root, pins) = runtime.block_on(store)?;
        let image = Image { size: self.size, root };
        spilled.snapshot = Snapshot::new(image, 0);
        spilled.pins.push(Arc::new(pins));
        self.spilled = Some(spilled);
        Ok(image)
    }

    /// Whether the transaction has shrunk the data, and either much space is unused or the disk is full.
    fn should_trim(&self, primary: &Primary, [free_before, free]: [u64; 2]) -> bool {
        let trimmed = primary.trimmed_bytes.fetch_min(free, Ordering::Relaxed);
        let has_shrunk = self.size > 0 && self.size + free_before < self.head.snapshot.size + free;
        has_shrunk
            && (free >= trimmed + TRIM_BYTES.max(self.size / 16)
                || self.storage.require_space(primary.space_for(self.dirty.len())).is_err())
    }

    /// Commits as a checkpoint without the unused pages. Unlike a journal record, that works on a full disk.
    fn commit_trimmed(&mut self, primary: &Primary, header: &Header) -> Result<(), Error> {
        let (size, runtime) = (self.size, Handle::current());
        let unused = freelist::unused(&mut |offset, bytes| self.read(offset, bytes).map(drop), size, header)?;
        let Spilled { mut snapshot, mut pins } = self.take_spilled(primary)?;
        self.storage.make_space_in_reserve(self.dirty.len() * PAGE as usize)?;
        snapshot.advance(self.size, std::mem::take(&mut self.dirty));
        let mut overlay = snapshot.overlay();
        for range in unused.into_iter().filter_map(freelist::whole_pages) {
            overlay.insert(Extent::new(range, None));
        }
        let (root, written) = runtime.block_on(self.storage.checkpoint(snapshot.base.root, overlay))?;
        pins.push(Arc::new(written));
        runtime.block_on(primary.commit_image(Image { size: self.size, root }, &pins))?;
        primary.trimmed_bytes.store(freelist::free_bytes(header), Ordering::Relaxed);
        Ok(())
    }

    /// Publishes the transaction that SQLite has just ended, unless it was rolled back. Returns whether it did.
    pub fn commit(&mut self) -> Result<bool, Error> {
        if !self.is_dirty() {
            return Ok(false);
        }
        let (primary, tree) = (self.writer()?, self.storage.tree.clone());
        let (mut before, mut after): (Header, Header) = ([0; _], [0; _]);
        self.head.snapshot.read(&tree, 0, &mut before)?;
        if self.size > 0 {
            self.read(0, &mut after)?;
        }
        if before[CHANGE_COUNTER] == after[CHANGE_COUNTER] {
            self.refresh();
            return Ok(false);
        }
        if self.size > self.head.snapshot.size {
            primary.databases.check_quota(self.size - self.head.snapshot.size)?;
        }
        if self.should_trim(&primary, [&before, &after].map(freelist::free_bytes)) {
            self.commit_trimmed(&primary, &after)?;
            self.refresh();
            return Ok(true);
        }
        let record = match self.spilled {
            None => Some(self.head.snapshot.encode(&tree, primary.now(), self.size, &self.dirty)?),
            Some(_) => None,
        };
        match record.filter(|record| record.len() <= MAX_RECORD_BYTES) {
            Some(record) => {
                primary.make_space(self.dirty.len())?;
                if let Some(on_commit) = self.on_commit.take() {
                    on_commit(self.head.version + 1);
                }
                primary.append(record, self.size, std::mem::take(&mut self.dirty))?;
            }
            None => {
                let image = self.spill()?;
                let pins = self.spilled.as_ref().map_or(&[][..], |spilled| &spilled.pins);
                Handle::current().block_on(primary.commit_image(image, pins))?;
            }
        }
        self.refresh();
        Ok(true)
    }
}

impl Owner for View {
    fn temporary_file(&self, is_journal: bool) -> Option<Spool> {
        Some(match is_journal {
            true => self.storage.rollback_journal(),
            false => self.storage.spool(),
        })
    }

    fn begin_write(&mut self) -> bool {
        self.wants_write |= !self.writable;
        self.writable
    }

    fn fail(&mut self, error: Error) {
        self.failure.get_or_insert(error);
    }
}

impl File for View {
    fn size(&self) -> u64 {
        self.size
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Error> {
        let below = self.spilled.as_ref().map_or(&self.head.snapshot, |spilled| &spilled.snapshot);
        below.read_through(&self.storage.tree, &self.dirty, offset, buffer)
    }

    fn try_read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<bool, Error> {
        match self.read_budget {
            Some(_) => Ok(self.read_inline(offset, buffer).is_some()),
            None => self.read(offset, buffer).map(|()| true),
        }
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> Result<(), Error> {
        self.writer()?;
        let below = self.spilled.as_ref().map_or(&self.head.snapshot, |spilled| &spilled.snapshot);
        below.write(&self.storage.tree, &mut self.dirty, offset, data)?;
        self.size = self.size.max(offset + data.len() as u64);
        if self.dirty.len() >= SPILL_PAGES {
            self.spill()?;
        }
        Ok(())
    }

    fn truncate(&mut self, size: u64) -> Result<(), Error> {
        self.writer()?;
        self.size = size;
        Ok(())
    }
}
