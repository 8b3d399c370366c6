//! One GC run: prunes expired history, and frees unreferenced blocks.

use super::erasure::{self, Progress};
use crate::due::until;
use crate::state::NodeState;
use crate::{module_state, overview, reclaim, root};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use stead_block::{BlockError, CollectOptions, CollectReport, InUse, RequiredCopy, WriteGuard};
use stead_client::wire;
use stead_event::{Cid, Timestamp};
use stead_module::api::ApiError;
use stead_module::resources::trash::Trash;
use stead_objects::stores::{DataPlacement, StoreCollection};
use stead_objects::{ReadContext, WriteContext};
use stead_runtime::blocking;

/// Block ages are whole seconds. If a peer stored a block just before a GC run, repair cannot tell it from a block that
/// was stored again afterwards, and fetches it back. A run without a grace period first waits this long.
const AGE_RESOLUTION: Duration = Duration::from_secs(3);

/// The result of the part of a run that covers this node's disks.
struct OnDisks {
    result: wire::Collected,
    /// The time before which history counts as garbage.
    since: Timestamp,
    erasure: Progress,
}

/// Collects on a running node, and then in the external stores.
pub(crate) async fn run(node: &NodeState, options: wire::Collect) -> Result<wire::Collected, ApiError> {
    let mut compact_percent = reclaim::compact_percent(&options);
    let grace_secs = options.grace_secs.unwrap_or(node.live.now().gc.grace().as_secs());
    let OnDisks { mut result, since, mut erasure } = on_disks(node, options).await?;
    if let Some(stores) = node.read.stores() {
        let mut completes_erasure = false;
        if erasure.is_pending_in_stores() {
            // The packs of a store cannot be wiped in place.
            compact_percent = 0;
            completes_erasure = !result.dry_run && !erasure::has_readers(node).await?;
        }
        let report = stores
            .collect(StoreCollection { since, grace_secs, compact_percent, dry_run: result.dry_run })
            .await?;
        result.deleted += report.deleted;
        result.deleted_bytes += report.deleted_bytes;
        result.packs_removed += report.packs_removed;
        result.freed_bytes += report.freed_bytes;
        result.unreadable = result.unreadable.max(report.unreadable);
        if completes_erasure {
            erasure.complete_in_stores(node).await;
        }
    }
    overview::collected(node, &result);
    Ok(result)
}

/// Like [`run`], but leaves the external stores to the leader, so that a cluster collects them once.
pub(crate) async fn run_as_member(
    node: &NodeState,
    options: wire::Collect,
) -> Result<wire::Collected, ApiError> {
    if node.running()?.write.is_leader() {
        return run(node, options).await;
    }
    let result = on_disks(node, options).await?.result;
    overview::collected(node, &result);
    Ok(result)
}

async fn on_disks(node: &NodeState, options: wire::Collect) -> Result<OnDisks, ApiError> {
    let running = node.running()?;
    let settings = node.live.now();
    let grace = options.grace_secs.map_or(settings.gc.grace(), Duration::from_secs);
    if grace.is_zero() && !options.dry_run && !running.raft.peer_ids().is_empty() {
        tokio::time::sleep(AGE_RESOLUTION).await;
    }
    let new_writes = reclaim::prepare(node);
    // First of all: a node that is cut off is to change nothing.
    let uploading = running.raft.uploading().await.map_err(|error| {
        ApiError::from(stead_objects::ObjectError::from(error))
            .next("nothing was deleted; try again when `stead node list` shows a majority of nodes online")
    })?;
    // Another member may have extended the period, so it is read after `uploading` has caught up with the log.
    let retention = match options.retention_secs {
        Some(secs) => Duration::from_secs(secs),
        None => super::retention(node)?,
    };
    let before = node.clock.cutoff(retention);
    module_state::require_roots(&node.read.views.names()?, "GC")?;
    if uploading > grace {
        tracing::info!(
            ?uploading,
            "keeping recent blocks despite the grace period: uploads on other nodes may reference them"
        );
    }
    if options.retention_secs.is_some()
        && !options.dry_run
        && let Some(trash) = node.registry.service::<Arc<dyn Trash>>()
        && let Err(failure) = trash.expire(before).await
    {
        // The collection may free the space that the purge needs. The `trash` check reports the failure.
        tracing::warn!(error = failure.message, "cannot empty the trash");
    }
    if options.retention_secs.is_none()
        && !options.dry_run
        && let Err(error) = super::buckets::discard_expired(node).await
    {
        // The collection may free the space that the discard needs.
        tracing::warn!(%error, "cannot discard the expired history of a bucket");
    }
    if !options.dry_run
        && let Err(error) = super::purge::deleted_tenants(node).await
    {
        // The collection may free the space that the purge needs.
        tracing::warn!(%error, "cannot purge a deleted tenant");
    }
    let pruned = !options.dry_run && prune(node, &running.write, before).await?;

    let mut erasure = Progress::read(node)?;
    let is_erasing = !options.dry_run && (erasure.is_pending() || options.retention_secs == Some(0));
    let mut is_erased = is_erasing && erasure::erase_derived(node).await;
    let mut recent = CollectReport::default();
    if is_erasing && !grace.is_zero() {
        match erasure::delete_recent_blocks(node).await {
            Some(report) => recent = report,
            None => is_erased = false,
        }
    }

    let (grace, verify_clock) = block_grace(node, Some(grace.max(uploading)));
    let how = CollectOptions {
        grace,
        absent: absent(node).await?,
        dry_run: options.dry_run,
        compact_percent: reclaim::compact_percent(&options),
        wipe: erasure.must_wipe(),
        released_are_erased: false,
    };
    let report = sweep(node, new_writes, before, how, verify_clock).await?;

    if !options.dry_run {
        if is_erasing || report.deleted > 0 || options.grace_secs == Some(0) {
            is_erased &= node.read.space.admits(0) && reclaim::erase_wal(&running.raft).await;
        }
        is_erased &= super::purge::compact_views(node, is_erasing).await;
    }
    if is_erased && report.unreadable == 0 && erasure.is_pending() {
        erasure.complete(node).await;
    }

    let result = wire::Collected {
        dry_run: options.dry_run,
        pruned,
        reachable: report.reachable,
        protected: report.protected,
        deleted: recent.deleted + report.deleted,
        deleted_bytes: recent.deleted_bytes + report.deleted_bytes,
        packs_removed: recent.packs_removed + report.packs_removed,
        freed_bytes: recent.freed_bytes + report.freed_bytes,
        unreadable: report.unreadable,
    };
    Ok(OnDisks { result, since: before, erasure })
}

