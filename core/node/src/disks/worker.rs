//! Probes the disks and repairs blocks in the background. Nothing runs until the node has a pool.

use super::Disks;
use crate::Ambient;
use crate::state::NodeState;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_block::{BlockError, CollectOptions};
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
        let checked = node.clone();
        blocking(move || super::keys::confirm(&checked)).await;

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
        let is_vacating = layout.disks.iter().any(|disk| disk.is_vacating());
        // It keeps the files of a lost disk open.
        drop(layout);
        let is_due = pool.protection().is_none_or(|pass| {
            // If the last pass left nothing unprotected, a later write did, and the next pass will probably fix that.
            let delay = if pass.unprotected == 0 { RETRY_DELAY } else { REBUILD_DELAY };
            let is_unprotected = usize::from(pass.survives) < possible && last_pass.elapsed() >= delay;
            let move_delay = if pass.removed > 0 { RETRY_DELAY } else { REBUILD_DELAY };
            is_unprotected || (is_vacating && last_pass.elapsed() >= move_delay)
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

    /// Repairs the blocks, and returns the last pass unless it was cancelled. The caller holds `repairing`.
    pub(super) fn rebuild(
        &self,
        pool: &Pool,
        goal: Repair,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<Option<Pass>, Failure> {
        let pass = self.with_progress(proceed, |proceed| repair_in_order(pool, goal, proceed))?;
        if pass.is_none() || goal == Repair::Protect {
            return Ok(pass);
        }

        // A change of the members outdates the pass.
        match self.release_vacated(pool).map_err(|error| Failure::io("cannot record the disks", &error))? {
            true => self.with_progress(proceed, |proceed| pool.repair(Repair::Count, proceed)),
            false => Ok(pass),
        }
    }

    /// Shows the progress of `work` in the status.
    pub(super) fn with_progress<T>(
        &self,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
        work: impl FnOnce(&mut dyn FnMut(u64, u64) -> bool) -> Result<T, BlockError>,
    ) -> Result<T, Failure> {
        let result = work(&mut |done, total| {
            *self.rebuild_percent.lock() = Some((done * 100 / total.max(1)) as u8);
            proceed(done, total)
        });
        *self.rebuild_percent.lock() = None;
        result.map_err(|error| ApiError::from(ObjectError::from(error)).into())
    }
}

/// Gives the free space to missing pieces first. Protected blocks move only afterwards.
fn repair_in_order(
    pool: &Pool,
    goal: Repair,
    proceed: &mut dyn FnMut(u64, u64) -> bool,
) -> Result<Option<Pass>, BlockError> {
    if goal == Repair::Count {
        return pool.repair(goal, proceed);
    }

    // In the background, the worker chooses the goal again after a fault.
    let repeats_after_fault = goal != Repair::Rebuild;
    let Some(pass) = passes(pool, Repair::Protect, repeats_after_fault, proceed)? else {
        return Ok(None);
    };

    let is_protected = pass.unprotected + pass.stranded == 0;
    let next = match goal {
        Repair::Protect if is_protected => return Ok(Some(pass)),
        Repair::Rebalance if is_protected => Repair::Rebalance,
        // Shards and the removal of surplus pieces free space, which the unprotected blocks may need.
        _ if pass.deferred > 0 => Repair::Rebuild,
        _ => return Ok(Some(pass)),
    };
    passes(pool, next, repeats_after_fault, proceed)
}

/// Repeats repair passes while they make progress.
fn passes(
    pool: &Pool,
    mode: Repair,
    repeats_after_fault: bool,
    proceed: &mut dyn FnMut(u64, u64) -> bool,
) -> Result<Option<Pass>, BlockError> {
    let mut last = None;
    for _ in 0..MAX_PASSES {
        last = pool.repair(mode, proceed)?;
        let Some(pass) = last else {
            break;
        };
        if pass.rewritten > 0 {
            tracing::info!(pass.rewritten, pass.unprotected, "rebuilt blocks on this node's disks");
        }

        let options = CollectOptions { compact_percent: COMPACT_PERCENT, ..CollectOptions::default() };
        if let Some(layout) = pool.layout().filter(|_| pass.removed > 0)
            && let Err(error) = layout.compact(&options, false)
        {
            tracing::warn!(%error, "cannot free the space of moved blocks");
        }
        // Compacting a vacating disk frees space on the system disk.
        pool.system().measure();

        let deferred = if mode == Repair::Protect { 0 } else { pass.deferred };
        let is_settled =
            pass.rewritten + pass.removed == 0 || pass.unprotected + pass.stranded + deferred == 0;
        if is_settled && (!repeats_after_fault || pool.protection().is_some()) {
            break;
        }
    }
    Ok(last)
}
