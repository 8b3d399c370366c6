//! Scrub: verifies every block, on request and at the configured interval.
//!
//! A scheduled run resumes after a restart. A run that is active or due keeps the machine awake. A failure is logged
//! and retried.

pub(crate) mod journals;
mod kept;

use super::state::NodeState;
use super::{Ambient, due, heal, health, overview};
use crate::settings::Scrub;
use kept::{NAMED, ScrubHistory};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use stead_block::{ScrubOptions, ScrubReport};
use stead_client::wire;
use stead_event::{NodeId, Timestamp};
use stead_module::api::{ApiError, Progress};
use stead_objects::ObjectError;
use stead_runtime::Mirror;
use stead_runtime::{Tasks, blocking};

/// Poll interval for a due run. The machine may have slept, or its clock may have changed.
const LOOK: Duration = Duration::from_secs(60);
/// Delay before a failed run is retried.
const AGAIN: Duration = Duration::from_secs(3600);

/// The state of a node's scrubs.
pub(super) struct Scrubs {
    data: PathBuf,
    mirror: Mirror,
    kept: Mutex<ScrubHistory>,
    /// Runs that are on.
    on: AtomicUsize,
    /// The start of the next scheduled run, in microseconds since the Unix epoch.
    due: AtomicI64,
}

impl Scrubs {
    /// Loads the saved state.
    pub fn load(data: &Path, mirror: &Mirror, now: Timestamp) -> Arc<Self> {
        Arc::new(Self {
            data: data.to_owned(),
            mirror: mirror.clone(),
            kept: Mutex::new(ScrubHistory::load(data, now)),
            on: AtomicUsize::new(0),
            due: AtomicI64::new(i64::MAX),
        })
    }

    /// The last complete run, before this start or after it.
    pub fn last(&self) -> Option<wire::LastScrub> {
        let kept = self.kept();
        Some(wire::LastScrub { at: kept.since, result: kept.found.clone()? })
    }

    /// Whether a run is active or due.
    pub fn is_running_or_due(&self, now: Timestamp) -> bool {
        self.on.load(Ordering::Relaxed) > 0 || now.as_micros() >= self.due.load(Ordering::Relaxed)
    }

    fn kept(&self) -> MutexGuard<'_, ScrubHistory> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin(&self) -> RunGuard<'_> {
        self.on.fetch_add(1, Ordering::Relaxed);
        RunGuard(&self.on)
    }

    /// The time until the next scheduled run.
    fn left(&self, wanted: &Scrub, node: &NodeId, (uptime, now): (Duration, Timestamp)) -> Duration {
        // The clock may have been set since the start.
        let up = due::before(now, uptime);
        let period = Duration::from_secs(wanted.every_hours * 3600);
        let next = match wanted.every_hours {
            0 => Timestamp::from_micros(i64::MAX),
            _ => self.kept().due(period, due::share(node), up),
        };
        self.due.store(next.as_micros(), Ordering::Relaxed);
        due::until(next, now)
    }

    async fn save(self: &Arc<Self>) {
        let scrubs = self.clone();
        let saved: io::Result<()> = blocking(move || scrubs.kept().write(&scrubs.data, &scrubs.mirror)).await;
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot record the time of the scrub");
        }
    }
}

/// A run that is on, until it is dropped.
struct RunGuard<'a>(&'a AtomicUsize);

impl Drop for RunGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Cancels a manual run when it is dropped.
struct Halt(Tasks);

impl Drop for Halt {
    fn drop(&mut self) {
        self.0.shutdown();
    }
}

/// Has runs begin by themselves until shutdown.
pub(super) fn spawn(ambient: &Ambient, node: Arc<NodeState>) {
    ambient.until_stopped("scrub", async move { run_scheduled(&node).await });
}

async fn run_scheduled(node: &NodeState) {
    // The time before the first run counts from the first start on.
    node.scrubs.save().await;
    let mut changes = node.live.changes();
    let listed = crate::jobs::Listed::new(node, "scrub");
    loop {
        let (wanted, now, uptime) = (node.live.now().scrub, node.read.now(), node.uptime());
        let is_corrected = node.scrubs.kept().correct(now, uptime);
        if is_corrected {
            node.scrubs.save().await;
        }
        let left = node.scrubs.left(&wanted, &node.read.node, (uptime, now));
        listed.update(wanted.every_hours, node.scrubs.last().map(|last| last.at), left);
        if !left.is_zero() {
            tokio::select! {
                () = tokio::time::sleep(left.min(LOOK)) => {}
                () = changes.next() => {}
            }
            continue;
        }
        let is_changed = async {
            while node.live.now().scrub == wanted {
                changes.next().await;
            }
        };
        tokio::select! {
            done = go_on(node, wanted.mib_per_second << 20) => match done {
                Ok(found) => tell(&found),
                Err(error) => {
                    tracing::warn!(%error, "scrub failed");
                    listed.fail(&error, AGAIN);
                    node.scrubs.due.store(i64::MAX, Ordering::Relaxed);
                    tokio::time::sleep(AGAIN).await;
                }
            },
            // Continue with the new settings.
            () = is_changed => {}
        }
    }
}

