//! The tables within a write transaction.

use super::tenant::{Location, scope};
use super::{AnyTable, Bytes, COUNT, Read, Rows, bounds};
use crate::error::ViewError;
use redb::{ReadableTable, Table, WriteTransaction};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use stead_event::{Migrate, Tenant};

/// The buffer of module rows is written when it has this many.
const BUFFERED_ROWS: usize = 1024;

/// Every table within one write transaction. A table is opened on first use.
pub struct Tables<'t> {
    transaction: &'t WriteTransaction,
    open: Box<[OnceLock<Table<'t, Bytes, Bytes>>]>,
    /// Changes to [`AnyTable::Modules`] that are not written yet. `None` is a removal.
    buffered: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    tenant: Option<Tenant>,
}

impl<'t> Tables<'t> {
    pub(crate) fn new(transaction: &'t WriteTransaction) -> Self {
        Self {
            transaction,
            open: (0..COUNT).map(|_| OnceLock::new()).collect(),
            buffered: BTreeMap::new(),
            tenant: None,
        }
    }

    /// Creates the tables that are missing.
    pub(crate) fn create_all(&self) -> Result<(), ViewError> {
        AnyTable::all().try_for_each(|table| self.table(table).map(drop))
    }

    fn table(&self, table: AnyTable) -> Result<&Table<'t, Bytes, Bytes>, ViewError> {
        let slot = &self.open[table.index()];
        if let Some(open) = slot.get() {
            return Ok(open);
        }
        let open = self.transaction.open_table(table.definition())?;
        Ok(slot.get_or_init(|| open))
    }

    fn table_mut(&mut self, table: AnyTable) -> Result<&mut Table<'t, Bytes, Bytes>, ViewError> {
        self.table(table)?;
        Ok(self.open[table.index()].get_mut().expect("it was opened above"))
    }

    /// Writes or removes a row of the modules' table at the next [`Self::flush`], so that a row that many events
    /// change is written once. Lookups see the change at once, but ranges only after the flush.
    pub(crate) fn buffer(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), ViewError> {
        self.buffered.insert(key, value);
        if self.buffered.len() >= BUFFERED_ROWS {
            self.flush()?;
        }
        Ok(())
    }

    pub(crate) fn flush(&mut self) -> Result<(), ViewError> {
        for (key, value) in std::mem::take(&mut self.buffered) {
            let table = self.table_mut(AnyTable::Modules)?;
            match value {
                Some(value) => table.insert(&key[..], &value[..])?,
                None => table.remove(&key[..])?,
            };
        }
        Ok(())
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
        self.table_mut(at.table)?.insert(&*at.key(key), value)?;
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

    /// Removes a row. Returns whether it existed.
    pub(crate) fn remove(&mut self, table: impl Into<AnyTable>, key: &[u8]) -> Result<bool, ViewError> {
        let at = self.locate(table);
        Ok(self.table_mut(at.table)?.remove(&*at.key(key))?.is_some())
    }

    /// Keys that begin with `prefix`, at most `max`.
    pub(crate) fn keys(
        &self,
        table: impl Into<AnyTable>,
        prefix: &[u8],
        max: usize,
    ) -> Result<Vec<Vec<u8>>, ViewError> {
        self.prefixed(table, prefix)?.take(max).map(|row| Ok(row?.key().to_vec())).collect()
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
        if at.table == AnyTable::Modules
            && let Some(value) = self.buffered.get(key)
        {
            return value.as_deref().map(decode).transpose();
        }
        match self.table(at.table)?.get(&*at.key(key))? {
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
        assert!(at.table != AnyTable::Modules || self.buffered.is_empty());
        let range = self.table(at.table)?.range::<&[u8]>(bounds(&at.key(from), at.end(to).as_deref()))?;
        Ok(Rows { range: Some(range), skip: at.prefix.len(), shared: None })
    }
}
