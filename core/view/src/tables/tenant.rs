//! Places the buckets, locks and publications of tenants other than `main` in one shared table.
//!
//! A key there is `TENANT NUL TABLE NUL`, followed by the key that `main` would use. Folds and readers see only the
//! last part, so they need no knowledge of tenants.

use super::{AnyTable, TableId, successor};
use std::borrow::Cow;
use stead_event::Tenant;

/// The place of one tenant's table.
pub(super) struct Location {
    pub table: AnyTable,
    pub prefix: Vec<u8>,
}

impl Location {
    /// `None` is the main tenant.
    pub fn of(tenant: Option<&Tenant>, table: AnyTable) -> Self {
        match tenant.filter(|_| is_per_tenant(table)) {
            Some(tenant) => Self {
                table: AnyTable::Tenants,
                prefix: [tenant.as_str().as_bytes(), &[0], table.name().as_bytes(), &[0]].concat(),
            },
            None => Self { table, prefix: Vec::new() },
        }
    }

    pub fn key<'a>(&self, key: &'a [u8]) -> Cow<'a, [u8]> {
        match self.prefix.is_empty() {
            true => key.into(),
            false => [&self.prefix, key].concat().into(),
        }
    }

    /// The end of a range, which never reaches the next table.
    pub fn end<'a>(&self, to: Option<&'a [u8]>) -> Option<Cow<'a, [u8]>> {
        to.map(|to| self.key(to)).or_else(|| successor(&self.prefix).map(Cow::Owned))
    }
}

fn is_per_tenant(table: AnyTable) -> bool {
    use TableId::{ConfigRevisions, Keys, Meta, Points, Sealed, Times};
    matches!(table, AnyTable::BuiltIn(id) if !matches!(id, Meta | Points | Times | Keys | ConfigRevisions | Sealed))
}

/// The tenant whose rows the events of a log use. The system log has no rows of its own.
pub(crate) fn scope(tenant: &Tenant) -> Option<&Tenant> {
    (!matches!(tenant.as_str(), "main" | "system")).then_some(tenant)
}
