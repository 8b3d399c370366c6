//! The tables of the view database, with write ([`Tables`]) and read ([`Snapshot`]) transactions.
//!
//! Every table maps bytes to bytes, and its projection defines the encoding.

mod snapshot;
mod tenant;
mod write;

pub(crate) use snapshot::{Snapshot, Version};
pub(crate) use tenant::scope;
pub use write::Tables;

use crate::error::ViewError;
use crate::shared::Shared;
use redb::{AccessGuard, TableDefinition};
use std::ops::Bound;
use std::sync::Arc;
use stead_event::Migrate;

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
        TableId::ALL.iter().map(|id| Self::from(*id)).chain([Self::Modules, Self::Tenants])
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
    /// Whether its rows are derived from the log alone. The other tables record progress.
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

    /// The rows in `from..to`, or to the end if `to` is `None`.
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

/// The smallest byte string that is greater than all with this prefix, if there is one.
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
            Ok((key, value)) => Ok(Row { key, value, skip: self.skip }),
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
