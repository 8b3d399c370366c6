//! Opens the view database, reads its progress, and folds the log into it.

use crate::error::ViewError;
use crate::modules::Modules;
use crate::projection::Projections;
use crate::purge::{self, Purged};
use crate::tables::{AnyTable, Read, Snapshot, TableId, Tables};
use bytes::Bytes;
use redb::{Database, Durability, StorageBackend};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use stead_block::CheckedFile;
use stead_event::event::line_cid;
use stead_event::{ChainHead, Event, Position, Tenant};
use stead_log::{LogPoint, Marker};

/// The format of all tables. A database with another format is rebuilt. A change also needs a migration of state
/// checkpoints, because the lines before them may be gone.
pub(crate) const FORMAT: u8 = 4;
const FORMAT_KEY: &[u8] = b"format";
const MARKER_KEY: &[u8] = b"marker";

/// The number of events per transaction in a bulk fold.
const BATCH: usize = 1024;

/// The end of each tenant's log.
pub(crate) type Points = BTreeMap<Tenant, LogPoint>;

/// The progress of a database in the log.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Progress {
    pub(crate) marker: Marker,
    pub(crate) points: Points,
    /// These tenants have no point, and their remaining files are not part of the log.
    pub(crate) purged: Purged,
}

/// Opens or creates a database file.
pub(crate) fn open_file(path: &Path, cache_bytes: usize) -> Result<Database, ViewError> {
    let file = CheckedFile::open(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::InvalidData => ViewError::Damaged(error.to_string()),
        _ => ViewError::io("open", path)(error),
    })?;
    open_on(file, cache_bytes)
}

/// Opens a database on any storage.
pub(crate) fn open_on(backend: impl StorageBackend, cache_bytes: usize) -> Result<Database, ViewError> {
    Ok(Database::builder().set_cache_size(cache_bytes).create_with_backend(backend)?)
}

/// Durably creates all tables in an empty database.
pub(crate) fn prepare(database: &Database) -> Result<(), ViewError> {
    let mut transaction = database.begin_write()?;
    transaction.set_quick_repair(true);
    let mut tables = Tables::new(&transaction);
    tables.create_all()?;
    tables.put(TableId::Meta, FORMAT_KEY, &[FORMAT])?;
    drop(tables);
    Ok(transaction.commit()?)
}

/// The database's progress, or `None` if it is empty or has another format.
pub(crate) fn progress(database: Arc<Database>) -> Result<Option<Progress>, ViewError> {
    let snapshot = Snapshot::begin(database)?;
    let format = match snapshot.get(TableId::Meta, FORMAT_KEY, |bytes| Ok(bytes == [FORMAT])) {
        // An empty database has no tables yet.
        Err(ViewError::Database(error)) if matches!(*error, redb::Error::TableDoesNotExist(_)) => None,
        other => other?,
    };
    if format != Some(true) {
        return Ok(None);
    }
    let marker = snapshot.get(TableId::Meta, MARKER_KEY, decode_marker)?.unwrap_or_default();
    Ok(Some(Progress { marker, points: points(&snapshot)?, purged: purge::list(&snapshot)? }))
}

fn decode_marker(bytes: &[u8]) -> Result<Marker, ViewError> {
    let (index, driver) =
        bytes.split_first_chunk::<8>().ok_or_else(|| ViewError::Damaged("the marker is too short".into()))?;
    Ok(Marker { index: u64::from_be_bytes(*index), driver: Bytes::copy_from_slice(driver) })
}

pub(crate) fn points(read: &impl Read) -> Result<Points, ViewError> {
    let damaged = |what: String| ViewError::Damaged(format!("cannot decode a log point: {what}"));
    let mut points = Points::new();
    for row in read.rows(TableId::Points, &[], None)? {
        let row = row?;
        let tenant = String::from_utf8_lossy(row.key()).parse().map_err(|e| damaged(format!("{e}")))?;
        let point = serde_ipld_dagcbor::from_slice(row.bytes()).map_err(|e| damaged(e.to_string()))?;
        points.insert(tenant, point);
    }
    Ok(points)
}

/// The end of a tenant's log in this transaction.
pub(crate) fn point(read: &impl Read, tenant: &Tenant) -> Result<LogPoint, ViewError> {
    let point = read.get(TableId::Points, tenant.as_str().as_bytes(), |bytes| {
        serde_ipld_dagcbor::from_slice(bytes)
            .map_err(|e| ViewError::Damaged(format!("cannot decode a log point: {e}")))
    })?;
    Ok(point.unwrap_or_default())
}

