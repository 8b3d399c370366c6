//! The read side of all views.

use crate::DATA_TENANT;
use crate::database::{self, Points, Progress};
use crate::engine::Paths;
use crate::error::ViewError;
use crate::modules::{ModuleStatus, Modules, Reader, ReleasedRoots, StateError};
use crate::shared::Shared;
use crate::tables::Snapshot;
use crate::{Config, Keys, Locks, Names, Published, Segments, applied, engine};
use redb::Database;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use stead_block::Overlay;
use stead_event::{ChainHead, Position, Tenant, Timestamp};
use stead_log::{LogPoint, Marker, Tail};

/// The page cache of an offline rebuild (32 MiB).
const OFFLINE_CACHE: usize = 32 << 20;

/// The result of a rebuild.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RebuildReport {
    /// Whether the rebuilt tables are byte-identical to the old ones.
    pub equal: bool,
    /// Tables that differ, sorted.
    pub different: Vec<String>,
    /// How many events were folded.
    pub events: u64,
    /// The hexadecimal SHA-256 of each rebuilt table.
    pub tables: BTreeMap<String, String>,
}

/// The read side of all views; cheap to clone. Everything but `at` and `rebuild` blocks, but not for long.
#[derive(Clone)]
pub struct Views {
    pub(crate) shared: Arc<Shared>,
    /// The recorded progress of a stopped node. Empty while an engine runs.
    remembered: Arc<Progress>,
    /// The owner of the buckets, unless it is `main`.
    tenant: Option<Tenant>,
}

