//! Frees the blocks that volumes and databases have superseded, and erased blocks, between scheduled GC runs.
//!
//! A run deletes only unreferenced blocks. It discards bucket history only beyond a budget, and does not touch
//! external stores.

use super::buckets::Budgets;
use super::{in_use, once};
use crate::reclaim;
use crate::state::NodeState;
use futures::FutureExt;
use futures::future::BoxFuture;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use stead_block::{CollectOptions, CollectReport, RequiredCopy};
use stead_event::{Cid, Timestamp};
use stead_metrics::prometheus_client::metrics::counter::Counter;
use stead_module::api::ApiError;
use stead_module::space::Discard;
use stead_module::{Failure, codes, health};
use stead_objects::ObjectError;
use stead_objects::context::Reclaim;
use stead_runtime::{TaskKind, blocking, scaled};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Poll interval for the free space.
const TICK: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(60);
/// A run starts at once when the store has grown by this much, and by an eighth.
const GROWTH_BYTES: u64 = 32 << 20;
/// The disk is low on space with less than this multiple of the reserve left for writes.
const LOW_SPACE_RESERVES: u64 = 4;
/// The grace period for other unreferenced blocks, such as those of an interrupted checkpoint, if a write needs their space.
const ORPHAN_GRACE: Duration = Duration::from_secs(600);
/// A replica can arrive after its root was released.
const LATE_REPLICA_TIMEOUT: Duration = Duration::from_secs(600);
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// Health warns once runs have failed for this long.
const WARNING_DELAY: Duration = Duration::from_secs(300);
const COMPACT_PERCENT: u8 = 25;

pub(crate) struct Reclaimer {
    node: Arc<NodeState>,
    state: Mutex<State>,
    /// The time of the first of consecutive failures, and the last error.
    failure: parking_lot::Mutex<Option<(Instant, String)>>,
    runs: Counter,
    freed_bytes: Counter,
}

struct State {
    /// With the time of release.
    released: HashMap<Cid, Instant>,
    /// The roots that the last discard of history released.
    discarded: Vec<Cid>,
    /// Whether roots were released since the last successful run.
    fresh: bool,
    /// Whether any of them was erased.
    has_erased: bool,
    finished: Instant,
    duration: Duration,
    /// The bytes that the last run kept.
    kept: u64,
    orphans_collected: Option<Instant>,
    budgets: Budgets,
}

/// Marking visits all references, so the time between runs grows with their cost, unless garbage builds up quickly.
fn interval(kept: u64, stored: u64, duration: Duration) -> Duration {
    match stored.saturating_sub(kept) {
        growth if growth >= GROWTH_BYTES.max(kept / 8) => Duration::ZERO,
        growth if growth >= GROWTH_BYTES => scaled(INTERVAL).max(duration * 20),
        _ => scaled(INTERVAL.max(duration * 200)),
    }
}

impl Reclaimer {
    pub fn start(node: &Arc<NodeState>) -> Arc<Self> {
        let state = State {
            released: HashMap::new(),
            discarded: Vec::new(),
            fresh: false,
            has_erased: false,
            finished: Instant::now(),
            duration: Duration::ZERO,
            kept: node.read.store.stat().bytes,
            orphans_collected: None,
            budgets: Budgets::default(),
        };
        let this = Arc::new(Self {
            node: node.clone(),
            state: state.into(),
            failure: Default::default(),
            runs: Counter::default(),
            freed_bytes: Counter::default(),
        });
        node.read.metrics.register("reclaim", |registry| {
            registry.register("runs", "Collections of superseded blocks", this.runs.clone());
            registry.register(
                "freed_bytes",
                "Disk space that those collections freed",
                this.freed_bytes.clone(),
            );
        });
        in_use::serve_peers(node);
        node.registry.provide(crate::CORE, this.clone());
        node.read.set_reclaim(Arc::downgrade(&this) as _);
        let checked = this.clone();
        node.registry.add_check(crate::CORE, move || {
            let failure = checked.failure.lock().clone().filter(|(since, _)| since.elapsed() > WARNING_DELAY);
            let next = "bring all members online and to the same release, then run `stead scrub`";
            let warn =
                |(_, error)| health::warn("reclaim", format!("cannot free overwritten data: {error}"), next);
            Vec::from_iter(failure.map(|failure| (codes::DISK_FULL, warn(failure))))
        });
        this
    }

