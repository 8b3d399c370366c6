//! Probes the disks and repairs blocks in the background. Nothing runs until the node has a pool.

use super::Disks;
use crate::Ambient;
use crate::directory::binding;
use crate::state::NodeState;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_block::{BlockError, CollectOptions, DirectoryState};
use stead_block::{Pass, Pool, Repair};
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_objects::ObjectError;
use stead_runtime::{Shutdown, blocking};
use tokio::time::{Instant, sleep};

const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const GENERATION_INTERVAL: Duration = Duration::from_secs(10);
/// The wait for a missing disk to return, and between attempts to protect the remaining blocks.
const REBUILD_DELAY: Duration = Duration::from_secs(600);
const RETRY_DELAY: Duration = Duration::from_secs(20);
/// Each pass can free the space that the next one needs.
const MAX_PASSES: usize = 16;
/// Moved pieces are spread evenly over the packs, so the usual threshold would free nothing.
const COMPACT_PERCENT: u8 = 10;

pub(crate) fn spawn(ambient: &Ambient, node: Arc<NodeState>) {
    ambient.until_stopped("disk-generation", advance_generations(node.clone()));
    ambient.until_stopped("disk-probe", async move {
        node.disks.activated().await;
        let update_metrics = super::metrics::register(&node.read.metrics);
        loop {
            let node = node.clone();
            let status = blocking(move || {
                node.disks.refresh();
                node.disk_pool()
            });
            update_metrics(&status.await);
            sleep(PROBE_INTERVAL).await;
        }
    });
    ambient.until_stopped("disk-repair", repair(ambient.disks.clone(), ambient.tasks.shutdown_signal()));
}

/// Without this, a data directory that was rolled back within one run would replace its newer copies.
async fn advance_generations(node: Arc<NodeState>) {
    node.disks.activated().await;
    let mut recorded = None;
    loop {
        sleep(GENERATION_INTERVAL).await;
        let applied = node.raft_status().and_then(|status| status.applied);
        if applied == recorded {
            continue;
        }
        let disks = node.disks.clone();
        match blocking(move || disks.outdate_snapshots()).await {
            Ok(()) => recorded = applied,
            Err(error) => tracing::warn!(%error, "cannot record the generation of the disks"),
        }
    }
}

async fn repair(disks: Arc<Disks>, shutdown: Shutdown) {
    disks.activated().await;
    let mut last_complete = Instant::now();
    let mut last_pass = Instant::now();
    while let Some(pool) = disks.pool()
        && let Some(layout) = pool.layout()
    {
        if !layout.is_degraded() {
            last_complete = Instant::now();
        }
        let may_rebuild = !layout.is_degraded() || last_complete.elapsed() >= REBUILD_DELAY;
        let possible = usize::from(layout.parity).min(layout.physical_disks() - 1);
        // It keeps the files of a lost disk open.
        drop(layout);
        let is_due = pool.protection().is_none_or(|pass| {
            // If the last pass left nothing unprotected, a later write did, and the next pass will probably fix that.
            let delay = if pass.unprotected == 0 { RETRY_DELAY } else { REBUILD_DELAY };
            usize::from(pass.survives) < possible && last_pass.elapsed() >= delay
        });
        if is_due {
            let disks = disks.clone();
            let shutdown = shutdown.clone();
            let mode = if may_rebuild { Repair::Rebuild } else { Repair::Count };
            let result = blocking(move || {
                let Some(_repairing) = disks.repairing.try_lock() else {
                    return Ok(None);
                };
                disks.rebuild(&pool, mode, &mut |_, _| {
                    !shutdown.is_set() && disks.waiting.load(Ordering::SeqCst) == 0
                })
            });
            if let Err(error) = result.await {
                tracing::warn!(%error, "cannot check the protection of the blocks; will retry");
                sleep(RETRY_DELAY).await;
            }
            last_pass = Instant::now();
        }
        sleep(PROBE_INTERVAL).await;
    }
}

impl Disks {
    async fn activated(&self) {
        // `self` holds the sender, so the wait cannot fail.
        drop(self.active.subscribe().wait_for(|active| *active).await);
    }

    /// Repeats repair passes while they make progress. The caller holds `repairing`.
    pub(super) fn rebuild(
        &self,
        pool: &Pool,
        mode: Repair,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<Option<Pass>, Failure> {
        let result = passes(pool, mode, &mut |done, total| {
            *self.rebuild_percent.lock() = Some((done * 100 / total.max(1)) as u8);
            proceed(done, total)
        });
        *self.rebuild_percent.lock() = None;
        result.map_err(|error| ApiError::from(ObjectError::from(error)).into())
    }
}

fn passes(
    pool: &Pool,
    mode: Repair,
    proceed: &mut dyn FnMut(u64, u64) -> bool,
) -> Result<Option<Pass>, BlockError> {
    let mut last = None;
    for _ in 0..MAX_PASSES {
        last = pool.repair(mode, proceed)?;
        let Some(pass) = last.filter(|_| mode != Repair::Count) else {
            break;
        };
        if pass.rewritten > 0 {
            tracing::info!(pass.rewritten, pass.unprotected, "rebuilt blocks on this node's disks");
        }
        if pass.stranded == 0 {
            release_migrated(pool);
        }
        let options = CollectOptions { compact_percent: COMPACT_PERCENT, ..CollectOptions::default() };
        if let Some(layout) = pool.layout().filter(|_| pass.removed > 0)
            && let Err(error) = layout.compact(&options, false)
        {
            tracing::warn!(%error, "cannot free the space of moved blocks");
        }
        let is_settled = pass.rewritten + pass.removed == 0 || pass.unprotected + pass.stranded == 0;
        // In the background, the worker chooses the mode again after a fault.
        if is_settled && (mode == Repair::Rebuild || pool.protection().is_some()) {
            break;
        }
    }
    Ok(last)
}

/// Deletes the packs in `storage.blocks`, whose blocks the pool has taken over.
fn release_migrated(pool: &Pool) {
    let packs = pool.system_packs();
    for directory in
        packs.directories().iter().skip(1).filter(|directory| directory.state == DirectoryState::InUse)
    {
        match packs.empty_directory(&directory.path, |_, _| {}) {
            Ok(emptied) if emptied.stuck == 0 => binding::release(&directory.path),
            result => {
                tracing::warn!(path = %directory.path.display(), ?result, "cannot empty a directory of storage.blocks")
            }
        }
    }
}
