//! The tables within a read transaction.

use super::tenant::{Location, scope};
use super::{AnyTable, Bytes, COUNT, Read, Rows, bounds, note};
use crate::error::ViewError;
use crate::modules::StatusCache;
use crate::shared::Shared;
use redb::{Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTableMetadata};
use std::sync::{Arc, OnceLock};
use stead_event::Tenant;

/// The database after one commit. Its snapshots share the tables that any of them has opened.
pub(crate) struct Version {
    open: [OnceLock<ReadOnlyTable<Bytes, Bytes>>; COUNT],
    statuses: StatusCache,
    transaction: ReadTransaction,
    /// Dropped last, because a closed database fails its transactions.
    _database: Arc<Database>,
}

impl Version {
    pub(crate) fn begin(database: Arc<Database>) -> Result<Arc<Self>, ViewError> {
        Ok(Arc::new(Self {
            open: [const { OnceLock::new() }; COUNT],
            statuses: StatusCache::default(),
            transaction: database.begin_read()?,
            _database: database,
        }))
    }
}

/// One tenant's view of every table at one moment.
pub(crate) struct Snapshot {
    version: Arc<Version>,
    tenant: Option<Tenant>,
    shared: Option<Arc<Shared>>,
}

impl Snapshot {
    /// A snapshot of a database that is not in service.
    pub(crate) fn begin(database: Arc<Database>) -> Result<Self, ViewError> {
        Ok(Self { version: Version::begin(database)?, tenant: None, shared: None })
    }

    /// A snapshot of the last commit. Its errors make the engine repair the database.
    pub(crate) fn latest(shared: &Arc<Shared>, tenant: Option<Tenant>) -> Result<Self, ViewError> {
        Ok(Self {
            version: shared.latest().map_err(|error| shared.note(error))?,
            tenant,
            shared: Some(shared.clone()),
        })
    }

    /// The same moment, with the rows of another tenant.
    pub(crate) fn of(&self, tenant: &Tenant) -> Self {
        Self { version: self.version.clone(), tenant: scope(tenant).cloned(), shared: self.shared.clone() }
    }

    pub(crate) fn statuses(&self) -> &StatusCache {
        &self.version.statuses
    }

    /// The tenant whose rows this reads.
    pub(crate) fn tenant(&self) -> &Tenant {
        self.tenant.as_ref().unwrap_or(&crate::DATA_TENANT)
    }

    /// The size of the pages that hold rows. It reads every table.
    pub(crate) fn used_bytes(&self) -> Result<u64, ViewError> {
        let mut bytes = 0;
        for table in AnyTable::all() {
            if let Some(table) = self.table(table)? {
                let stats = table.stats().map_err(|error| note(self.shared.as_ref(), error))?;
                bytes += stats.stored_bytes() + stats.metadata_bytes() + stats.fragmented_bytes();
            }
        }
        Ok(bytes)
    }

    pub(crate) fn row_count(&self) -> Result<u64, ViewError> {
        let mut rows = 0;
        for table in AnyTable::all() {
            if let Some(table) = self.table(table)? {
                rows += table.len().map_err(|error| note(self.shared.as_ref(), error))?;
            }
        }
        Ok(rows)
    }

    fn range(&self, table: AnyTable, from: &[u8], to: Option<&[u8]>) -> Result<Rows<'static>, ViewError> {
        let at = Location::of(self.tenant.as_ref(), table);
        let range = |table: &ReadOnlyTable<Bytes, Bytes>| {
            table.range::<&[u8]>(bounds(&at.key(from), at.end(to).as_deref()))
        };
        let range = self.table(at.table)?.map(range).transpose();
        Ok(Rows {
            range: range.map_err(|error| note(self.shared.as_ref(), error))?,
            skip: at.prefix.len(),
            shared: self.shared.clone(),
        })
    }

    fn table(&self, table: AnyTable) -> Result<Option<&ReadOnlyTable<Bytes, Bytes>>, ViewError> {
        let slot = &self.version.open[table.index()];
        if let Some(open) = slot.get() {
            return Ok(Some(open));
        }
        let open = self.version.transaction.open_table(table.definition());
        if !matches!(table, AnyTable::BuiltIn(_))
            && matches!(open, Err(redb::TableError::TableDoesNotExist(_)))
        {
            return Ok(None);
        }
        let open = open.map_err(|error| note(self.shared.as_ref(), error))?;
        Ok(Some(slot.get_or_init(|| open)))
    }

    /// Like [`Read::rows`], without borrowing the snapshot. The caller must keep the snapshot alive.
    pub(crate) fn owned_rows(&self, table: impl Into<AnyTable>) -> Result<Rows<'static>, ViewError> {
        self.range(table.into(), &[], None)
    }
}

impl Read for Snapshot {
    fn get<V>(
        &self,
        table: impl Into<AnyTable>,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Result<V, ViewError>,
    ) -> Result<Option<V>, ViewError> {
        let at = Location::of(self.tenant.as_ref(), table.into());
        let Some(table) = self.table(at.table)? else {
            return Ok(None);
        };
        match table.get(&*at.key(key)).map_err(|error| note(self.shared.as_ref(), error))? {
            Some(value) => decode(value.value()).map(Some),
            None => Ok(None),
        }
    }

    fn rows(
        &self,
        table: impl Into<AnyTable>,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Result<Rows<'_>, ViewError> {
        self.range(table.into(), from, to)
    }
}
