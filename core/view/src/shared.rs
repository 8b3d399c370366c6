//! The state that the engine shares with readers: the replaceable database and its fault.

use crate::engine::Core;
use crate::error::ViewError;
use crate::modules::Modules;
use crate::tables::Version;
use parking_lot::{Mutex, RwLock};
use redb::{Database, WriteTransaction};
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use stead_log::Tail;
use stead_runtime::{TaskKind, Tasks};

/// The fault of the database, in order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    /// No fault.
    None = 0,
    /// It closed after an I/O error. Its last durable commit is intact.
    Closed = 1,
    /// It contains corrupt data.
    Damaged = 2,
}

/// The database that is in service.
struct Live {
    /// Readers share it until the next commit.
    latest: Option<Arc<Version>>,
    database: Arc<Database>,
}

impl Live {
    fn new(database: Database) -> Self {
        Self { latest: None, database: Arc::new(database) }
    }
}

/// Shared by the engine, all views and all snapshots.
pub(crate) struct Shared {
    /// `None` during a rebuild.
    live: RwLock<Option<Live>>,
    pub(crate) tail: Tail,
    pub(crate) modules: Modules,
    fault: AtomicU8,
    /// Counts the rebuilds, and the batches that created, deleted or configured a bucket.
    configured: AtomicU64,
    /// Counts the batches that changed the marker, the attributes or the path of a folder.
    folder_changes: AtomicU64,
    core: OnceLock<Weak<Mutex<Core>>>,
    tasks: Option<Tasks>,
    /// Held by the one rebuild that may run.
    pub(crate) rebuild: Mutex<()>,
}

impl Shared {
    pub(crate) fn new(tail: Tail, database: Database, modules: Modules, tasks: Option<Tasks>) -> Arc<Self> {
        Arc::new(Self {
            live: RwLock::new(Some(Live::new(database))),
            tail,
            modules,
            fault: AtomicU8::new(0),
            configured: AtomicU64::new(0),
            folder_changes: AtomicU64::new(0),
            core: OnceLock::new(),
            tasks,
            rebuild: Mutex::new(()),
        })
    }

    /// Gives readers access to the engine. Called once, when the engine opens.
    pub(crate) fn attach(&self, core: Weak<Mutex<Core>>) {
        let _ = self.core.set(core);
    }

    /// The engine, if one is running.
    pub(crate) fn core(&self) -> Option<Arc<Mutex<Core>>> {
        self.core.get()?.upgrade()
    }

    pub(crate) fn database(&self) -> Result<Arc<Database>, ViewError> {
        let live = self.live.read();
        Ok(live.as_ref().ok_or(ViewError::Rebuilding)?.database.clone())
    }

    /// The state after the last [commit](Self::commit).
    pub(crate) fn latest(&self) -> Result<Arc<Version>, ViewError> {
        if let Some(latest) = self.live.read().as_ref().and_then(|live| live.latest.clone()) {
            return Ok(latest);
        }
        // The transaction begins under the lock, so it cannot miss a commit and also its `expire`.
        let mut live = self.live.write();
        let live = live.as_mut().ok_or(ViewError::Rebuilding)?;
        match &live.latest {
            Some(latest) => Ok(latest.clone()),
            None => Ok(live.latest.insert(Version::begin(live.database.clone())?).clone()),
        }
    }

    /// Commits a transaction of the database in service, and makes it visible to readers.
    pub(crate) fn commit(&self, transaction: WriteTransaction) -> Result<(), ViewError> {
        let result = transaction.commit();
        self.expire();
        Ok(result?)
    }

    /// Makes the next reader begin a new transaction.
    pub(crate) fn expire(&self) {
        let previous = self.live.write().as_mut().and_then(|live| live.latest.take());
        drop(previous);
    }

    /// Removes the database, so that readers get [`ViewError::Rebuilding`].
    pub(crate) fn close(&self) {
        self.live.write().take();
    }

    /// Puts the database that [`Self::close`] took back in service.
    pub(crate) fn resume(&self, database: Arc<Database>) {
        *self.live.write() = Some(Live { latest: None, database });
    }

    /// Puts a good database in place.
    pub(crate) fn replace(&self, database: Database) {
        *self.live.write() = Some(Live::new(database));
        self.count_configured();
        self.fault.store(Fault::None as u8, Ordering::SeqCst);
    }

    /// Counts a change to a bucket. Call it once the change is visible.
    pub(crate) fn count_configured(&self) {
        self.configured.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn configured(&self) -> u64 {
        self.configured.load(Ordering::SeqCst)
    }

    /// Counts a change to a folder. Call it once the change is visible.
    pub(crate) fn count_folder_change(&self) {
        self.folder_changes.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn folder_changes(&self) -> u64 {
        self.folder_changes.load(Ordering::SeqCst)
    }

    pub(crate) fn fault(&self) -> Fault {
        match self.fault.load(Ordering::SeqCst) {
            0 => Fault::None,
            1 => Fault::Closed,
            _ => Fault::Damaged,
        }
    }

    /// Records the fault that an error indicates.
    pub(crate) fn remember(&self, error: &ViewError) -> Fault {
        let fault = match error {
            ViewError::Damaged(_) | ViewError::Stored(_) => Fault::Damaged,
            ViewError::Database(_) => Fault::Closed,
            _ => return Fault::None,
        };
        self.fault.fetch_max(fault as u8, Ordering::SeqCst);
        fault
    }

    /// Records a reader's database error, and starts a repair on its own thread.
    pub(crate) fn note(self: &Arc<Self>, error: ViewError) -> ViewError {
        let before = self.fault();
        let found = self.remember(&error);
        if found <= before {
            return error;
        }
        tracing::warn!(%error, "cannot read the view database; rebuilding it from the log");
        let (Some(core), Some(tasks)) = (self.core(), &self.tasks) else {
            return error;
        };
        let heal = move || {
            if let Err(error) = core.lock().ready() {
                tracing::error!(%error, "cannot rebuild the views; will retry on the next write");
            }
        };
        if let Err(error) = tasks.thread(TaskKind::Core, "view-repair", heal) {
            tracing::error!(%error, "cannot start a thread to rebuild the views; will retry on the next write");
        }
        error
    }
}
