//! The tables of the view database, and the two ways to reach them: within a write transaction
//! ([`Tables`]) and within a read transaction ([`Snapshot`]).
//!
//! Every table maps bytes to bytes; what they mean is their projection's matter.

mod tenant;

pub(crate) use tenant::scope;

use crate::error::ViewError;
use crate::shared::Shared;
use redb::{
    AccessGuard, Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTable, Table,
    TableDefinition, WriteTransaction,
};
use std::ops::Bound;
use std::sync::{Arc, OnceLock};
use stead_event::{Migrate, Tenant};
use tenant::Location;

type Bytes = &'static [u8];

macro_rules! tables {
    ($($variant:ident = $name:literal,)*) => {
        /// A table of the view database.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum TableId {
            $(#[doc = concat!("`", $name, "`")] $variant,)*
        }

        impl TableId {
            /// Every table.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its name in the database.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

tables! {
    Meta = "engine.meta",
    Points = "engine.points",
    Times = "times.sparse",
    Buckets = "names.buckets",
    GoneBuckets = "names.gone_buckets",
    Configs = "names.configs",
    Counts = "names.counts",
    Current = "names.current",
    Versions = "names.versions",
    VersionIds = "names.version_ids",
    History = "names.history",
    Superseded = "names.superseded",
    Uploads = "names.uploads",
    Parts = "names.parts",
    Retention = "names.retention",
    Keys = "keys.keys",
    Locks = "locks.held",
    ConfigRevisions = "config.revisions",
    Sealed = "segments.sealed",
    Published = "published.prefixes",
    IpnsNames = "published.names",
    Pins = "published.pins",
}

const COUNT: usize = TableId::ALL.len() + 2;

/// A built-in table, or one that is shared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AnyTable {
    BuiltIn(TableId),
    /// Databases of older releases lack it; it then reads as empty.
    Modules,
    /// The built-in tables of all tenants but `main`. It may be missing too.
    Tenants,
}

impl From<TableId> for AnyTable {
    fn from(table: TableId) -> Self {
        Self::BuiltIn(table)
    }
}

impl AnyTable {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        TableId::ALL
            .iter()
            .map(|id| Self::from(*id))
            .chain([Self::Modules, Self::Tenants])
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::BuiltIn(table) => table.name(),
            Self::Modules => "modules.state",
            Self::Tenants => "tenants.state",
        }
    }

    fn index(self) -> usize {
        match self {
            Self::BuiltIn(table) => table as usize,
            Self::Modules => COUNT - 2,
            Self::Tenants => COUNT - 1,
        }
    }

    fn definition(self) -> TableDefinition<'static, Bytes, Bytes> {
        TableDefinition::new(self.name())
    }
}

impl TableId {
    /// Whether its rows follow from the log alone. The others say how far the log was folded.
    pub(crate) fn is_projected(self) -> bool {
        !matches!(self, Self::Meta | Self::Points)
    }
}

/// Reading, in either kind of transaction.
pub(crate) trait Read {
    /// Looks a row up and decodes its value.
    fn get<V>(
        &self,
        table: impl Into<AnyTable>,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Result<V, ViewError>,
    ) -> Result<Option<V>, ViewError>;

    /// Rows from `from` (included) to `to` (excluded; to the end where `None`).
    fn rows(&self, table: impl Into<AnyTable>, from: &[u8], to: Option<&[u8]>)
    -> Result<Rows<'_>, ViewError>;

    /// A stored value.
    fn value<V: Migrate>(&self, table: impl Into<AnyTable>, key: &[u8]) -> Result<Option<V>, ViewError> {
        self.get(table, key, |bytes| Ok(V::from_stored(bytes)?))
    }

    /// Rows whose key begins with `prefix`.
    fn prefixed(&self, table: impl Into<AnyTable>, prefix: &[u8]) -> Result<Rows<'_>, ViewError> {
        self.rows(table, prefix, successor(prefix).as_deref())
    }
}

/// The least byte string above every one that begins with `prefix`; `None` where there is none.
pub(crate) fn successor(prefix: &[u8]) -> Option<Vec<u8>> {
    let keep = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let mut next = prefix[..=keep].to_vec();
    next[keep] += 1;
    Some(next)
}

/// A row.
pub(crate) struct Row<'a> {
    key: AccessGuard<'a, Bytes>,
    value: AccessGuard<'a, Bytes>,
    /// The length of the tenant's prefix.
    skip: usize,
}

impl Row<'_> {
    pub(crate) fn key(&self) -> &[u8] {
        &self.key.value()[self.skip..]
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.value.value()
    }

    pub(crate) fn value<V: Migrate>(&self) -> Result<V, ViewError> {
        Ok(V::from_stored(self.bytes())?)
    }
}

/// Rows in order of their keys.
pub(crate) struct Rows<'a> {
    range: Option<redb::Range<'a, Bytes, Bytes>>,
    skip: usize,
    shared: Option<Arc<Shared>>,
}

impl<'a> Iterator for Rows<'a> {
    type Item = Result<Row<'a>, ViewError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(match self.range.as_mut()?.next()? {
            Ok((key, value)) => Ok(Row {
                key,
                value,
                skip: self.skip,
            }),
            Err(error) => Err(note(self.shared.as_ref(), error)),
        })
    }
}

fn note(shared: Option<&Arc<Shared>>, error: impl Into<redb::Error>) -> ViewError {
    let error = ViewError::from(error.into());
    match shared {
        Some(shared) => shared.note(error),
        None => error,
    }
}

