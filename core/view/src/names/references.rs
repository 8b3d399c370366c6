//! The list of all references to stored blocks. Garbage collection, replication, health checks, recovery reports and
//! backups all read it.

use super::locations::Layout;
use super::stored::{StoredBucket, StoredObject, StoredPart, StoredUpload};
use super::{Names, rows, snapshots};
use crate::error::ViewError;
use crate::segments::StoredSegment;
use crate::tables::{AnyTable, Read, Row, Snapshot, TableId, scope};
use crate::{archive, modules, published};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};
use stead_event::{Cid, Position, Tenant, Timestamp};
use stead_log::archive::Destination;

/// In the order in which an object's state moves between tables, so that a paged listing meets a state that moves.
const TABLES: [(TableId, ReferenceKind); 7] = [
    (TableId::Uploads, ReferenceKind::Upload),
    (TableId::Current, ReferenceKind::Object),
    (TableId::Versions, ReferenceKind::Version),
    (TableId::History, ReferenceKind::History),
    (TableId::Pins, ReferenceKind::Pin),
    (TableId::Published, ReferenceKind::Publication),
    (TableId::Sealed, ReferenceKind::Segment),
];

/// The parts of a listing that follow the tables of `main`.
const MODULES: usize = TABLES.len();
const TENANTS: usize = MODULES + 1;

/// The kind of record that holds a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReferenceKind {
    /// A current object.
    Object,
    /// A noncurrent version.
    Version,
    /// An overwritten or deleted state that is still retained.
    History,
    /// A part of an open multipart upload.
    Upload,
    /// An IPFS pin.
    Pin,
    /// A directory that is published to IPFS.
    Publication,
    /// The block copy of a sealed log segment, or of the state checkpoint.
    Segment,
    /// A row in a module's table.
    Module,
}

impl ReferenceKind {
    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Object => "object",
            Self::Version => "version",
            Self::History => "history",
            Self::Upload => "upload",
            Self::Pin => "pin",
            Self::Publication => "publication",
            Self::Segment => "segment",
            Self::Module => "module",
        }
    }
}

/// A named root of a tree of blocks.
#[derive(Clone, Debug)]
pub struct Reference {
    /// The kind of record.
    pub kind: ReferenceKind,
    /// The bucket, as `TENANT:BUCKET` outside `main`; empty for a segment, `module:NAME` for a module.
    pub bucket: String,
    /// The key or prefix; `TENANT/FIRST-LAST` for a segment, `TENANT/TABLE/KEY` for a module.
    pub key: String,
    /// The version id, or the upload id of a part.
    pub id: Option<String>,
    /// The log position that stored an object or part of `main`.
    pub position: Option<Position>,
    /// The root block.
    pub root: Cid,
    /// The list of stripes, if the data is erasure coded.
    pub stripes: Option<Cid>,
    /// Whether the tree was imported incomplete on purpose.
    pub partial: bool,
    /// The id of an object's bucket in `main`. Other tenants have the default placement.
    pub(super) bucket_id: Option<u64>,
    /// When an object was overwritten or deleted.
    pub(super) superseded: Option<Timestamp>,
    /// Whether it is a segment that was archived to an external store.
    pub(crate) is_in_store: bool,
    /// Table, key and value hash of the source row.
    source: (AnyTable, Vec<u8>, u64),
    /// The owner of the source row, unless it is `main`.
    tenant: Option<Tenant>,
}

impl Reference {
    /// The id of an object's bucket, which may have been deleted since.
    pub fn bucket_id(&self) -> Option<u64> {
        self.bucket_id
    }

    /// The tenant, unless it is `main`, and the id of an object's bucket in that tenant.
    pub fn origin(&self) -> (Option<&Tenant>, Option<u64>) {
        let is_object =
            matches!(self.kind, ReferenceKind::Object | ReferenceKind::Version | ReferenceKind::History);
        (self.tenant.as_ref(), rows::bucket_of(&self.source.1).filter(|_| is_object))
    }

