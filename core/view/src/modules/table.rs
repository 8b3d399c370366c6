//! Typed access to the tables of one module and tenant.

use super::layout::{Roots, Scope, Section};
use super::{ModuleStatus, Modules, ReleasedRoots, StateError};
use crate::error::ViewError;
use crate::tables::{AnyTable, Read, Snapshot, Tables, successor};
use ipld_core::ipld::Ipld;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::{OnceCell, RefCell};
use std::marker::PhantomData;
use std::sync::Arc;
use stead_event::{Migrate, Position, Tenant};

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
        Self { name, rewritten: false, row: PhantomData }
    }

    /// Frees the blocks of replaced and removed rows within minutes, without a grace period. A long read of them needs a
    /// [`ReadGuard`](stead_block::ReadGuard).
    #[must_use]
    pub const fn rewritten(mut self) -> Self {
        self.rewritten = true;
        self
    }

    fn untyped(&self) -> Table<()> {
        Table { name: self.name, rewritten: self.rewritten, row: PhantomData }
    }
}

/// Keys with their rows, in key order.
type Page<V> = Vec<(Vec<u8>, V)>;
/// The outer error is the database's; the inner one is the module's.
type Lookup<T> = Result<Result<T, StateError>, ViewError>;

/// Takes a key and its encoded row. It is not generic, so that the database's code is compiled once.
type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), StateError>;

enum Keys<'a> {
    One(&'a [u8]),
    Range { prefix: &'a [u8], after: Option<&'a [u8]>, limit: usize },
}

impl Keys<'_> {
    fn visit(self, read: &impl Read, scope: &Scope, table: &str, visit: Visit<'_>) -> Lookup<()> {
        let full_key = |key: &[u8]| scope.row(Section::Rows, table, key);
        match self {
            Self::One(key) => Ok(read
                .get(AnyTable::Modules, &full_key(key), |bytes| Ok(visit(key, bytes)))?
                .unwrap_or(Ok(()))),
            Self::Range { prefix, after, limit } => {
                let next = after.map(|key| [key, &[0]].concat()).unwrap_or_default();
                let (from, to) = (full_key(prefix.max(&next)), successor(&full_key(prefix)));
                let skip = full_key(&[]).len();
                let rows = read.rows(AnyTable::Modules, &from, to.as_deref())?.take(limit);
                rows.map(|row| row.map(|row| visit(&row.key()[skip..], row.bytes()))).collect()
            }
        }
    }
}