    pub async fn run(self: Arc<Self>) {
        let read = &self.node.read;
        loop {
            let _ = tokio::time::timeout(TICK, read.views.released_roots().added()).await;
            self.free(read.space.reserve().saturating_mul(LOW_SPACE_RESERVES), false).await;
        }
    }

    /// Frees the released trees now.
    pub(super) async fn free_released(&self) -> Result<CollectReport, ApiError> {
        let mut state = self.state.lock().await;
        self.take_released(&mut state);

        if state.released.keys().any(|root| self.node.read.store.contains(root)) {
            return self.collect(&mut state, None).await;
        }
        Ok(CollectReport::default())
    }

    /// Whether any of these roots was released, and is not freed yet.
    pub(super) async fn has_released(&self, roots: &[Cid]) -> bool {
        let mut state = self.state.lock().await;
        self.take_released(&mut state);
        roots.iter().any(|root| state.released.contains_key(root))
    }

    fn take_released(&self, state: &mut State) {
        for root in self.node.read.views.released_roots().take() {
            state.released.insert(root, Instant::now());
            state.fresh = true;
        }
        state.has_erased |= self.node.read.views.released_roots().took_erased();
    }

    /// Runs a collection if one is due, and does more while `bytes` do not fit. `urgent` means that a write is waiting.
    async fn free(&self, bytes: u64, urgent: bool) {
        let mut state = self.state.lock().await;
        if self.node.live.now().gc.every_hours == 0
            || (self.failure.lock().is_some() && state.finished.elapsed() < TICK.max(state.duration * 20))
        {
            return;
        }
        let enforced = state.budgets.enforce(&self.node, urgent).await;
        // Freeing goes ahead after a failure, because it may make the space that the discard needs.
        let result = self.try_free(&mut state, bytes, urgent).await.and(enforced);
        let mut failure = self.failure.lock();
        *failure = result.err().map(|error| {
            tracing::warn!(%error, "cannot free superseded blocks");
            state.finished = Instant::now();
            (failure.as_ref().map_or(state.finished, |(since, _)| *since), error.to_string())
        });
    }

    async fn try_free(&self, state: &mut State, bytes: u64, urgent: bool) -> Result<(), ApiError> {
        let (read, host) = (&self.node.read, &self.node.running()?.host);
        let (is_low, is_retry) = (|| !read.store.has_space_for(bytes), self.failure.lock().is_some());
        if host.is_witness() || (urgent && !is_low()) {
            return Ok(());
        }
        loop {
            self.take_released(state);
            let idle = state.finished.elapsed();
            let is_due = || match is_low() {
                true => state.fresh || idle >= TICK.max(state.duration * 20),
                false => idle >= interval(state.kept, read.store.stat().bytes, state.duration),
            };
            if !state.released.is_empty() && (is_retry || is_due()) {
                state
                    .released
                    .retain(|root, at| at.elapsed() < LATE_REPLICA_TIMEOUT || read.store.contains(root));
                if state.released.keys().any(|root| read.store.contains(root)) {
                    self.collect(state, None).await?;
                }
            }
            if urgent && is_low() && state.orphans_collected.is_none_or(|at| at.elapsed() >= INTERVAL) {
                // No append of an earlier process can commit after the read barrier.
                let grace = ORPHAN_GRACE.min(self.node.uptime()).min(self.node.live.now().gc.grace());
                self.collect(state, Some(grace)).await?;
                state.orphans_collected = Some(Instant::now());
            }
            if !is_low()
                || !self.should_discard(state, bytes, urgent)?
                || !reclaim::discard(&self.node, Discard::LowSpace).await?
            {
                return Ok(());
            }
            // The files of a released pin now count against their budget.
            state.budgets.enforce(&self.node, true).await?;
            state.discarded = Vec::from_iter(read.views.released_roots().peek());
        }
    }