    /// When an object was overwritten or deleted, unless a snapshot retains it.
    pub fn superseded(&self) -> Option<Timestamp> {
        self.superseded
    }

    /// Positions and bucket ids mean nothing outside their own log, so they are dropped.
    fn in_tenant(self, tenant: &Tenant) -> Self {
        Self {
            bucket: format!("{tenant}:{}", self.bucket),
            position: None,
            bucket_id: None,
            tenant: Some(tenant.clone()),
            ..self
        }
    }

    /// The name in backups and their damage reports.
    pub fn label(&self) -> String {
        match self.kind {
            ReferenceKind::Object | ReferenceKind::Module => format!("{}/{}", self.bucket, self.key),
            kind => format!("{}/{} ({})", self.bucket, self.key, kind.name()),
        }
    }
}

/// The position of a listing. The default is the start.
#[derive(Clone, Debug, Default)]
pub struct ReferenceCursor {
    table: usize,
    from: Vec<u8>,
}

impl ReferenceCursor {
    /// Encodes the cursor for storage.
    pub fn to_bytes(&self) -> Vec<u8> {
        [&[self.table as u8], &self.from[..]].concat()
    }

    /// The inverse of [`Self::to_bytes`]. No bytes mean the start.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let (table, from) = bytes.split_first().unwrap_or((&0, &[]));
        Self { table: usize::from(*table), from: from.to_vec() }
    }
}

impl Names {
    /// Lists about `max` references, and returns the cursor of the next page if there is one. Each page may use a new
    /// snapshot, so a long listing need not hold a transaction open. See also [`Self::unknown_roots`].
    pub fn references(
        &self,
        cursor: &ReferenceCursor,
        max: usize,
    ) -> Result<(Vec<Reference>, Option<ReferenceCursor>), ViewError> {
        let mut page = Vec::new();
        let next = match cursor.table {
            TENANTS => self.tenant_references(&cursor.from, max, &mut page)?,
            MODULES => self
                .module_references(Some(&cursor.from), max, &mut page)?
                .map(|from| ReferenceCursor { table: MODULES, from }),
            _ => self.of(&crate::DATA_TENANT).own_references(cursor, max, &mut page)?,
        };
        let following = if cursor.table < MODULES { MODULES } else { TENANTS };
        if next.is_some() || cursor.table == TENANTS {
            return Ok((page, next));
        }
        let start = ReferenceCursor { table: following, from: Vec::new() };
        let (rest, next) = self.references(&start, max.saturating_sub(page.len()))?;
        page.extend(rest);
        Ok((page, next))
    }

    /// Fills the page with the references of other tenants. `from` is a tenant's name, a NUL and its own cursor.
    fn tenant_references(
        &self,
        from: &[u8],
        max: usize,
        page: &mut Vec<Reference>,
    ) -> Result<Option<ReferenceCursor>, ViewError> {
        let mut parts = from.splitn(2, |byte| *byte == 0);
        let (first, cursor) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        for names in self.tenants()?.iter().skip(1) {
            let (name, mut own) = (names.tenant().as_str().as_bytes(), Vec::new());
            if name < first {
                continue;
            }
            let cursor = ReferenceCursor::from_bytes(if name == first { cursor } else { &[] });
            let next = names.own_references(&cursor, max.saturating_sub(page.len()), &mut own)?;
            page.extend(own.into_iter().map(|reference| reference.in_tenant(names.tenant())));
            if let Some(next) = next {
                return Ok(Some(ReferenceCursor {
                    table: TENANTS,
                    from: [name, &[0], &next.to_bytes()].concat(),
                }));
            }
        }
        Ok(None)
    }