fn bounds<'a>(from: &'a [u8], to: Option<&'a [u8]>) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    // redb refuses a range whose end lies before its start; such a range is empty.
    let end = match to {
        Some(to) if to < from => Bound::Excluded(from),
        Some(to) => Bound::Excluded(to),
        None => Bound::Unbounded,
    };
    (Bound::Included(from), end)
}

/// Every table within one write transaction.
pub struct Tables<'t> {
    open: Vec<Table<'t, Bytes, Bytes>>,
    tenant: Option<Tenant>,
}

impl<'t> Tables<'t> {
    pub(crate) fn open(transaction: &'t WriteTransaction) -> Result<Self, ViewError> {
        let open = AnyTable::all().map(|id| transaction.open_table(id.definition()));
        Ok(Self {
            open: open.collect::<Result<_, _>>()?,
            tenant: None,
        })
    }

    /// Whether reads and writes go to the rows of this tenant.
    pub(crate) fn is_of(&self, tenant: &Tenant) -> bool {
        self.tenant.as_ref() == scope(tenant)
    }

    /// Directs further reads and writes to the rows of this tenant.
    pub(crate) fn select(&mut self, tenant: &Tenant) {
        self.tenant = scope(tenant).cloned();
    }

    fn locate(&self, table: impl Into<AnyTable>) -> Location {
        Location::of(self.tenant.as_ref(), table.into())
    }

    /// Writes a row.
    pub(crate) fn put(
        &mut self,
        table: impl Into<AnyTable>,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), ViewError> {
        let at = self.locate(table);
        self.open[at.table.index()].insert(&*at.key(key), value)?;
        Ok(())
    }

    /// Writes a value.
    pub(crate) fn set<V: Migrate>(
        &mut self,
        table: impl Into<AnyTable>,
        key: &[u8],
        value: &V,
    ) -> Result<(), ViewError> {
        self.put(table, key, &value.to_stored()?)
    }

    /// Removes a row; answers whether it was there.
    pub(crate) fn remove(&mut self, table: impl Into<AnyTable>, key: &[u8]) -> Result<bool, ViewError> {
        let at = self.locate(table);
        Ok(self.open[at.table.index()].remove(&*at.key(key))?.is_some())
    }

    /// Keys that begin with `prefix`, at most `max`.
    pub(crate) fn keys(
        &self,
        table: impl Into<AnyTable>,
        prefix: &[u8],
        max: usize,
    ) -> Result<Vec<Vec<u8>>, ViewError> {
        self.prefixed(table, prefix)?
            .take(max)
            .map(|row| Ok(row?.key().to_vec()))
            .collect()
    }
}

impl Read for Tables<'_> {
    fn get<V>(
        &self,
        table: impl Into<AnyTable>,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Result<V, ViewError>,
    ) -> Result<Option<V>, ViewError> {
        let at = self.locate(table);
        match self.open[at.table.index()].get(&*at.key(key))? {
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
        let at = self.locate(table);
        let range =
            self.open[at.table.index()].range::<&[u8]>(bounds(&at.key(from), at.end(to).as_deref()))?;
        Ok(Rows {
            range: Some(range),
            skip: at.prefix.len(),
            shared: None,
        })
    }
}

/// Every table at one moment. Tables are opened when they are first asked.
pub(crate) struct Snapshot {
    open: [OnceLock<ReadOnlyTable<Bytes, Bytes>>; COUNT],
    transaction: Arc<ReadTransaction>,
    tenant: Option<Tenant>,
    shared: Option<Arc<Shared>>,
    /// Behind the transaction, so that it outlives it: a database that is closed answers nobody.
    _database: Arc<Database>,
}

impl Snapshot {
    /// Begins a read transaction; errors that it meets are told to `shared`.
    pub(crate) fn begin(database: Arc<Database>, shared: Option<Arc<Shared>>) -> Result<Self, ViewError> {
        let transaction = database
            .begin_read()
            .map_err(|error| note(shared.as_ref(), error))?;
        Ok(Self {
            open: [const { OnceLock::new() }; COUNT],
            transaction: Arc::new(transaction),
            tenant: None,
            shared,
            _database: database,
        })
    }

    /// The same moment, with the rows of another tenant.
    pub(crate) fn of(&self, tenant: &Tenant) -> Self {
        Self {
            open: [const { OnceLock::new() }; COUNT],
            transaction: self.transaction.clone(),
            tenant: scope(tenant).cloned(),
            shared: self.shared.clone(),
            _database: self._database.clone(),
        }
    }

    /// The tenant whose rows this reads.
    pub(crate) fn tenant(&self) -> &Tenant {
        self.tenant.as_ref().unwrap_or(&crate::DATA_TENANT)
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
        let slot = &self.open[table.index()];
        if let Some(open) = slot.get() {
            return Ok(Some(open));
        }
        let open = self.transaction.open_table(table.definition());
        if !matches!(table, AnyTable::BuiltIn(_))
            && matches!(open, Err(redb::TableError::TableDoesNotExist(_)))
        {
            return Ok(None);
        }
        let open = open.map_err(|error| note(self.shared.as_ref(), error))?;
        Ok(Some(slot.get_or_init(|| open)))
    }

    /// As [`Read::rows`], not bound to a borrow of the snapshot. The caller keeps the snapshot.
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
        match table
            .get(&*at.key(key))
            .map_err(|error| note(self.shared.as_ref(), error))?
        {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_successor_is_the_least_string_above_the_prefix() {
        assert_eq!(successor(b"a"), Some(b"b".to_vec()));
        assert_eq!(successor(&[1, 0xff, 0xff]), Some(vec![2]));
        assert_eq!(successor(&[0xff]), None);
        assert_eq!(successor(&[]), None);
    }
}
