//! The keys of the table that all modules share: a section byte, `MODULE NUL TENANT NUL`, and the section's own key.

use super::ModuleStatus;
use super::status::StoredStatus;
use crate::error::ViewError;
use crate::tables::{AnyTable, Read, Row, Rows, successor};
use serde::{Deserialize, Serialize};
use stead_event::{Cid, Position, Tenant};

/// Row keys are cut to this length in reports and backups.
const MAX_LABEL_BYTES: usize = 256;

#[derive(Clone, Copy)]
pub(super) enum Section {
    /// One row that says how the events were folded.
    Status = 0,
    /// The revision of each subject.
    Revisions = 1,
    /// The module's rows, by `TABLE NUL KEY`.
    Rows = 2,
    /// The links in each row that has any, under the same key.
    Roots = 3,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Revision(pub Position);
first_version!(Revision, "module revision");

#[derive(Serialize, Deserialize)]
pub(super) struct Roots(pub Vec<Cid>);
first_version!(Roots, "module roots");

/// The keys of one module and tenant.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope(String);

impl Scope {
    pub fn new(module: &str, tenant: &Tenant) -> Self {
        Self([module, "\0", tenant.as_str(), "\0"].concat())
    }

    pub fn key(&self, section: Section, key: &[u8]) -> Vec<u8> {
        [&[section as u8], self.0.as_bytes(), key].concat()
    }

    pub fn row(&self, section: Section, table: &str, key: &[u8]) -> Vec<u8> {
        [&[section as u8], self.0.as_bytes(), table.as_bytes(), &[0], key].concat()
    }

    pub fn revision(&self, read: &impl Read, subject: &str) -> Result<Position, ViewError> {
        let stored = read.value(AnyTable::Modules, &self.key(Section::Revisions, subject.as_bytes()))?;
        Ok(stored.map_or(0, |Revision(position)| position))
    }
}

/// The key prefixes of a tenant's rows in one module. Its status is last, because it leads to the others.
pub(crate) fn prefixes(module: &str, tenant: &Tenant) -> [Vec<u8>; 4] {
    let scope = Scope::new(module, tenant);
    [Section::Roots, Section::Rows, Section::Revisions, Section::Status]
        .map(|section| scope.key(section, &[]))
}

/// The key prefixes of a tenant's rows in all modules.
pub(crate) fn tenant_prefixes(read: &impl Read, tenant: &Tenant) -> Result<Vec<Vec<u8>>, ViewError> {
    let mut prefixes = Vec::new();
    for row in read.prefixed(AnyTable::Modules, &[Section::Status as u8])? {
        let status: StoredStatus = row?.value()?;
        if status.tenant == *tenant {
            prefixes.extend(self::prefixes(&status.module, tenant));
        }
    }
    Ok(prefixes)
}

/// The root rows of one module and tenant whose keys are at least `from`.
pub(crate) fn root_rows<'a>(
    read: &'a impl Read,
    status: &ModuleStatus,
    from: Option<&[u8]>,
) -> Result<Rows<'a>, ViewError> {
    let prefix = Scope::new(&status.module, &status.tenant).key(Section::Roots, &[]);
    read.rows(AnyTable::Modules, from.unwrap_or_default().max(&prefix), successor(&prefix).as_deref())
}

/// Returns a root row's `TENANT/TABLE/KEY` and its links.
pub(crate) fn decode_roots(row: &Row<'_>) -> Result<(String, Vec<Cid>), ViewError> {
    let key = String::from_utf8_lossy(&row.key()[..row.key().len().min(MAX_LABEL_BYTES)]);
    let parts: Vec<_> = key.splitn(4, '\0').skip(1).collect();
    Ok((parts.join("/"), row.value::<Roots>()?.0))
}