/// Stores the end of a tenant's log.
pub(crate) fn set_point(tables: &mut Tables<'_>, tenant: &Tenant, point: &LogPoint) -> Result<(), ViewError> {
    let bytes = serde_ipld_dagcbor::to_vec(point)
        .map_err(|e| ViewError::Damaged(format!("cannot encode a log point: {e}")))?;
    tables.put(TableId::Points, tenant.as_str().as_bytes(), &bytes)
}

/// Stores the driver's applied marker.
pub(crate) fn set_marker(tables: &mut Tables<'_>, marker: &Marker) -> Result<(), ViewError> {
    let bytes = [&marker.index.to_be_bytes()[..], &marker.driver].concat();
    tables.put(TableId::Meta, MARKER_KEY, &bytes)
}

/// Stores the progress, and makes the database durable.
pub(crate) fn commit_durably(database: &Database, progress: &Progress) -> Result<(), ViewError> {
    let mut transaction = database.begin_write()?;
    transaction.set_quick_repair(true);
    {
        let mut tables = Tables::new(&transaction);
        set_marker(&mut tables, &progress.marker)?;
        for (tenant, point) in &progress.points {
            // A rebuild without a checkpoint finds the remaining files of a purged log.
            if !purge::is_purged(&tables, tenant)? {
                set_point(&mut tables, tenant, point)?;
            }
        }
    }
    Ok(transaction.commit()?)
}

pub(crate) fn fold_batch(
    database: &Database,
    modules: &Modules,
    tenant: &Tenant,
    events: &[Event],
) -> Result<(), ViewError> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::None)?;
    {
        let mut tables = Tables::new(&transaction);
        let mut projections = Projections::new(modules);

        for event in events {
            projections.fold(&mut tables, tenant, event)?;
        }
        projections.finish(&mut tables)?;
    }
    Ok(transaction.commit()?)
}

/// Folds a tenant's log from after `after` through `to`. Calls `folded` with the number of events in each step.
///
/// # Errors
/// Also if the hash chain is broken, or does not lead to `to`.
pub(crate) fn fold_log(
    database: &Database,
    modules: &Modules,
    log: &Path,
    tenant: &Tenant,
    after: Position,
    to: ChainHead,
    folded: &mut dyn FnMut(u64),
) -> Result<(), ViewError> {
    if to.seq <= after {
        return Ok(());
    }
    let mut batch = Vec::with_capacity(BATCH);
    let mut reached = None;
    let mut failed = None;
    stead_log::scan(log, tenant, after + 1, &mut |event, line| {
        if event.seq == to.seq {
            reached = Some(line_cid(line));
        }
        batch.push(event.clone());
        if reached.is_none() && batch.len() < BATCH {
            return ControlFlow::Continue(());
        }
        if let Err(error) = fold_batch(database, modules, tenant, &batch) {
            failed = Some(error);
            return ControlFlow::Break(());
        }
        folded(batch.len() as u64);
        batch.clear();
        if reached.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })
    .map_err(ViewError::log(tenant))?;
    if let Some(error) = failed {
        return Err(error);
    }
    if reached.is_none() || reached != to.cid {
        return Err(ViewError::Diverged(format!(
            "the log of tenant {tenant} does not match the recorded state at position {}; run `stead log \
             verify` and restore any damaged segments",
            to.seq
        )));
    }
    Ok(())
}

/// SHA-256 of each projected table's rows: of each row the lengths of key and value, then both.
pub(crate) fn hash_tables(snapshot: &Snapshot) -> Result<BTreeMap<String, String>, ViewError> {
    let mut hashes = BTreeMap::new();
    let built_in = TableId::ALL.iter().filter(|table| table.is_projected());
    let mut tables = Vec::from_iter(built_in.map(|table| AnyTable::from(*table)));
    for shared in [AnyTable::Modules, AnyTable::Tenants] {
        tables.extend(snapshot.rows(shared, &[], None)?.next().map(|_| shared));
    }
    for table in tables {
        let mut hash = Sha256::new();
        for row in snapshot.rows(table, &[], None)? {
            let row = row?;
            for part in [row.key(), row.bytes()] {
                hash.update((part.len() as u64).to_be_bytes());
                hash.update(part);
            }
        }
        let digest: [u8; 32] = hash.finalize().into();
        hashes.insert(table.name().to_owned(), hex(&digest));
    }
    Ok(hashes)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
