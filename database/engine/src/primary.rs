//! The state of a database on its primary: the latest snapshot, the write lock and the journal.
//!
//! A transaction releases the write lock before its record is durable, so concurrent commits share one sync. Every
//! response therefore waits for the records that its request saw.

use crate::backend::Backend;
use crate::memtable::{Admission, Memtable};
use crate::queue::Queue;
use crate::reservation::Scores;
use crate::serials::Uncommitted;
use crate::shared_record::SharedRecord;
use crate::snapshot::{Pages, Snapshot};
use crate::state::Image;
use crate::{Databases, Error, Stamp};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use stead_event::Timestamp;
use stead_journal::{Descriptor, JournalError, Writer};
use stead_module::state::Position;
use stead_runtime::SpaceHold;
use stead_sparse_image::tree::PAGE_BYTES;
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use tokio_util::sync::CancellationToken;

/// A checkpoint starts at either size, and writers wait for it at twice as much.
const CHECKPOINT_BYTES: usize = 32 << 20;
const CHECKPOINT_PAGES: usize = 4096;
/// The lowest number of pages that [`checkpoint_pages`] returns.
const MIN_CHECKPOINT_PAGES: usize = 256;
/// The part of the disk's reserve that a checkpoint cannot count on.
const UNUSABLE_RESERVE_BYTES: u64 = 16 << 20;
/// A record that the journal refuses ends the primary, so admission allows for padding and concurrent writes.
const MARGIN_BYTES: usize = 1 << 20;
/// A primary that cannot reach its journal's quorum for this long gives the database up.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The number of changed pages that starts a checkpoint. With a small reserve it is lower, so that the largest backlog
/// and its history still fit after another program has taken all other space.
fn checkpoint_pages(reserve_bytes: u64) -> usize {
    let usable_pages = reserve_bytes.saturating_sub(UNUSABLE_RESERVE_BYTES) as usize / PAGE_BYTES;
    (usable_pages / 3).clamp(MIN_CHECKPOINT_PAGES, CHECKPOINT_PAGES)
}

/// A committed state.
#[derive(Clone, Default)]
pub struct Head {
    pub snapshot: Snapshot,
    /// Changes with each transaction, but not with a checkpoint.
    pub version: u64,
    /// The commits after `snapshot` and `version`.
    pub memtable: Memtable,
}

impl Head {
    pub fn new(snapshot: Snapshot, version: u64) -> Self {
        Self { snapshot, version, memtable: Memtable::default() }
    }

    /// The pages that a checkpoint would store. A key in the memtable counts as one, unless the file has fewer.
    fn unstored_pages(&self) -> usize {
        let changed = self.snapshot.changed_pages();
        let unchanged = (self.snapshot.size as usize / PAGE_BYTES).saturating_sub(changed);
        changed + self.memtable.keys().min(unchanged)
    }

    /// Includes the memtable.
    pub fn latest(&self) -> Stamp {
        Stamp::new(self.version + self.memtable.records, self.snapshot.end.max(self.memtable.end))
    }
}

pub struct State {
    pub head: Head,
    /// The records since the last checkpoint.
    pub records: Vec<Bytes>,
    /// Follows `records`. The snapshot already counts it.
    shared: SharedRecord,
    /// The space for storing the changed pages. The journal holds that for the records.
    pub hold: Option<SpaceHold>,
}

/// A thread that runs several transactions lends it to each in turn.
pub type WriteLock = Arc<OwnedMutexGuard<()>>;

pub struct Primary {
    pub databases: Arc<Databases>,
    pub name: String,
    pub id: Position,
    pub journal: Writer,
    pub state: Mutex<State>,
    pub write_lock: Arc<tokio::sync::Mutex<()>>,
    /// Held for each change of the memtable.
    pub admission: tokio::sync::Mutex<Admission>,
    /// Each request that waits for the write lock holds a clone.
    pub waiters: Arc<()>,
    /// The requests that wait for the write lock.
    pub writes: Arc<Queue>,
    /// Decides which transactions reserve the write lock.
    pub scores: Arc<Scores>,
    pub serials: Arc<Mutex<Uncommitted>>,
    /// The free pages that are known to take no space.
    pub trimmed_bytes: AtomicU64,
    pub checkpoint_lock: tokio::sync::Mutex<()>,
    /// Wakes the checkpoint task.
    pub wake: Notify,
    pub versions: watch::Sender<u64>,
    pub stopped: CancellationToken,
    /// By session id.
    pub backends: Mutex<HashMap<u64, Arc<Backend>>>,
    /// The current failures of background work, by activity.
    pub problems: Mutex<HashMap<&'static str, Error>>,
}

impl Primary {
    pub fn new(
        databases: Arc<Databases>,
        name: &str,
        id: Position,
        image: Image,
        journal: Descriptor,
    ) -> Arc<Self> {
        let version = u64::from_le_bytes(databases.host.context().rng.bytes()) >> 1;
        let snapshot = databases.storage.snapshot(image, 0);
        Arc::new(Self {
            journal: Writer::start(databases.journals.clone(), journal),
            databases,
            name: name.to_owned(),
            id,
            state: Mutex::new(State {
                head: Head::new(snapshot, version),
                records: Vec::new(),
                shared: SharedRecord::default(),
                hold: None,
            }),
            write_lock: Arc::default(),
            admission: Default::default(),
            waiters: Arc::default(),
            writes: Arc::default(),
            scores: Arc::default(),
            serials: Arc::default(),
            trimmed_bytes: AtomicU64::new(0),
            checkpoint_lock: Default::default(),
            wake: Notify::new(),
            versions: watch::Sender::new(version),
            stopped: CancellationToken::new(),
            backends: Mutex::default(),
            problems: Mutex::default(),
        })
    }