/// Marks the blocks that roots and readers need, and deletes the others.
async fn sweep(
    node: &NodeState,
    new_writes: WriteGuard,
    since: Timestamp,
    options: CollectOptions,
    verify_clock: impl Fn() -> Result<(), BlockError> + Send + 'static,
) -> Result<CollectReport, ApiError> {
    let host = &node.running()?.host;
    let read = node.read.clone();
    let placement = read.stores().map(|stores| stores.placement()).transpose()?.flatten();
    let (request, requested) = tokio::sync::oneshot::channel();
    let (response, responded) = std::sync::mpsc::channel::<InUse>();

    let collect = blocking(move || {
        let placement = placement.as_deref();
        let keep = || {
            let mut in_use = InUse::default();
            let roots = all_roots(&read, since, placement, &mut in_use);

            // The roots come first: a download that starts after its member has reported then reads one of them.
            let mut failure = verify_clock().err();
            match request.send(()).ok().and_then(|()| responded.recv().ok()) {
                Some(reported) => {
                    in_use.trees.extend(reported.trees);
                    in_use.blocks.extend(reported.blocks);
                }
                None => {
                    let cause = std::io::ErrorKind::Interrupted.into();
                    failure = Some(BlockError::io("list the running downloads", cause));
                }
            }
            (failure.map(Err).into_iter().chain(roots), in_use)
        };
        let holds = |id, key: &stead_block::backend::Key| {
            placement.map_or(Ok(false), |placement| placement.holds(id, key, read.store.contains(&key.cid())))
        };
        read.store.reclaim(Some(new_writes), &[], keep, &holds, options)
    });
    let report_readers = async move {
        if requested.await.is_err() {
            return Ok(());
        }

        let (in_use, unknown) = super::in_use::gather(host).await;
        // Without a response, the run deletes nothing.
        super::in_use::require_complete_guards(&in_use)?;
        if let Some(error) = unknown {
            // A reader on that member may fail with an error, but no data is lost.
            tracing::warn!(error, "garbage collection cannot protect the readers of one member");
        }
        // The run waits for this, unless it has already failed with an error of its own.
        response.send(in_use).ok();
        Ok::<(), ApiError>(())
    };

    let (report, readers) = tokio::join!(collect, report_readers);
    readers?;
    Ok(report.map_err(stead_objects::ObjectError::from)?)
}

/// The inner nodes that partial IPFS pins lack on purpose.
pub(super) async fn absent(node: &NodeState) -> Result<HashSet<Cid>, ApiError> {
    let (pins, store) = (node.read.views.published()?.pins()?, node.read.store.clone());
    let partial: Vec<_> = pins.iter().filter(|pin| pin.partial).map(|pin| pin.cid).collect();
    Ok(blocking(move || stead_objects::partial::missing_blocks(&store, &partial)).await)
}