impl Views {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, remembered: Arc::default(), tenant: None }
    }

    /// The same views, with the buckets of another tenant.
    #[must_use]
    pub fn of(&self, tenant: &Tenant) -> Self {
        Self { tenant: crate::tables::scope(tenant).cloned(), ..self.clone() }
    }

    /// Opens the views of a stopped node's directory without changing it. Events that they lack, and the state of
    /// `modules`, are folded in memory.
    ///
    /// # Errors
    /// If the log is unreadable, or damaged after the views' position.
    pub fn offline(data: &Path, cache_bytes: usize, modules: Modules) -> Result<(Self, Tail), ViewError> {
        let paths = Paths::of(data);
        let tail = Tail::open(&paths.log).map_err(ViewError::log(&DATA_TENANT))?;
        let mut remembered = applied::read(&paths.applied)?.unwrap_or_default();
        let stored = match offline_database(&paths, cache_bytes) {
            Ok(Some((database, folded))) => {
                later(&mut remembered.points, &folded.points);
                remembered.purged.extend(folded.purged);
                if folded.marker.index > remembered.marker.index {
                    remembered.marker = folded.marker;
                }
                let database = Arc::new(database);
                let current = matches!(modules.need_rebuild(database.clone()), Ok(false));
                Arc::into_inner(database).filter(|_| current).zip(Some(folded.points))
            }
            other => {
                if let Err(error) = other {
                    tracing::warn!(%error, "ignoring the view database; rebuilding the views from the log");
                }
                None
            }
        };
        for tenant in remembered.purged.keys() {
            remembered.points.remove(tenant);
            tail.publish(tenant, ChainHead::default());
        }
        let to: Points = tail
            .tenants()
            .into_iter()
            .map(|tenant| {
                let point = LogPoint { head: tail.head(&tenant), ..LogPoint::default() };
                (tenant, point)
            })
            .collect();
        let database = match stored {
            Some((database, from)) => {
                engine::fold(&database, &modules, &paths.log, &from, &to, &mut |_, _| {})?;
                database
            }
            None => {
                let database = database::open_on(Overlay::empty(), cache_bytes)?;
                database::prepare(&database)?;
                engine::fold_all(&database, &modules, &paths.log, &to, &mut |_, _| {})?;
                database
            }
        };
        let views = Self {
            remembered: Arc::new(remembered),
            ..Self::new(Shared::new(tail.clone(), database, modules, None))
        };
        Ok((views, tail))
    }

    /// The head that a tenant's log must reach: its own, or a later one that was recorded as durable. They differ if
    /// the log was truncated externally.
    pub fn expected(&self, tenant: &Tenant) -> ChainHead {
        let found = self.shared.tail.head(tenant);
        match self.remembered.points.get(tenant) {
            // At equal positions, trust the recorded head.
            Some(point) if point.head.seq >= found.seq => point.head,
            _ => found,
        }
    }

    /// The last durable marker of a stopped node, from which its next start resumes. Empty while an engine runs.
    pub fn applied(&self) -> &Marker {
        &self.remembered.marker
    }

    /// Every tenant that has a log, or had one, sorted.
    pub fn tenants(&self) -> Vec<Tenant> {
        let points = self.remembered.points.iter();
        let had = points.filter(|(_, point)| point.head.seq > 0);
        let mut tenants: Vec<_> = had.map(|(tenant, _)| tenant.clone()).collect();
        tenants.extend(self.shared.tail.tenants());
        tenants.sort();
        tenants.dedup();
        tenants
    }

    fn snapshot(&self) -> Result<Snapshot, ViewError> {
        Snapshot::latest(&self.shared, self.tenant.clone())
    }

    /// How far a tenant's log is folded.
    pub fn position(&self, tenant: &Tenant) -> Position {
        self.shared.tail.head(tenant).seq
    }

    /// Counts the creations, deletions and configuration changes of buckets since the start. Cached bucket documents
    /// stay valid while it is unchanged.
    pub fn configured(&self) -> u64 {
        self.shared.configured()
    }

    /// Grows when the marker, the attributes or the path of any folder changes.
    pub fn folder_changes(&self) -> u64 {
        self.shared.folder_changes()
    }

    /// Returns when `position` is folded.
    pub async fn at(&self, tenant: &Tenant, position: Position) {
        if let Some(before) = position.checked_sub(1) {
            self.shared.tail.wait_past(tenant, before).await;
        }
    }

    /// The last position of the tenant's log whose event is not later than `time`, or zero.
    pub fn position_at(&self, time: Timestamp) -> Result<Position, ViewError> {
        self.names()?.position_at(time)
    }

    /// A consistent snapshot of buckets and objects.
    pub fn names(&self) -> Result<Names, ViewError> {
        Ok(Names::new(self.snapshot()?, self.shared.tail.clone(), self.shared.modules.clone()))
    }

    /// A snapshot of one tenant's tables of a module. Fails unless this node has folded all their events.
    pub fn module(&self, module: &str, tenant: &Tenant) -> Result<Reader, StateError> {
        Reader::new(self.snapshot()?, &self.shared.modules, module, tenant)
    }

    /// The roots that modules have released on this node.
    pub fn released_roots(&self) -> &ReleasedRoots {
        &self.shared.modules.released
    }

    /// Every module that has events in a log, once per tenant.
    pub fn module_status(&self) -> Result<Vec<ModuleStatus>, ViewError> {
        self.shared.modules.status(&self.snapshot()?)
    }

    /// A snapshot of the access keys.
    pub fn keys(&self) -> Result<Keys, ViewError> {
        Ok(Keys { snapshot: self.snapshot()? })
    }

    /// A snapshot of the shared settings.
    pub fn config(&self) -> Result<Config, ViewError> {
        Ok(Config { snapshot: self.snapshot()? })
    }

    /// A snapshot of the locks.
    pub fn locks(&self) -> Result<Locks, ViewError> {
        Ok(Locks { snapshot: self.snapshot()? })
    }

    /// A snapshot of the IPFS publications.
    pub fn published(&self) -> Result<Published, ViewError> {
        Ok(Published { snapshot: self.snapshot()? })
    }

    /// Whether a tenant's log was removed.
    pub fn is_purged(&self, tenant: &Tenant) -> Result<bool, ViewError> {
        crate::purge::is_purged(&Snapshot::latest(&self.shared, None)?, tenant)
    }

    /// The number of rows in all tables.
    pub fn row_count(&self) -> Result<u64, ViewError> {
        Snapshot::latest(&self.shared, None)?.row_count()
    }

    /// A snapshot of the sealed segments.
    pub fn segments(&self) -> Result<Segments, ViewError> {
        Ok(Segments { snapshot: self.snapshot()? })
    }

    /// The hexadecimal SHA-256 of each table. Nodes with the same log have the same hashes.
    pub fn dump_hash(&self) -> Result<BTreeMap<String, String>, ViewError> {
        database::hash_tables(&self.snapshot()?)
    }

    /// Rebuilds all views, compares them with the current ones, and swaps them in. Reads and writes continue meanwhile.
    /// `progress` receives the number of folded events and the total.
    pub async fn rebuild(
        &self,
        mut progress: impl FnMut(u64, u64) + Send + 'static,
    ) -> Result<RebuildReport, ViewError> {
        let shared = self.shared.clone();
        stead_runtime::blocking(move || engine::rebuild(&shared, &mut progress)).await
    }
}