    /// History is kept if giving it up would not help.
    fn should_discard(&self, state: &State, bytes: u64, urgent: bool) -> Result<bool, ApiError> {
        let store = &self.node.read.store;
        if urgent {
            let rest = bytes.saturating_sub(reclaim::discardable_bytes(&self.node)?);
            return Ok(rest == 0 || store.has_space_for(rest));
        }
        // A backup or a reader may still hold the history that was last discarded.
        let is_held = |root| state.released.contains_key(root) && store.contains(root);
        Ok(state.discarded.is_empty() || !state.discarded.iter().all(is_held))
    }

    /// Without a `grace` period, blocks outside the released trees are kept.
    async fn collect(&self, state: &mut State, grace: Option<Duration>) -> Result<CollectReport, ApiError> {
        let (node, running) = (self.node.clone(), self.node.running()?);
        let writes = reclaim::prepare(&node);
        let (mut in_use, unknown) = in_use::gather(&running.host).await;
        if let Some(error) = unknown {
            return Err(Failure::new(codes::UNAVAILABLE, error).into());
        }
        in_use::require_complete_guards(&in_use)?;

        let grace = match grace {
            Some(grace) => Some(grace.max(running.raft.uploading().await.map_err(ObjectError::from)?)),
            None => None,
        };
        running.write.log().caught_up().await.map_err(ObjectError::from)?;
        let (grace, verify_clock) = once::block_grace(&node, grace);
        let options = CollectOptions {
            grace,
            absent: once::absent(&node).await?,
            dry_run: false,
            compact_percent: COMPACT_PERCENT,
            wipe: false,
            released_are_erased: state.has_erased,
        };
        let (started, stored) = (Instant::now(), node.read.store.stat().bytes);
        let released: HashSet<Cid> = state.released.keys().copied().collect();
        let collect = move || {
            let (read, mut referenced) = (&node.read, Vec::new());
            let note = |root: &Result<(Cid, RequiredCopy), _>| {
                referenced.extend(root.iter().map(|(root, _)| *root).filter(|root| released.contains(root)));
            };
            let roots = || {
                let roots = once::all_roots(read, Timestamp::from_micros(i64::MIN), None, &mut in_use);
                // These were still referenced when the members reported, so they may have gained readers.
                in_use.trees.extend(read.views.released_roots().peek());
                (verify_clock().err().map(Err).into_iter().chain(roots).inspect(note), in_use)
            };
            let report = read.store.reclaim(
                Some(writes),
                &Vec::from_iter(released.iter().copied()),
                roots,
                &|_, _| Ok(false),
                options,
            );
            (report, referenced)
        };
        // A stopping node cancels its workers, but waits for this task before it closes the store.
        let sweep = self.node.read.tasks.spawn(TaskKind::Background, "reclaim-sweep", blocking(collect));
        let (report, referenced) = sweep.await.map_err(|error| ApiError::internal(error.to_string()))?;
        state.duration = started.elapsed();
        let report = report.map_err(ObjectError::from)?;
        if report.unreadable > 0 {
            return Err(Failure::new(codes::BLOCK_DAMAGED, "some referenced blocks are unreadable").into());
        }
        // The rows that still reference these roots will release them again.
        for root in &referenced {
            state.released.remove(root);
        }
        (state.fresh, state.finished) = (false, Instant::now());
        state.has_erased = false;
        state.kept = stored.saturating_sub(report.deleted_bytes);
        self.runs.inc();
        self.freed_bytes.inc_by(report.freed_bytes);
        tracing::debug!(?report, duration = ?state.duration, "freed superseded blocks");
        Ok(report)
    }
}

impl Reclaim for Reclaimer {
    fn reclaim(self: Arc<Self>, bytes: u64) -> BoxFuture<'static, ()> {
        // A separate task finishes the run even if the write gives up.
        let tasks = self.node.read.tasks.clone();
        let task =
            tasks.spawn(TaskKind::Background, "reclaim-now", async move { self.free(bytes, true).await });
        tokio::time::timeout(WRITE_TIMEOUT, task).map(drop).boxed()
    }
}