    /// Fills the page with the references in this tenant's built-in tables.
    fn own_references(
        &self,
        cursor: &ReferenceCursor,
        max: usize,
        page: &mut Vec<Reference>,
    ) -> Result<Option<ReferenceCursor>, ViewError> {
        let buckets = self.bucket_names()?;
        let mut retained = snapshots::Retained::default();
        // The segments of all logs are listed with `main`.
        let count = TABLES.len() - usize::from(scope(self.tenant()).is_some());
        for (index, (table, kind)) in TABLES.into_iter().enumerate().take(count).skip(cursor.table) {
            let from: &[u8] = if index == cursor.table { &cursor.from } else { &[] };
            for row in self.snapshot.rows(table, from, None)? {
                let row = row?;
                if page.len() >= max.max(1) {
                    let from = row.key().to_vec();
                    return Ok(Some(ReferenceCursor { table: index, from }));
                }
                let bucket = rows::bucket_of(row.key()).and_then(|id| buckets.get(&id));
                let layout = bucket.map(|(_, bucket)| Layout::new(&*self.snapshot, bucket));
                let bucket = bucket.map_or("", |(name, _)| name);
                match kind {
                    ReferenceKind::Upload => page.extend(self.upload_references(bucket, &row)?),
                    ReferenceKind::Segment => {
                        match archive::destination(&*self.snapshot, row.key())? {
                            Some(Destination::Backup(_)) => {}
                            destination => {
                                let segment = decode((table, kind), bucket, layout, &row)?;
                                page.extend(segment.map(|segment| Reference {
                                    is_in_store: destination.is_some(),
                                    ..segment
                                }));
                            }
                        }
                    }
                    ReferenceKind::History if retained.contains(&*self.snapshot, row.key())? => {
                        let history = decode((table, kind), bucket, layout, &row)?;
                        page.extend(history.map(|history| Reference { superseded: None, ..history }));
                    }
                    _ => page.extend(decode((table, kind), bucket, layout, &row)?),
                }
            }
        }
        Ok(None)
    }

    /// The roots in the tables of all modules and tenants.
    pub fn module_roots(&self) -> Result<Vec<Cid>, ViewError> {
        let (mut roots, mut from) = (Vec::new(), Some(Vec::new()));
        while let Some(key) = from {
            let mut page = Vec::new();
            from = self.module_references(Some(&key), super::roots::PAGE, &mut page)?;
            roots.extend(page.iter().map(|reference| reference.root));
        }
        Ok(roots)
    }

    /// Fills the page with references of modules, and returns the key to continue from.
    fn module_references(
        &self,
        from: Option<&[u8]>,
        max: usize,
        page: &mut Vec<Reference>,
    ) -> Result<Option<Vec<u8>>, ViewError> {
        for status in self.modules.status(&*self.snapshot)? {
            // Outdated rows may refer to blocks that other nodes have collected.
            if status.problem.is_some() || self.of(&status.tenant).is_closed()? {
                continue;
            }
            for row in modules::root_rows(&*self.snapshot, &status, from)? {
                let row = row?;
                if page.len() >= max.max(1) {
                    return Ok(Some(row.key().to_vec()));
                }
                let (key, roots) = modules::decode_roots(&row)?;
                let origin = (AnyTable::Modules, ReferenceKind::Module);
                let name = (format!("module:{}", status.module), key);
                let Some(first) = roots.first() else { continue };
                let template = reference(origin, &row, name, *first);
                page.extend(roots.into_iter().map(|root| Reference {
                    root,
                    tenant: scope(&status.tenant).cloned(),
                    ..template.clone()
                }));
            }
        }
        Ok(None)
    }

    /// Whether the record behind a reference from an earlier snapshot still exists unchanged.
    pub fn has_reference(&self, reference: &Reference) -> Result<bool, ViewError> {
        let (table, key, value) = &reference.source;
        let names = self.of(reference.tenant.as_ref().unwrap_or(&crate::DATA_TENANT));
        Ok(!names.is_closed()? && names.snapshot.get(*table, key, |bytes| Ok(hash(bytes)))? == Some(*value))
    }

