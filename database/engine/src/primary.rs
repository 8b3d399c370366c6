//! The state of a database on its primary: the latest snapshot, the write lock and the journal.
//!
//! A transaction releases the write lock before its record is durable, so concurrent commits share one sync. Every
//! response therefore waits for the records that its request saw.

use crate::backend::Backend;
use crate::queue::Queue;
use crate::snapshot::{Pages, Snapshot};
use crate::state::Image;
use crate::{Databases, Error};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_journal::{Descriptor, JournalError, Writer};
use stead_module::state::Position;
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use tokio_util::sync::CancellationToken;

/// A checkpoint starts at either size, and writers wait for it at twice as much.
const CHECKPOINT_BYTES: usize = 32 << 20;
const CHECKPOINT_PAGES: usize = 4096;
/// A primary that cannot reach its journal's quorum for this long gives the database up.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// A committed state.
#[derive(Clone, Default)]
pub struct Head {
    pub snapshot: Snapshot,
    /// Changes with each transaction, but not with a checkpoint.
    pub version: u64,
}

pub struct State {
    pub head: Head,
    /// The records since the last checkpoint.
    pub records: Vec<Bytes>,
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
    /// Each request that waits for the write lock holds a clone.
    pub waiters: Arc<()>,
    /// The requests that wait for the write lock.
    pub writes: Arc<Queue>,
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
                head: Head { snapshot, version },
                records: Vec::new(),
            }),
            write_lock: Arc::default(),
            waiters: Arc::default(),
            writes: Arc::default(),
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
        self.state.lock().head.version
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
        Error::new(
            "40001",
            format!("the primary of database {} has changed", self.name),
        )
    }

    /// Whether the changes since the last checkpoint exceed `factor` times the size at which the next one starts.
    pub fn is_behind(&self, factor: usize) -> bool {
        let pages = self.state.lock().head.snapshot.changed_pages();
        pages >= factor * CHECKPOINT_PAGES || self.journal.backlog() >= factor * CHECKPOINT_BYTES
    }

    pub async fn lock(&self) -> Result<WriteLock, Error> {
        let _waiting = self.waiters.clone();
        let lock = self.write_lock.clone().lock_owned().await;
        while self.is_behind(2) {
            Box::pin(self.checkpoint()).await?;
        }
        Ok(Arc::new(lock))
    }

    /// Commits a transaction as a record. The caller holds the write lock.
    pub fn append(&self, record: &[u8], size: u64, pages: Pages) -> Result<(), Error> {
        let changed = self.state.lock().head.snapshot.changed_pages() + pages.len();
        // The changes need space in the journal, and again as blocks.
        self.databases
            .storage
            .make_space(2 * changed * stead_image::tree::PAGE_BYTES)?;
        let mut state = self.state.lock();
        if self.stopped.is_cancelled() {
            return Err(self.moved());
        }
        state.records.push(self.journal.append(&[record]).1);
        state.head.snapshot.advance(size, pages);
        self.publish(&mut state);
        drop(state);
        if self.is_behind(1) {
            self.wake.notify_one();
        }
        Ok(())
    }

    pub fn publish(&self, state: &mut State) {
        state.head.version += 1;
        self.versions.send_replace(state.head.version);
        self.databases.monitor.commits.inc();
    }

    /// Waits until the records before `end` are durable. A request that has not `written` must also be sure that no
    /// other node has become the primary.
    pub async fn confirm(&self, end: u64, written: bool) -> Result<(), Error> {
        let confirm = async {
            self.journal.flush(end).await?;
            if !written {
                self.stopped
                    .run_until_cancelled(self.journal.lease())
                    .await
                    .transpose()?;
            }
            Ok(())
        };
        let timed_out = |_| Err(JournalError::Unavailable("the journal has no quorum".to_owned()));
        match tokio::time::timeout(STALL_TIMEOUT, confirm)
            .await
            .unwrap_or_else(timed_out)
        {
            Ok(()) if written || !self.stopped.is_cancelled() => Ok(()),
            Err(error) if written => {
                self.stop();
                Err(Error::unknown_outcome(error))
            }
            _ => Err(self.stop()),
        }
    }
}