impl<V: DeserializeOwned> Table<V> {
    fn first(&self, read: impl FnOnce(Visit<'_>) -> Result<(), StateError>) -> Result<Option<V>, StateError> {
        let mut found = None;
        read(&mut |_, bytes| self.decode(bytes).map(|row| found = Some(row)))?;
        Ok(found)
    }

    fn page(&self, read: impl FnOnce(Visit<'_>) -> Result<(), StateError>) -> Result<Page<V>, StateError> {
        let mut page = Vec::new();
        read(&mut |key, bytes| self.decode(bytes).map(|row| page.push((key.to_vec(), row))))?;
        Ok(page)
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
    status: Option<Arc<ModuleStatus>>,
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
        match status.as_ref().and_then(|status| status.problem.clone()) {
            Some(problem) => Err(StateError::Unavailable(problem)),
            None => Ok(Self { snapshot, scope, status }),
        }
    }

    /// Looks up a row.
    pub fn get<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<V>, StateError> {
        table.first(|visit| self.visit(table.name, Keys::One(key.as_ref()), visit))
    }

    /// Lists up to `limit` rows whose keys start with `prefix` and are greater than `after`.
    pub fn scan<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Page<V>, StateError> {
        table.page(|visit| self.visit(table.name, Keys::Range { prefix, after, limit }, visit))
    }

    fn visit(&self, table: &str, keys: Keys<'_>, visit: Visit<'_>) -> Result<(), StateError> {
        keys.visit(&self.snapshot, &self.scope, table, visit)?
    }

    /// The position of a subject's last event, or 0 if it has none or was deleted.
    pub fn revision(&self, subject: &str) -> Result<Position, StateError> {
        Ok(self.scope.revision(&self.snapshot, subject)?)
    }

    /// Whether the tenant's log has an event of this kind.
    pub fn has_kind(&self, kind: &str) -> bool {
        self.status.as_ref().is_some_and(|status| status.kinds.contains(kind))
    }
}

/// A module's tables during a fold.
pub struct Writer<'a, 't> {
    /// In a cell, because a scan must first write the buffered rows.
    tables: RefCell<&'a mut Tables<'t>>,
    scope: &'a Scope,
    released: &'a ReleasedRoots,
    /// Whether any row of the module has links. If not, a write has no roots to replace.
    has_roots: &'a mut bool,
    /// The first database error. It aborts the batch even if the fold ignores it.
    failure: OnceCell<ViewError>,
}

impl<'a, 't> Writer<'a, 't> {
    pub(super) fn new(
        tables: &'a mut Tables<'t>,
        scope: &'a Scope,
        released: &'a ReleasedRoots,
        has_roots: &'a mut bool,
    ) -> Self {
        Self { tables: RefCell::new(tables), scope, released, has_roots, failure: OnceCell::new() }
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
        table.first(|visit| self.visit(table.name, Keys::One(key.as_ref()), visit))
    }

    /// See [`Reader::scan`].
    pub fn scan<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Page<V>, StateError> {
        table.page(|visit| self.visit(table.name, Keys::Range { prefix, after, limit }, visit))
    }

    fn visit(&self, table: &str, keys: Keys<'_>, visit: Visit<'_>) -> Result<(), StateError> {
        let mut tables = self.tables.borrow_mut();
        if matches!(keys, Keys::Range { .. }) {
            self.check(tables.flush())?;
        }
        self.check(keys.visit(&**tables, self.scope, table, visit))?
    }

    /// Inserts or replaces a row. Its links must come from the event or from existing rows.
    pub fn put<V: Serialize>(
        &mut self,
        table: &Table<V>,
        key: impl AsRef<[u8]>,
        row: &V,
    ) -> Result<(), StateError> {
        let bytes = serde_ipld_dagcbor::to_vec(row).map_err(StateError::invalid)?;
        self.put_encoded(&table.untyped(), key.as_ref(), bytes)
    }

    fn put_encoded(&mut self, table: &Table<()>, key: &[u8], bytes: Vec<u8>) -> Result<(), StateError> {
        let mut links = Vec::new();
        if bytes.contains(&LINK_TAG[0]) && bytes.windows(2).any(|pair| pair == LINK_TAG) {
            let decoded: Ipld = serde_ipld_dagcbor::from_slice(&bytes).map_err(StateError::invalid)?;
            decoded.references(&mut links);
        }
        let result = self.write(table, key, Some(bytes), &Roots(links));
        self.check(result)
    }

    /// Removes a row, if it exists. GC may then free its blocks.
    pub fn remove<V>(&mut self, table: &Table<V>, key: impl AsRef<[u8]>) -> Result<(), StateError> {
        let result = self.write(&table.untyped(), key.as_ref(), None, &Roots(Vec::new()));
        self.check(result)
    }

    fn write(
        &mut self,
        table: &Table<()>,
        key: &[u8],
        row: Option<Vec<u8>>,
        roots: &Roots,
    ) -> Result<(), ViewError> {
        let tables = self.tables.get_mut();
        tables.buffer(self.scope.row(Section::Rows, table.name, key), row)?;
        *self.has_roots |= !roots.0.is_empty();
        if !*self.has_roots {
            return Ok(());
        }
        let roots_key = self.scope.row(Section::Roots, table.name, key);
        if table.rewritten
            && let Some(Roots(previous)) = tables.value(AnyTable::Modules, &roots_key)?
        {
            let released = previous.into_iter().filter(|root| !roots.0.contains(root));
            released.for_each(|root| self.released.push(root));
        }
        let stored = (!roots.0.is_empty()).then(|| roots.to_stored());
        tables.buffer(roots_key, stored.transpose()?)
    }

    fn check<T>(&self, result: Result<T, ViewError>) -> Result<T, StateError> {
        result.map_err(|error| match self.failure.get_or_init(|| error) {
            ViewError::Rebuilding => StateError::Rebuilding,
            first => StateError::Unavailable(first.to_string()),
        })
    }
}