    /// Buckets and their names by id, including deleted buckets.
    fn bucket_names(&self) -> Result<HashMap<u64, (String, StoredBucket)>, ViewError> {
        let mut names = HashMap::new();
        for table in [TableId::Buckets, TableId::GoneBuckets] {
            for row in self.snapshot.rows(table, &[], None)? {
                let row = row?;
                let bucket = row.value::<StoredBucket>()?;
                names.insert(bucket.id, (split_key(&row).0, bucket));
            }
        }
        Ok(names)
    }

    fn upload_references(&self, bucket: &str, row: &Row<'_>) -> Result<Vec<Reference>, ViewError> {
        let id = row.value::<StoredUpload>()?.id;
        let name = (bucket.to_owned(), rows::key_of_escaped(row.key(), 16)?);
        let parts = self.snapshot.prefixed(TableId::Parts, id.as_bytes())?.map(|row| {
            let row = row?;
            let part = row.value::<StoredPart>()?.record();
            Ok(Reference {
                id: Some(id.to_string()),
                position: Some(part.seq),
                stripes: part.stripes,
                ..reference((TableId::Parts, ReferenceKind::Upload), &row, name.clone(), part.cid)
            })
        });
        parts.collect()
    }
}

fn decode(
    origin: (TableId, ReferenceKind),
    bucket: &str,
    layout: Option<Layout<'_, Snapshot>>,
    row: &Row<'_>,
) -> Result<Option<Reference>, ViewError> {
    let new = |name, root| reference(origin, row, name, root);
    Ok(match origin.1 {
        ReferenceKind::Publication => published::root_of(row)?.map(|root| new(split_key(row), root)),
        ReferenceKind::Pin => {
            let pin = published::pin_record(row)?;
            Some(Reference { partial: pin.partial, ..new((pin.bucket, pin.key), pin.cid) })
        }
        ReferenceKind::Segment => {
            let segment = row.value::<StoredSegment>()?.0;
            let name = if row.key() == archive::CHECKPOINT_ROW {
                format!("checkpoint-{}", segment.last)
            } else {
                format!("{}/{}-{}", segment.tenant, segment.first, segment.last)
            };
            Some(new((String::new(), name), segment.cid))
        }
        kind => {
            let key = match kind {
                ReferenceKind::Object => rows::key_of_current(row.key())?.to_owned(),
                _ => rows::key_of_escaped(row.key(), 8)?,
            };
            let key = match layout.filter(|layout| layout.is_redirected) {
                Some(layout) => layout.key(&key)?.into_owned(),
                None => key,
            };
            let stored = row.value::<StoredObject>()?;
            let superseded = stored.superseded.map(|(_, micros)| Timestamp::from_micros(micros));
            let object = stored.record(kind != ReferenceKind::History);
            object.cid.map(|root| Reference {
                id: object.version,
                bucket_id: rows::bucket_of(row.key()),
                superseded,
                position: Some(object.seq),
                stripes: object.stripes,
                ..new((bucket.to_owned(), key), root)
            })
        }
    })
}

fn reference(
    (table, kind): (impl Into<AnyTable>, ReferenceKind),
    row: &Row<'_>,
    (bucket, key): (String, String),
    root: Cid,
) -> Reference {
    let source = (table.into(), row.key().to_vec(), hash(row.bytes()));
    Reference {
        kind,
        bucket,
        key,
        id: None,
        position: None,
        root,
        stripes: None,
        partial: false,
        bucket_id: None,
        superseded: None,
        is_in_store: false,
        source,
        tenant: None,
    }
}

/// Splits a row key at its first NUL.
fn split_key(row: &Row<'_>) -> (String, String) {
    let key = String::from_utf8_lossy(row.key());
    let (first, rest) = key.split_once('\0').unwrap_or((&key, ""));
    (first.to_owned(), rest.to_owned())
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}