/// Starts or resumes a scheduled run, and saves its progress after each pack.
async fn go_on(node: &NodeState, rate: u64) -> Result<wire::Scrubbed, ApiError> {
    let (_on, halt) = (node.scrubs.begin(), Halt(Tasks::new()));
    let mut part = node.scrubs.kept().part.clone().unwrap_or_default();
    recover_packs(node, &mut part.found).await;
    loop {
        let options = ScrubOptions {
            bytes_per_second: Some(rate),
            shutdown: Some(halt.0.shutdown_signal()),
            single_pack_from: Some(part.next),
        };
        let read = node.read.store.scrub(options, |_| {}).await;
        let report = read.map_err(ObjectError::from)?;
        let next = report.next;
        add(node, &mut part.found, report);
        part.found.damaged.truncate(NAMED);
        let Some(next) = next else { break };
        part.next = next;
        node.scrubs.kept().part = Some(part.clone());
        node.scrubs.save().await;
    }
    // All members share the external stores, so one scheduled pass is enough.
    if node.running.as_ref().is_some_and(|running| running.write.is_leader()) {
        let options = ScrubOptions {
            bytes_per_second: Some(rate),
            shutdown: Some(halt.0.shutdown_signal()),
            ..ScrubOptions::default()
        };
        if let Err(error) = scrub_stores(node, options, &mut part.found).await {
            tracing::warn!(%error, "cannot scrub the external stores");
        }
    }
    part.found.complete = true;
    finish(node, part.found).await
}

/// Runs a complete scrub for a waiting client.
pub(super) async fn run_manual(
    node: &NodeState,
    bytes_per_second: Option<u64>,
    progress: Progress,
) -> Result<wire::Scrubbed, ApiError> {
    let _on = node.scrubs.begin();
    let mut found = wire::Scrubbed::default();
    recover_packs(node, &mut found).await;
    let options = ScrubOptions {
        bytes_per_second,
        shutdown: Some(node.read.tasks.shutdown_signal()),
        ..ScrubOptions::default()
    };
    let reading = node.read.store.scrub(options.clone(), move |at| {
        progress(wire::Progress { done: at.bytes, total: at.total_bytes });
    });
    let report = reading.await.map_err(ObjectError::from)?;
    found.complete = report.complete;
    add(node, &mut found, report);
    // An offline store must not discard the results of the disks.
    let stores = scrub_stores(node, options, &mut found).await;
    let found = finish(node, found).await?;
    Ok(stores.map(|()| found)?)
}

async fn scrub_stores(
    node: &NodeState,
    options: ScrubOptions,
    found: &mut wire::Scrubbed,
) -> Result<(), ObjectError> {
    if let Some(stores) = node.read.stores() {
        let report = stores.scrub(options).await?;
        found.complete &= report.complete;
        add(node, found, report);
    }
    Ok(())
}

/// Saves the blocks of packs that were deleted while open. Runs first, because a restart would lose them.
async fn recover_packs(node: &NodeState, found: &mut wire::Scrubbed) {
    let Some(packs) = node.read.store.packs().cloned() else {
        return;
    };
    let (unlinked, recovered) =
        blocking(move || (packs.unlinked_packs(), packs.recover_unlinked_packs())).await;
    let name = |path: &PathBuf| path.display().to_string();
    found.unlinked_packs.extend(unlinked.iter().map(name));
    match recovered {
        Ok(recovered) => found.recovered_packs.extend(recovered.iter().map(name)),
        Err(error) => tracing::error!(%error, "cannot recover deleted packs"),
    }
}

/// Replaces truncated and damaged packs. Returns whether it replaced one.
async fn rewrite_packs(node: &NodeState, found: &mut wire::Scrubbed, nothing_lost: bool) -> bool {
    let Some(packs) = node.read.store.packs().cloned() else {
        return false;
    };
    // A block that was repaired leaves a gap, which the next scrub would report.
    let numbers: Vec<u32> = found.damaged.iter().map(|damage| damage.pack).collect();
    let rewritten = blocking(move || packs.rewrite_damaged_packs(&numbers, nothing_lost)).await;
    found.recovered_packs.extend(rewritten.iter().map(|path| path.display().to_string()));
    !rewritten.is_empty()
}

