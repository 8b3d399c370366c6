//! Removes the rows of purged tenants, and lists those tenants.
//!
//! This is the only fold that changes another tenant's rows, so a rebuild folds the system log last.

use crate::error::ViewError;
use crate::projection::Projection;
use crate::tables::{AnyTable, Read, Snapshot, TableId, Tables};
use crate::{Views, archive, database, modules, names, segments};
use std::collections::BTreeMap;
use stead_event::{Event, Position, Tenant};
use stead_log::purge::Purge;

/// Starts the rows of `names.retention` that hold the last position of each purged log.
const PREFIX: &[u8] = b"purged/";
/// Limits the time that one event holds up all other writes. Changing it changes the result of the fold.
pub(crate) const ROWS_PER_EVENT: usize = 10_000;

/// The last position of each purged log.
pub(crate) type Purged = BTreeMap<Tenant, Position>;

fn row(tenant: &Tenant) -> Vec<u8> {
    [PREFIX, tenant.as_str().as_bytes()].concat()
}

/// Lists the purged tenants. `read` must be of the main tenant.
pub(crate) fn list(read: &impl Read) -> Result<Purged, ViewError> {
    let damaged = || ViewError::Damaged("cannot decode the row of a purged tenant".into());
    let mut purged = Purged::new();
    for row in read.prefixed(TableId::Retention, PREFIX)? {
        let row = row?;
        let name = String::from_utf8_lossy(&row.key()[PREFIX.len()..]);
        let position = row.bytes().try_into().map_err(|_| damaged())?;
        purged.insert(name.parse().map_err(|_| damaged())?, u64::from_be_bytes(position));
    }
    Ok(purged)
}

/// `read` must be of the main tenant.
pub(crate) fn is_purged(read: &impl Read, tenant: &Tenant) -> Result<bool, ViewError> {
    Ok(read.get(TableId::Retention, &row(tenant), |_| Ok(()))?.is_some())
}

/// The key prefixes of all rows of a tenant, in the order of their removal.
pub(crate) fn prefixes(read: &impl Read, tenant: &Tenant) -> Result<Vec<(AnyTable, Vec<u8>)>, ViewError> {
    let name = segments::tenant_prefix(tenant);
    // Segments come first, because they are GC roots and name files that will be gone.
    let shared = [TableId::Sealed.into(), TableId::Times.into(), AnyTable::Tenants];
    let mut prefixes = Vec::from_iter(shared.map(|table| (table, name.clone())));
    prefixes.extend(archive::prefixes(tenant).map(|prefix| (TableId::Retention.into(), prefix)));
    for prefix in modules::tenant_prefixes(read, tenant)? {
        prefixes.push((AnyTable::Modules, prefix));
    }
    Ok(prefixes)
}

/// Whether a tenant has more than the row that keeps its log closed.
pub(crate) fn has_rows(read: &impl Read, tenant: &Tenant) -> Result<bool, ViewError> {
    let mut count = 0;
    for (table, prefix) in prefixes(read, tenant)? {
        for row in read.prefixed(table, &prefix)?.take(2) {
            row?;
            count += 1;
        }
    }
    Ok(count > 1)
}

/// Folds [`Purge`] events.
pub(crate) struct PurgeFold;

impl Projection for PurgeFold {
    const NAME: &'static str = "purge";
    const TABLES: &'static [TableId] = &[];

    fn fold(&mut self, tables: &mut Tables<'_>, log: &Tenant, event: &Event) -> Result<(), ViewError> {
        let Some(Purge { tenant, position }) = Purge::decode(log, &event.body) else {
            return Ok(());
        };
        if !is_purged(tables, &tenant)? {
            tables.put(TableId::Retention, &row(&tenant), &position.to_be_bytes())?;
        }
        tables.remove(TableId::Points, tenant.as_str().as_bytes())?;
        tables.flush()?;
        let mut budget = ROWS_PER_EVENT;
        for (table, prefix) in prefixes(tables, &tenant)? {
            for key in tables.keys(table, &prefix, budget)? {
                tables.remove(table, &key)?;
                budget -= 1;
            }
        }
        // The log must refuse appends forever, also after a rebuild that never saw its last event.
        tables.select(&tenant);
        names::close(tables)?;
        tables.select(log);
        Ok(())
    }
}

/// The events to append for the deleted tenants that still have a log or rows on this node.
pub fn pending_purges(views: &Views) -> Result<Vec<Purge>, ViewError> {
    let snapshot = Snapshot::latest(&views.shared, None)?;
    let mut pending = Vec::new();
    for (tenant, point) in database::points(&snapshot)? {
        if names::is_closed(&snapshot.of(&tenant))? {
            let position = point.head.seq;
            pending.push(Purge { tenant, position });
        }
    }
    for (tenant, position) in list(&snapshot)? {
        if has_rows(&snapshot, &tenant)? {
            pending.push(Purge { tenant, position });
        }
    }
    Ok(pending)
}