/// Keeps the later of two ends of each log.
fn later(points: &mut Points, others: &Points) {
    for (tenant, other) in others {
        let known = points.entry(tenant.clone()).or_default();
        if other.head.seq >= known.head.seq {
            *known = *other;
        }
    }
}

/// Opens a directory's database with an overlay that keeps all writes in memory.
pub(crate) fn offline_database(
    paths: &Paths,
    cache_bytes: usize,
) -> Result<Option<(Database, Progress)>, ViewError> {
    if !paths.database.exists() {
        return Ok(None);
    }
    let overlay = Overlay::over(&paths.database).map_err(ViewError::io("open", &paths.database))?;
    let database = Arc::new(database::open_on(overlay, cache_bytes)?);
    let Some(progress) = database::progress(database.clone())? else {
        return Ok(None);
    };
    let database = Arc::into_inner(database).expect("the snapshot that shared it is gone");
    Ok(Some((database, progress)))
}

/// Like [`Views::rebuild`], for a stopped node's directory that the caller has locked. The views end at their previous
/// position, and the next start replays the write-ahead log.
///
/// # Errors
/// If the log does not verify up to that position, or files cannot be read or written.
pub fn rebuild_offline(
    data: &Path,
    modules: &Modules,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<RebuildReport, ViewError> {
    let paths = Paths::of(data);
    let missing = || {
        let what = format!("{}: there are no views and no record of a checkpoint", data.display());
        ViewError::Diverged(what)
    };
    let old = match paths.database.exists() {
        true => database::open_file(&paths.database, OFFLINE_CACHE).map(Arc::new).and_then(|database| {
            let progress = database::progress(database.clone())?;
            Ok(progress.map(|progress| (database, progress)))
        }),
        false => Ok(None),
    };
    let old = match old {
        Ok(old) => old,
        Err(error) if error.is_of_database() => {
            tracing::warn!(%error, "the view database cannot be read");
            None
        }
        Err(error) => return Err(error),
    };
    let to = match &old {
        Some((_, progress)) => progress.clone(),
        None => applied::read(&paths.applied)?.ok_or_else(missing)?,
    };
    let database = Arc::new(engine::begin(&paths, OFFLINE_CACHE)?);
    let events = engine::fold_all(&database, modules, &paths.log, &to.points, progress)?;
    let fresh = Snapshot::begin(database.clone())?;
    let report = match old {
        Some((old, _)) => engine::compare(&Snapshot::begin(old)?, &fresh, events)?,
        None => RebuildReport {
            equal: false,
            events,
            tables: database::hash_tables(&fresh)?,
            ..Default::default()
        },
    };
    drop(fresh);
    database::commit_durably(&database, &to)?;
    engine::swap_in(&paths)?;
    Ok(report)
}