fn add(node: &NodeState, found: &mut wire::Scrubbed, report: ScrubReport) {
    found.blocks += report.blocks;
    found.bytes += report.bytes;
    let layout = node.disks.pool().and_then(|pool| pool.layout());
    for damage in report.damaged {
        let mut block = wire::DamagedBlock {
            cid: damage.cid.map(|cid| cid.to_string()),
            pack: damage.pack,
            offset: damage.offset,
            why: damage.why.to_owned(),
        };
        if let Some(layout) = layout.as_ref().filter(|_| damage.pack != 0) {
            // Clients take a pack number for a file in the data directory.
            if let Some(path) = layout.pack_path(damage.pack) {
                block.why += &format!(" in {} at byte {}", path.display(), damage.offset);
                block.pack = 0;
                block.offset = 0;
            }
            if damage.cid.is_some_and(|cid| matches!(node.read.store.is_damaged(&cid), Ok(false))) {
                block.why += "; rebuilt from the other disks";
            }
        }
        found.damaged.push(block);
    }
}

/// Puts sealed segments in order once every block was read, and remembers what was found.
async fn finish(node: &NodeState, mut found: wire::Scrubbed) -> Result<wire::Scrubbed, ApiError> {
    let is_intact = node.running.is_some() && found.complete;
    if is_intact {
        let disks = node.disks.clone();
        let replicas = blocking(move || disks.scrub_replicas()).await;
        let replicas = replicas.map_err(|error| {
            ObjectError::Internal(format!("cannot verify the copies of the log: {error}"))
        })?;
        if !replicas.repaired.is_empty() {
            node.read.tail.tenants().iter().for_each(|tenant| node.read.tail.reopen(tenant));
        }

        // This precedes healing, because damaged log segments are rebuilt from blocks.
        if let Err(error) = health::repair_from_backups(node).await {
            tracing::warn!(%error, "cannot check for blocks to fetch from backups");
        }
        let (data, read) = (node.data.clone(), node.read.clone());
        let has_losses = node.findings.references().is_some_and(|report| report.lost > 0);
        let healed = blocking(move || heal::heal(&data, &read, has_losses)).await;
        let mut healed = healed.map_err(|error| ObjectError::Internal(error.to_string()))?;
        match node.heal_checkpoint(has_losses).await? {
            Some((path, Some(error))) => healed.lost.push((path, error)),
            Some((path, None)) => healed.restored.push(path),
            None => {}
        }
        let name = |path: &PathBuf| path.display().to_string();
        let lost =
            healed.lost.iter().map(|(path, why)| wire::LostSegment { file: name(path), why: why.clone() });
        found.segments = healed.segments;
        found.lost = lost.collect();
        found.restored = replicas.repaired.iter().chain(&healed.restored).map(name).collect();
        node.reverify_logs(!found.lost.is_empty()).await;

        // Healing reports the sealed segments.
        let lost =
            replicas.lost.iter().filter(|path| path.extension().is_none_or(|extension| extension != "zst"));
        let why =
            "no mounted disk has an intact copy; `stead disk claim` on the stopped node accepts the damage";
        found.lost.extend(lost.map(|path| wire::LostSegment { file: name(path), why: why.into() }));
    }
    if found.complete {
        journals::verify(node, &mut found).await?;
        let mut references = health::check_references(node).await?;
        if is_intact && rewrite_packs(node, &mut found, references.is_ok()).await {
            references = health::check_references(node).await?;
        }
        if let Some(running) = node.running.as_ref().filter(|_| !references.affected.is_empty()) {
            running.raft.request_repair();
        }
        found.references = Some(references);
    }
    if node.running.is_some() && !found.damaged.is_empty() {
        // Flush the index, so that the damage marks survive a crash.
        let store = node.read.store.clone();
        if let Err(error) = blocking(move || store.close()).await {
            tracing::warn!(%error, "cannot save the damage marks");
        }
    }
    overview::scrubbed(node, &found);
    if is_intact {
        let disks = node.disks.clone();
        blocking(move || disks.forget_repairs()).await;
        node.scrubs.kept().end(node.read.now(), found.clone());
        node.scrubs.save().await;
    }
    Ok(found)
}

fn tell(found: &wire::Scrubbed) {
    for object in found.references.iter().flat_map(|report| &report.affected) {
        tracing::warn!(%object, state = ?object.state, "blocks are missing");
    }
    if found.is_ok() {
        let (blocks, bytes) = (found.blocks, found.bytes);
        return tracing::info!(blocks, bytes, "scrub found no damage");
    }
    for damage in &found.damaged {
        let cid = damage.cid.as_deref().unwrap_or("unknown");
        let (pack, offset, why) = (damage.pack, damage.offset, &damage.why);
        tracing::error!(cid, pack, offset, why, "damaged block");
    }
}
