//! Attributes each block on this node to one resource, by walking the references that GC keeps.

use super::{DiskUsage, Rows};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use stead_block::{BlockStore, ipld};
use stead_event::{Cid, Tenant, cids};
use stead_module::resources::{Kind, Result, Retained, Scope, trash};
use stead_module::{Failure, codes};
use stead_view::UploadQuery;
use stead_view::names::{Reference, ReferenceCursor, ReferenceKind};

/// The header of a block in a pack.
const RECORD_BYTES: u64 = 64;
/// One pass remembers this many blocks, in about 40 MB. A larger store takes several.
const PASS_BLOCKS: u64 = 3_000_000;
const PAGE: usize = 4096;

struct Owners {
    kinds: Vec<Kind>,
    /// The ids of the buckets in the trash of each measured tenant.
    trashed: HashMap<Tenant, HashSet<u64>>,
    main: Tenant,
}

impl Owners {
    /// The tenant, kind and name of a reference's resource, unless that tenant is not measured.
    fn of<'a>(&'a self, reference: &'a Reference) -> Option<(&'a Tenant, &'a str, &'a str, Retained)> {
        let (tenant, bucket_id) = reference.origin();
        let (tenant, trashed) = self.trashed.get_key_value(tenant.unwrap_or(&self.main))?;
        let name = reference.bucket.rsplit(':').next()?;
        let (kind, name, retained) = match reference.kind {
            ReferenceKind::Module => {
                self.of_row(name, &reference.key).unwrap_or(("module", name, Retained::Live))
            }
            ReferenceKind::Segment => ("log", "sealed", Retained::History),
            ReferenceKind::History if bucket_id.is_some_and(|id| trashed.contains(&id)) => {
                ("bucket", name, Retained::Trash)
            }
            ReferenceKind::History if reference.superseded().is_none() => {
                ("bucket", name, Retained::Snapshot)
            }
            ReferenceKind::History | ReferenceKind::Version => ("bucket", name, Retained::History),
            _ => ("bucket", name, Retained::Live),
        };
        Some((tenant, kind, name, retained))
    }

    /// `row` is `TENANT/TABLE/KEY`.
    fn of_row<'a>(&self, module: &str, row: &'a str) -> Option<(&'a str, &'a str, Retained)> {
        let (table, key) = row.split_once('/')?.1.split_once('/')?;
        let key = key.split('@').next()?;
        if table == trash::CONTENTS {
            return key.split_once('/').map(|(kind, name)| (kind, name, Retained::Trash));
        }
        let own = self.kinds.iter().filter(|kind| kind.module == module);
        let mut users =
            own.filter_map(|kind| Some((kind.name, kind.tables.iter().find(|(name, _)| *name == table)?.1)));
        let (kind, retained) = users.next()?;
        // The keys of a table that several kinds share start with the kind.
        let (kind, name) = users.next().and(key.split_once('/')).unwrap_or((kind, key));
        Some((kind, name, retained))
    }
}

/// Counts the blocks whose hash falls in one part of the key space.
struct Pass<'a> {
    store: &'a BlockStore,
    index: u64,
    count: u64,
    seen: HashSet<u64>,
}

impl Pass<'_> {
    /// The local size of the blocks below a reference that no earlier one has reached.
    fn new_bytes(&mut self, reference: &Reference) -> u64 {
        let (mut stack, mut bytes): (Vec<Cid>, _) =
            (reference.stripes.into_iter().chain([reference.root]).collect(), 0);
        while let Some(cid) = stack.pop() {
            let hash = cid.hash().digest().first_chunk().copied().map_or(0, u64::from_be_bytes);
            let (is_counted, is_leaf) = (hash % self.count == self.index, cid.codec() == cids::RAW);
            if is_leaf && !is_counted || !self.seen.insert(hash) {
                continue;
            }
            if is_counted {
                bytes += self.store.size_of(&cid).map_or(0, |size| size + RECORD_BYTES);
            }
            // Health checks report an unreadable block. Its children count as garbage here, but GC keeps them.
            if !is_leaf && let Ok(node) = self.store.read_local(&cid) {
                stack.extend(ipld::links(&cid, &node).unwrap_or_default());
            }
        }
        bytes
    }

    /// Visits the references once for each reason that occurs, so that a shared block counts for the first.
    fn run(&mut self, scope: &Scope, owners: &Owners, rows: &mut Rows) -> Result {
        let (mut reasons, shutdown) =
            (BTreeSet::from([Retained::Live]), scope.host.tasks().shutdown_signal());
        while let Some(reason) = reasons.pop_first() {
            let mut cursor = Some(ReferenceCursor::default());
            while let Some(start) = cursor {
                if shutdown.is_set() {
                    return Err(Failure::new(codes::NOT_RUNNING, "the node is stopping").into());
                }
                let (page, next) = scope.host.context().views.names()?.references(&start, PAGE)?;
                cursor = next;
                for (reference, (tenant, kind, name, retained)) in
                    page.iter().filter_map(|own| Some((own, owners.of(own)?)))
                {
                    if retained > reason {
                        reasons.insert(retained);
                    } else if retained == reason {
                        let row = rows.of(tenant.as_str(), format!("{kind}/{name}"));
                        row.exists |= reason == Retained::Live;
                        *match reason {
                            Retained::Snapshot => &mut row.snapshot_bytes,
                            Retained::History => &mut row.history_bytes,
                            Retained::Trash => &mut row.trash_bytes,
                            _ => &mut row.live_bytes,
                        } += self.new_bytes(reference);
                    }
                }
            }
        }
        Ok(())
    }
}