    pub fn head(&self) -> Head {
        self.state.lock().head.clone()
    }

    pub fn version(&self) -> u64 {
        self.state.lock().head.latest().version
    }

    pub fn now(&self) -> Timestamp {
        self.databases.host.context().now()
    }

    /// Refuses all later transactions. Returns the error for them.
    pub fn stop(&self) -> Error {
        // With the state locked, so that no record follows the final checkpoint.
        let _state = self.state.lock();
        self.stopped.cancel();
        self.moved()
    }

    pub fn moved(&self) -> Error {
        Error::new("40001", format!("the primary of database {} has changed", self.name))
    }

    /// Whether the changes since the last checkpoint exceed `factor` times the size at which the next one starts.
    pub fn is_behind(&self, factor: usize) -> bool {
        let pages = self.state.lock().head.unstored_pages();
        let limit = checkpoint_pages(self.databases.host.context().space.reserve());
        pages >= factor * limit || self.journal.backlog() >= factor * CHECKPOINT_BYTES
    }

    pub async fn lock(&self) -> Result<WriteLock, Error> {
        let _waiting = self.waiters.clone();
        self.lock_passively().await
    }

    /// Waits without counting as a waiter, so an idle transaction is not rolled back for it.
    pub async fn lock_passively(&self) -> Result<WriteLock, Error> {
        let lock = self.write_lock.clone().lock_owned().await;
        self.merge().await?;
        while self.is_behind(2) {
            Box::pin(self.checkpoint()).await?;
        }
        Ok(Arc::new(lock))
    }

    /// A changed page is stored in the journal, the history and the image. Part of the backlog may not be written yet.
    pub fn space_for(&self, pages: usize) -> usize {
        3 * pages * PAGE_BYTES + self.journal.backlog() + MARGIN_BYTES
    }

    /// Fails unless the disk has space for a transaction that changes `pages`. Blocking.
    pub fn make_space(&self, pages: usize) -> Result<(), Error> {
        let storage = &self.databases.storage;
        storage.require_space(self.space_for(pages)).or_else(|_| {
            let runtime = tokio::runtime::Handle::current();
            runtime.block_on(self.checkpoint())?;
            if storage.require_space(self.space_for(pages)).is_err() {
                runtime.block_on(self.journal.wait_truncated());
            }
            storage.make_space(self.space_for(pages))
        })
    }

    pub fn hold_space(&self, state: &mut State) {
        let bytes = (state.head.snapshot.changed_pages() + state.head.memtable.pages_with(&[])) * PAGE_BYTES;
        state.hold = Some(self.databases.host.context().space.hold(bytes as u64));
    }

    /// Commits a transaction as a record. The caller holds the write lock, and has [made space](Self::make_space).
    pub fn append(&self, record: Vec<u8>, size: u64, pages: Pages) -> Result<(), Error> {
        let mut state = self.state.lock();
        if self.stopped.is_cancelled() {
            return Err(self.moved());
        }
        let record = SharedRecord::new(record, size < state.head.snapshot.size);
        if state.shared.join(&record) {
            state.head.snapshot.end -= 1;
        } else {
            self.seal(&mut state);
            state.shared = record;
        }
        state.head.snapshot.advance(size, pages);
        self.hold_space(&mut state);
        self.publish(&mut state);
        drop(state);
        self.request_checkpoint();
        Ok(())
    }

    /// Passes the last record to the journal, so that no more transactions join it.
    pub fn seal(&self, state: &mut State) {
        if let Some(record) = state.shared.take() {
            state.records.push(self.journal.append(&[&record]).1);
        }
    }

    /// Starts a checkpoint if the changes have reached the size for one.
    pub fn request_checkpoint(&self) {
        if self.is_behind(1) {
            self.wake.notify_one();
        }
    }

    pub fn publish(&self, state: &mut State) {
        state.head.version += 1;
        self.announce(state);
    }

    pub fn announce(&self, state: &State) {
        self.versions.send_replace(state.head.latest().version);
        self.databases.monitor.commits.inc();
    }

    /// The records before this one may be read without waiting. `None` if no read may be served now.
    pub fn readable_end(&self) -> Option<u64> {
        self.journal.readable_end().filter(|_| !self.stopped.is_cancelled())
    }

    /// Waits until the records before `end` are durable. A request that has not `written` must also be sure that no
    /// other node has become the primary.
    pub async fn confirm(&self, end: u64, written: bool) -> Result<(), Error> {
        if !written && self.readable_end().is_some_and(|readable| end <= readable) {
            return Ok(());
        }
        if end > self.journal.pending().end {
            self.seal(&mut self.state.lock());
        }
        let confirm = async {
            self.journal.flush(end).await?;
            if !written {
                self.stopped.run_until_cancelled(self.journal.lease()).await.transpose()?;
            }
            Ok(())
        };
        let timed_out = |_| Err(JournalError::Unavailable("the journal has no quorum".to_owned()));
        match tokio::time::timeout(STALL_TIMEOUT, confirm).await.unwrap_or_else(timed_out) {
            Ok(()) if written || !self.stopped.is_cancelled() => Ok(()),
            Err(error) if written => {
                self.stop();
                Err(Error::unknown_outcome(error))
            }
            _ => Err(self.stop()),
        }
    }
}
