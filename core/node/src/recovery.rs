//! Forced recovery of one member after the others are permanently lost: a report of the losses, and the decision.
//!
//! The report uses only this node's directory, which only [`decide`] changes. Its memory use does not grow with the
//! number of objects. It omits incomplete uploads, and past states that are not versions.

pub mod report;

pub use report::{Losses, LostName, NAMES, OtherMember};

use super::{Ambient, members, offline};
use crate::config::Live;
use crate::directory::{Directory, node_id};
use report::Tally;
use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use stead_block::{BlockError, BlockStore, DirectoryState, ipld};
use stead_cluster::last_known;
use stead_event::{Cid, Event, NodeId, Tenant, cids};
use stead_log::Tail;
use stead_module::codes;
use stead_module::{Failure, Registry};
use stead_runtime::blocking;
use stead_view::names::ReferenceKind;
use stead_view::{Names, VersionEntry, VersionQuery, Views};

/// Versions per batch.
const PAGE: usize = 1000;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Holds the directory of a member that does not run, so that no node is started on it meanwhile.
pub fn hold(data: &Path) -> Result<Directory, Failure> {
    let held = Directory::open(data)?;
    if members::read(held.path())?.is_some() {
        return Ok(held);
    }
    Err(Failure::new(
        codes::CLUSTER,
        format!("{} has never been part of a multi-node cluster, so it needs no recovery", data.display()),
    ))
}

/// Makes the next start form a single-node cluster.
pub fn decide(held: &Directory) -> Result<(), Failure> {
    crate::disks::repair_directory(held.path(), held.mirror())?;

    let marker = held.path().join(stead_module::stores::REWOUND_FILE);
    crate::directory::write_private(held.mirror(), &marker, b"")
        .map_err(|error| Failure::io(marker.display(), &error))?;
    stead_cluster::decide_to_recover(&held.path().join("raft"), held.mirror()).map_err(members::failure)
}

/// Finds the data that would be lost. `progress` receives the checked and the total number of versions.
pub async fn losses(
    held: &Directory,
    registry: &Registry,
    progress: impl FnMut(u64, u64) + Send + 'static,
) -> Result<Losses, Failure> {
    let data = held.path().to_owned();
    let live = Live::load(&data, registry, &[])?;
    let settings = live.initial();
    let ambient = Ambient::new(held, settings);
    let own = node_id(&held.node_key(&ambient.rng)?);
    let (store, views, tail) = offline::parts(&data, settings, &ambient, registry).await?;
    // The context attaches the external stores, whose blocks are not lost. Listing them needs no key.
    let secrets = stead_auth::SecretBox::new([0; 32]);
    let read = ambient.context(own.clone(), store, views, tail, secrets, (registry, &data)).await?;
    let registry = registry.clone();
    let looked =
        blocking(move || look(&data, &own, &registry, (&read.store, &read.views, &read.tail), progress))
            .await;
    looked.map_err(|why| Failure::new(codes::START, format!("cannot inspect the local data: {why}")))
}

fn look(
    data: &Path,
    own: &NodeId,
    registry: &Registry,
    (store, views, tail): (&BlockStore, &Views, &Tail),
    progress: impl FnMut(u64, u64),
) -> Result<Losses, BoxError> {
    let mut ends: BTreeMap<Tenant, Event> = BTreeMap::new();
    for tenant in tail.tenants() {
        let last = tail.read(&tenant, tail.head(&tenant).seq, 1)?;
        if let Some(line) = last.last() {
            ends.insert(tenant, line.event()?);
        }
    }
    let ids = ends.iter().map(|(tenant, event)| (tenant.clone(), event.id));
    let known = last_known(&data.join("raft"), own, views.applied(), &ids.collect())?;
    let mut losses = Losses::of(&known, own, &ends);
    let away = store.directories().into_iter();
    let away = away.filter(|dir| matches!(dir.state, DirectoryState::Offline | DirectoryState::Failed));
    losses.disks_away = away.map(|dir| dir.path.display().to_string()).collect();
    let names = views.names()?;
    let mut tally = missing(&names, store, &known.unapplied.blocks, progress)?;
    add_module_rows(&names, store, &known.unapplied.blocks, &mut tally)?;
    losses.unchecked = names.unknown_roots()?;
    match stead_journal::inventory(registry, views) {
        Ok(journals) => add_journals(journals, own, &mut tally),
        Err(error) => losses.unchecked = Some(error.to_string()),
    }
    tally.tell(&mut losses);
    Ok(losses)
}

/// Finds the versions with missing blocks. `beside` holds the blocks that the next start takes from the WAL.
fn missing(
    names: &Names,
    store: &BlockStore,
    beside: &HashSet<Cid>,
    mut progress: impl FnMut(u64, u64),
) -> Result<Tally, BoxError> {
    let buckets = names.buckets()?;
    let (mut done, mut total) = (0_u64, 0_u64);
    for (bucket, _) in &buckets {
        let counts = names.counts(bucket)?;
        total += counts.objects + counts.versions;
    }
    let mut tally = Tally::default();
    for (bucket, _) in buckets {
        let mut query = VersionQuery { max: PAGE, ..VersionQuery::default() };
        loop {
            let page = names.list_versions(&bucket, &query)?;
            for VersionEntry { key, latest, record } in page.versions {
                done += 1;
                if done.is_multiple_of(64) {
                    progress(done, total);
                }
                let Some(cid) = record.cid else { continue };
                if beside.contains(&cid) || store.has_file(cid, record.size, record.stripes)? {
                    continue;
                }
                tally.add(LostName {
                    bucket: bucket.clone(),
                    version: (!latest).then(|| record.version_id().to_owned()),
                    bytes: record.size,
                    key,
                });
            }
            let Some((key, version)) = page.next else { break };
            (query.key_marker, query.version_marker) = (Some(key), version);
        }
    }
    Ok(tally)
}

/// Adds the rows of modules whose blocks are not all on this node. Their sizes are unknown.
fn add_module_rows(
    names: &Names,
    store: &BlockStore,
    in_wal: &HashSet<Cid>,
    tally: &mut Tally,
) -> Result<(), BoxError> {
    for reference in names.all_references() {
        let reference = reference?;
        if reference.kind == ReferenceKind::Module && !has_tree(store, in_wal, reference.root)? {
            tally.add(LostName { bucket: reference.bucket, key: reference.key, version: None, bytes: 0 });
        }
    }
    Ok(())
}

/// Adds the journals whose acknowledged writes may be only on the other members.
fn add_journals(mut journals: Vec<stead_journal::Active>, own: &NodeId, tally: &mut Tally) {
    journals.retain(|journal| journal.descriptor.spare_replicas(|node| node == own).is_none());
    for journal in journals {
        tally.add(LostName {
            bucket: "(journals)".into(),
            key: format!("the last writes of {journal}"),
            version: None,
            bytes: 0,
        });
    }
}

fn has_tree(store: &BlockStore, in_wal: &HashSet<Cid>, root: Cid) -> Result<bool, BoxError> {
    let (mut pending, mut expanded) = (vec![root], HashSet::new());
    while let Some(cid) = pending.pop() {
        if (cid.codec() == cids::RAW && store.contains(&cid)) || !expanded.insert(cid) {
            continue;
        }
        match store.read_local(&cid) {
            Ok(bytes) => pending.extend(ipld::links(&cid, &bytes)?),
            Err(_) if in_wal.contains(&cid) => {}
            Err(BlockError::NotFound(_) | BlockError::Damaged { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(true)
}
