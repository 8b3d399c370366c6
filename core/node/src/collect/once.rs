//! One GC run: prunes expired history, and frees unreferenced blocks.

use crate::due::until;
use crate::state::NodeState;
use crate::{module_state, overview, reclaim, root};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use stead_block::{BlockError, CollectOptions, InUse, RequiredCopy};
use stead_client::wire;
use stead_event::{Cid, Timestamp};
use stead_module::api::ApiError;
use stead_module::resources::trash::Trash;
use stead_objects::stores::{DataPlacement, StoreCollection};
use stead_objects::{ReadContext, WriteContext};
use stead_runtime::blocking;
use stead_view::published::Index;

/// Block ages are whole seconds. If a peer stored a block just before a GC run, repair cannot tell it from a block that
/// was stored again afterwards, and fetches it back. A run without a grace period first waits this long.
const AGE_RESOLUTION: Duration = Duration::from_secs(3);

/// Collects on a running node, and then in the external stores.
pub(crate) async fn run(node: &NodeState, options: wire::Collect) -> Result<wire::Collected, ApiError> {
    let compact_percent = reclaim::compact_percent(&options);
    let grace_secs = options.grace_secs.unwrap_or(node.live.now().gc.grace().as_secs());
    let (mut result, since) = on_disks(node, options).await?;
    if let Some(stores) = node.read.stores() {
        let report = stores
            .collect(StoreCollection { since, grace_secs, compact_percent, dry_run: result.dry_run })
            .await?;
        result.deleted += report.deleted;
        result.deleted_bytes += report.deleted_bytes;
        result.packs_removed += report.packs_removed;
        result.freed_bytes += report.freed_bytes;
        result.unreadable = result.unreadable.max(report.unreadable);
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
    let (result, _) = on_disks(node, options).await?;
    overview::collected(node, &result);
    Ok(result)
}

/// Also returns the time before which history counts as garbage.
async fn on_disks(
    node: &NodeState,
    options: wire::Collect,
) -> Result<(wire::Collected, Timestamp), ApiError> {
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
    let (read, absent) = (node.read.clone(), absent(node).await?);
    // The grace period covers the writers of all members, so only readers matter here. They yield if there is none.
    // A reader on a member that does not report may fail with an error, but no data is lost.
    let mut in_use = InUse::default();
    if !grace.is_zero() {
        let (reported, unknown) = super::in_use::gather(&running.host).await;
        if let Some(error) = unknown {
            tracing::warn!(error, "garbage collection cannot protect the readers of one member");
        }
        in_use.trees = reported.trees;
    }
    let (grace, verify_clock) = block_grace(node, Some(grace.max(uploading)));
    let how = CollectOptions {
        grace,
        absent,
        dry_run: options.dry_run,
        compact_percent: reclaim::compact_percent(&options),
    };
    let placement = node.read.stores().map(|stores| stores.placement()).transpose()?.flatten();
    let report = blocking(move || {
        let placement = placement.as_deref();
        let keep = || {
            let jumped = verify_clock().err().map(Err);
            (jumped.into_iter().chain(all_roots(&read, before, placement)), in_use)
        };
        let holds = |id, key: &stead_block::backend::Key| {
            placement.map_or(Ok(false), |placement| placement.holds(id, key, read.store.contains(&key.cid())))
        };
        read.store.reclaim(Some(new_writes), &[], keep, &holds, how)
    })
    .await
    .map_err(stead_objects::ObjectError::from)?;
    if !options.dry_run && (report.deleted > 0 || options.grace_secs == Some(0)) && node.read.space.admits(0)
    {
        reclaim::erase_wal(&running.raft).await;
    }
    if !options.dry_run {
        super::purge::compact_views(node, options.retention_secs == Some(0)).await;
    }
    let result = wire::Collected {
        dry_run: options.dry_run,
        pruned,
        reachable: report.reachable,
        protected: report.protected,
        deleted: report.deleted,
        deleted_bytes: report.deleted_bytes,
        packs_removed: report.packs_removed,
        freed_bytes: report.freed_bytes,
        unreadable: report.unreadable,
    };
    Ok((result, before))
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
) -> impl Iterator<Item = Result<(Cid, RequiredCopy), BlockError>> + use<'a> {
    let public = old_roots(read.published().cloned(), read.clock.now_micros());
    public.map(|root| Ok((root?, RequiredCopy::AnyCopy))).chain(roots(&read.views, since, placement))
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
    for tenant in &due {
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

/// The roots of superseded public directories that are still served.
fn old_roots(index: Option<Index>, now: i64) -> impl Iterator<Item = Result<stead_event::Cid, BlockError>> {
    let unreadable = |error: stead_view::ViewError| {
        BlockError::io("read old public roots", std::io::Error::other(error.to_string()))
    };
    let (roots, error) = match index.map(|index| index.old_roots(now)) {
        Some(Ok(roots)) => (roots, None),
        Some(Err(error)) => (Vec::new(), Some(Err(unreadable(error)))),
        None => (Vec::new(), None),
    };
    roots.into_iter().map(Ok).chain(error)
}
