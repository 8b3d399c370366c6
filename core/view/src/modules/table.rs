//! Typed access to the tables of one module and tenant.

use super::layout::{Roots, Scope, Section};
use super::{Modules, ReleasedRoots, StateError};
use crate::error::ViewError;
use crate::tables::{AnyTable, Read, Snapshot, Tables, successor};
use ipld_core::ipld::Ipld;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::marker::PhantomData;
use stead_event::{Position, Tenant};

/// CBOR tag 42, which starts every link in DAG-CBOR.
const LINK_TAG: [u8; 2] = [0xd8, 42];

/// A sorted map from byte strings to rows of type `V`.
///
/// Every `Cid` in a row is a GC root: its blocks are kept, repaired, checked and backed up while the row exists.
pub struct Table<V> {
    name: &'static str,
    rewritten: bool,
    row: PhantomData<fn() -> V>,
}

impl<V> Table<V> {
    /// Declares a table. The name must be unique within the module and contain no NUL.
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            rewritten: false,
            row: PhantomData,
        }
    }

    /// Frees the blocks of replaced and removed rows within minutes, without a grace period. A long read of them needs a
    /// [`ReadGuard`](stead_block::ReadGuard).
    #[must_use]
    pub const fn rewritten(mut self) -> Self {
        self.rewritten = true;
        self
    }
}

/// Keys with their rows, in key order.
type Page<V> = Vec<(Vec<u8>, V)>;
/// The outer error is the database's; the inner one is the module's.
type Lookup<T> = Result<Result<T, StateError>, ViewError>;

impl<V: DeserializeOwned> Table<V> {
    fn get(&self, read: &impl Read, scope: &Scope, key: &[u8]) -> Lookup<Option<V>> {
        let key = scope.row(Section::Rows, self.name, key);
        Ok(read
            .get(AnyTable::Modules, &key, |bytes| Ok(self.decode(bytes)))?
            .transpose())
    }

    fn scan(
        &self,
        read: &impl Read,
        scope: &Scope,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Lookup<Page<V>> {
        let full_key = |key| scope.row(Section::Rows, self.name, key);
        let next = after.map(|key| [key, &[0]].concat()).unwrap_or_default();
        let (from, to) = (full_key(prefix.max(&next)), successor(&full_key(prefix)));
        let skip = full_key(&[]).len();
        let rows = read.rows(AnyTable::Modules, &from, to.as_deref())?.take(limit);
        rows.map(|row| row.map(|row| Ok((row.key()[skip..].to_vec(), self.decode(row.bytes())?))))
            .collect()
    }

    fn decode(&self, bytes: &[u8]) -> Result<V, StateError> {
        serde_ipld_dagcbor::from_slice(bytes).map_err(|error| {
            StateError::Invalid(format!("cannot decode a row of table {}: {error}", self.name))
        })
    }
}

/// A consistent snapshot of a module's tables. Drop it promptly: it keeps old database pages in use.
pub struct Reader {
    snapshot: Snapshot,
    scope: Scope,
    kinds: BTreeSet<String>,
}

impl Reader {
    pub(crate) fn new(
        snapshot: Snapshot,
        modules: &Modules,
        module: &str,
        tenant: &Tenant,
    ) -> Result<Self, StateError> {
        let scope = Scope::new(module, tenant);
        let status = modules.status_of(&snapshot, &scope)?;
        match status
            .map(|status| (status.problem, status.kinds))
            .unwrap_or_default()
        {
            (Some(problem), _) => Err(StateError::Unavailable(problem)),
            (None, kinds) => Ok(Self {
                snapshot,
                scope,
                kinds,
            }),
        }
    }

    /// Looks up a row.
    pub fn get<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<V>, StateError> {
        table.get(&self.snapshot, &self.scope, key.as_ref())?
    }

    /// Lists up to `limit` rows whose keys start with `prefix` and are greater than `after`.
    pub fn scan<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Page<V>, StateError> {
        table.scan(&self.snapshot, &self.scope, prefix, after, limit)?
    }

    /// The position of a subject's last event, or 0 if it has none or was deleted.
    pub fn revision(&self, subject: &str) -> Result<Position, StateError> {
        Ok(self.scope.revision(&self.snapshot, subject)?)
    }

    /// Whether the tenant's log has an event of this kind.
    pub fn has_kind(&self, kind: &str) -> bool {
        self.kinds.contains(kind)
    }
}

/// A module's tables during a fold.
pub struct Writer<'a, 't> {
    tables: &'a mut Tables<'t>,
    scope: &'a Scope,
    released: &'a ReleasedRoots,
    /// The first database error. It aborts the batch even if the fold ignores it.
    failure: OnceCell<ViewError>,
}

impl<'a, 't> Writer<'a, 't> {
    pub(super) fn new(tables: &'a mut Tables<'t>, scope: &'a Scope, released: &'a ReleasedRoots) -> Self {
        Self {
            tables,
            scope,
            released,
            failure: OnceCell::new(),
        }
    }

    pub(super) fn finish(self) -> Result<(), ViewError> {
        self.failure.into_inner().map_or(Ok(()), Err)
    }

    /// See [`Reader::get`].
    pub fn get<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<V>, StateError> {
        self.check(table.get(&*self.tables, self.scope, key.as_ref()))?
    }

    /// See [`Reader::scan`].
    pub fn scan<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Page<V>, StateError> {
        self.check(table.scan(&*self.tables, self.scope, prefix, after, limit))?
    }

    /// Inserts or replaces a row. Its links must come from the event or from existing rows.
    pub fn put<V: Serialize>(
        &mut self,
        table: &Table<V>,
        key: impl AsRef<[u8]>,
        row: &V,
    ) -> Result<(), StateError> {
        let bytes = serde_ipld_dagcbor::to_vec(row).map_err(StateError::invalid)?;
        let mut links = Vec::new();
        if bytes.windows(2).any(|pair| pair == LINK_TAG) {
            let decoded: Ipld = serde_ipld_dagcbor::from_slice(&bytes).map_err(StateError::invalid)?;
            decoded.references(&mut links);
        }
        let result = self.write(table, key.as_ref(), Some(&bytes), &Roots(links));
        self.check(result)
    }

    /// Removes a row, if it exists. GC may then free its blocks.
    pub fn remove<V>(&mut self, table: &Table<V>, key: impl AsRef<[u8]>) -> Result<(), StateError> {
        let result = self.write(table, key.as_ref(), None, &Roots(Vec::new()));
        self.check(result)
    }

    fn write<V>(
        &mut self,
        table: &Table<V>,
        key: &[u8],
        row: Option<&[u8]>,
        roots: &Roots,
    ) -> Result<(), ViewError> {
        let [row_key, roots_key] =
            [Section::Rows, Section::Roots].map(|section| self.scope.row(section, table.name, key));
        if table.rewritten
            && let Some(Roots(previous)) = self.tables.value(AnyTable::Modules, &roots_key)?
        {
            let released = previous.into_iter().filter(|root| !roots.0.contains(root));
            released.for_each(|root| self.released.push(root));
        }
        match row {
            Some(row) => self.tables.put(AnyTable::Modules, &row_key, row)?,
            None => _ = self.tables.remove(AnyTable::Modules, &row_key)?,
        }
        match roots.0.is_empty() {
            true => self.tables.remove(AnyTable::Modules, &roots_key).map(drop),
            false => self.tables.set(AnyTable::Modules, &roots_key, roots),
        }
    }

    fn check<T>(&self, result: Result<T, ViewError>) -> Result<T, StateError> {
        result.map_err(|error| StateError::Unavailable(self.failure.get_or_init(|| error).to_string()))
    }
}