/// Takes a snapshot of everything that GC must keep.
pub(super) fn all_roots<'a>(
    read: &ReadContext,
    since: Timestamp,
    placement: Option<&'a dyn DataPlacement>,
    in_use: &mut InUse,
) -> impl Iterator<Item = Result<(Cid, RequiredCopy), BlockError>> + use<'a> {
    // The roots come first, so that a directory which is replaced in between is in both lists.
    let roots = roots(&read.views, since, placement);
    keep_old_directories(read, in_use).err().map(Err).into_iter().chain(roots)
}

/// Converts a grace period in retention time to cluster time, which block timestamps use. The returned check
/// fails if cluster time has since jumped forward, which would shorten the grace period. `None` never ends.
pub(super) fn block_grace(
    node: &NodeState,
    grace: Option<Duration>,
) -> (Duration, impl Fn() -> Result<(), BlockError> + use<>) {
    let read = node.read.clone();
    let started = read.clock.instant();
    let cutoff = grace.filter(|grace| !grace.is_zero()).map(|grace| node.clock.cutoff(grace));
    let grace = grace.unwrap_or(Duration::MAX);
    let now = read.now();
    let verify = move || {
        if until(read.now(), now) <= started.elapsed() + Duration::from_secs(5) {
            return Ok(());
        }
        let cause = std::io::Error::other("the clock jumped; run GC again");
        Err(BlockError::io("determine block ages", cause))
    };
    (cutoff.map_or(grace, |cutoff| until(now, cutoff).max(grace)), verify)
}

/// Appends the event that prunes the states superseded before `before`, if there are any. Returns whether it did.
async fn prune(node: &NodeState, write: &WriteContext, before: Timestamp) -> Result<bool, ApiError> {
    let mut due = Vec::new();
    for names in node.read.views.names()?.tenants()? {
        let has_work = match names.tenant() == &write.tenant {
            true => names.pruned_before()?.is_none_or(|done| done < before) && names.position_at(before)? > 0,
            // Keeps the logs of idle tenants from growing.
            false => names.has_history_before(before)?,
        };
        due.extend(has_work.then(|| names.tenant().clone()));
    }
    'tenants: for tenant in &due {
        // Nobody can read the files of a deleted tenant, which has no host.
        if let Ok(host) = node.running()?.host.for_tenant(tenant).await {
            let objects = stead_objects::Objects::new(host.context().clone());
            let buckets = host.context().views.names()?.buckets()?;
            for (bucket, _) in buckets {
                if let Err(error) = objects.keep_folders_closed(&bucket).await {
                    tracing::warn!(bucket, %error, "keeping a tenant's history, which a closed folder needs");
                    continue 'tenants;
                }
            }
        }

        let appended =
            root::append(write, tenant.clone(), Vec::new(), stead_view::names::prune_body(before)).await;
        appended.map_err(stead_objects::ObjectError::from)?;
    }
    Ok(!due.is_empty())
}

/// The roots to keep, each with what it needs of this node. Nothing is deleted if one cannot be read.
fn roots<'a>(
    views: &stead_view::Views,
    since: Timestamp,
    placement: Option<&'a dyn DataPlacement>,
) -> Box<dyn Iterator<Item = Result<(Cid, RequiredCopy), BlockError>> + 'a> {
    let unreadable = |error: stead_view::ViewError| {
        BlockError::io("read the GC roots from the views", std::io::Error::other(error.to_string()))
    };
    let references = match views.names().and_then(|names| names.retained_references(Some(since))) {
        Ok(references) => references,
        Err(error) => return Box::new(std::iter::once(Err(unreadable(error)))),
    };
    Box::new(references.flat_map(move |reference| {
        let roots = reference.map_err(unreadable).and_then(|reference| {
            let need = placement.map_or(Ok(RequiredCopy::Local), |placement| placement.need(&reference))?;
            Ok(((reference.root, need), reference.stripes))
        });
        let stripes =
            roots.as_ref().ok().and_then(|(_, stripes)| Some(Ok(((*stripes)?, RequiredCopy::Local))));
        std::iter::once(roots.map(|(root, _)| root)).chain(stripes)
    }))
}

/// Protects the replaced IPFS directories that are still served. A deleted file in one may have been erased since, so
/// they are no roots.
fn keep_old_directories(read: &ReadContext, in_use: &mut InUse) -> Result<(), BlockError> {
    let Some(index) = read.published() else {
        return Ok(());
    };

    let directories = index.old_directories(read.clock.now_micros()).map_err(|error| {
        BlockError::io("read the replaced IPFS directories", std::io::Error::other(error.to_string()))
    })?;
    in_use.keep_blocks(&directories);
    Ok(())
}