/// The allocated size of each directory in the data directory, and of its files together. Mounts below those are skipped.
fn files(data: &Path) -> BTreeMap<String, u64> {
    let mut sizes = BTreeMap::new();
    for top in
        std::fs::read_dir(data).into_iter().flatten().flatten().filter(|top| top.file_name() != "blocks")
    {
        let name = if top.path().is_dir() || top.file_name() == "ballast" {
            top.file_name().to_string_lossy().into_owned()
        } else {
            "other".to_owned()
        };
        let device = top.path().metadata().ok().map(|own| own.dev());
        let entries = walkdir::WalkDir::new(top.path())
            .same_file_system(true)
            .into_iter()
            .filter_map(|entry| entry.ok()?.metadata().ok())
            .filter(|file| Some(file.dev()) == device);
        *sizes.entry(name).or_default() += entries
            .map(|file| file.blocks() * 512 / if file.is_dir() { 1 } else { file.nlink().max(1) })
            .sum::<u64>();
    }
    sizes
}

/// Adds the unfinished uploads of each of a tenant's buckets.
fn count_uploads(scope: &Scope, rows: &mut Rows) -> Result {
    let names = scope.host.context().views.names()?;
    for (bucket, _) in names.buckets()? {
        let row = rows.of(scope.tenant().as_str(), format!("bucket/{bucket}"));
        let mut query = UploadQuery { max: PAGE, ..UploadQuery::default() };
        loop {
            let page = names.uploads(&bucket, &query)?;
            for upload in page.uploads {
                let parts = names.parts(&upload.id.to_string(), 0, usize::MAX)?;
                row.exists = true;
                row.uploads += 1;
                row.upload_bytes += parts.iter().map(|part| part.size).sum::<u64>();
            }
            let Some((key, upload)) = page.next else { break };
            query.key_marker = Some(key);
            query.upload_marker = upload;
        }
    }
    Ok(())
}

/// Measures the tenants of `scopes`. A tenant's own report ignores the others, so it reveals nothing about their data. Blocking.
pub(super) fn run(scopes: &[Scope], mut rows: Rows) -> Result<DiskUsage> {
    let (scope, mut trashed) = (&scopes[0], HashMap::new());
    let (context, cutoff) = (scope.host.context(), crate::trash::cutoff(&scope.host)?);
    if let Some(reason) = context.views.names()?.unknown_roots()? {
        return Err(Failure::new(codes::MODULE_STATE, format!("cannot measure the disk: {reason}")).into());
    }
    for own in scopes {
        count_uploads(own, &mut rows)?;
        let buckets = own.host.context().views.names()?.deleted_buckets()?.into_iter();
        let recent = buckets
            .filter(|(_, record)| record.deleted.is_some_and(|(_, at)| context.corrected(at) > cutoff));
        trashed.insert(own.tenant().clone(), recent.map(|(_, record)| record.id).collect());
    }
    let (owners, count) = (
        Owners { kinds: scope.kinds(), trashed, main: Tenant::main() },
        context.store.stat().blocks / PASS_BLOCKS + 1,
    );
    let mut report = DiskUsage { measured: Some(context.now()), ..DiskUsage::default() };
    for index in 0..count {
        Pass { store: &context.store, index, count, seen: HashSet::new() }.run(scope, &owners, &mut rows)?;
    }
    if context.is_main() {
        report.garbage_bytes = context
            .store
            .stat()
            .disk_bytes
            .saturating_sub(rows.0.values().map(super::ResourceUsage::stored_bytes).sum());
        report.files = files(scope.host.data());
    }
    Ok(rows.finish(report))
}
