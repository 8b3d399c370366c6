//! Schedules garbage collection.
//!
//! A missed run starts a few minutes after the next start or wake-up, and the nodes of a cluster run at different
//! times. A failure is logged and retried.

mod assess;
mod buckets;
mod erasure;
mod excess;
mod in_use;
mod meter;
mod once;
mod pause;
mod purge;
mod ranking;
mod selection;
mod shares;
mod superseded;

pub(super) use assess::losses;
pub(super) use buckets::run_for_bucket;
pub(super) use once::{run, run_as_member};
pub(super) use purge::obstacle;
pub(super) use superseded::Reclaimer;

use super::due::{after, share, until};
use super::state::NodeState;
use crate::directory::write_private;
use pause::{Clocks, Pause, settle};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::time::Duration;
use stead_client::wire;
use stead_event::Timestamp;
use stead_module::api::ApiError;
use stead_runtime::blocking;

/// The file's name in the data directory.
const FILE: &str = "gc.json";
/// Poll interval for a suspend, and for pruning by another node.
const LOOK: Duration = Duration::from_secs(60);
/// Delay before a failed run is retried.
const AGAIN: Duration = Duration::from_secs(3600);

/// The persistent schedule. If its file is invalid, the interval restarts.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct SavedSchedule {
    /// The end of the last scheduled run, or else the node's first start.
    since: Timestamp,
    /// Whether `since` is a collection.
    #[serde(default)]
    has_run: bool,
}

impl SavedSchedule {
    fn load(data: &Path, now: Timestamp) -> Self {
        let kept: Option<Self> = crate::state_file::read_json(&data.join(FILE));
        kept.unwrap_or(Self { since: now, has_run: false })
    }

    async fn save(self, node: &NodeState) {
        let data = node.data.clone();
        let mirror = node.read.mirror.clone();
        let saved: io::Result<()> =
            blocking(move || write_private(&mirror, &data.join(FILE), &serde_json::to_vec(&self)?)).await;
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot record the time of the garbage collection");
        }
    }
}

/// The time of the last scheduled GC run, or the Unix epoch if unknown.
pub(super) fn last_run(data: &Path) -> Timestamp {
    SavedSchedule::load(data, Timestamp::default()).since
}

/// The interval between runs.
fn period(node: &NodeState) -> Duration {
    Duration::from_secs(node.live.now().gc.every_hours * 3600)
}

/// The global history period that is in force.
fn retention(node: &NodeState) -> Result<Duration, ApiError> {
    Ok(node.live.retention(&node.read)?.history.in_force(&node.read))
}

fn clocks(node: &NodeState) -> Clocks {
    Clocks { up: node.uptime(), slept: node.read.clock.slept() }
}

/// Runs GC at the configured interval, and soon after another node has pruned history. Otherwise, repair could copy
/// the deleted blocks back.
pub(super) async fn run_scheduled(node: &NodeState) {
    let share = share(&node.read.node);
    let mut kept = SavedSchedule::load(&node.data, node.read.now());
    // The time before the first collection counts from the first start on.
    kept.save(node).await;
    let mut changes = node.live.changes();
    // How far history was pruned when this node collected last.
    let mut seen = pruned(node).await;
    let listed = crate::jobs::Listed::new(node, "gc");
    let list = |kept: SavedSchedule, left| {
        listed.update(node.live.now().gc.every_hours, kept.has_run.then_some(kept.since), left)
    };
    list(kept, until(after(kept.since, period(node)), node.read.now()).max(settle(period(node), share)));
    // The delay lets a clock that stopped while the machine was off synchronize.
    tokio::time::sleep(settle(period(node), share)).await;
    let now = node.read.now();
    // One that was written down by a clock that was ahead must not put the next off at every start.
    if kept.since > now {
        kept.since = now;
        kept.save(node).await;
    }
    // From here on the clock on the wall is not asked: set ahead, it would make a collection due that forgets all history.
    let mut pause = Pause::since(until(now, kept.since), share, clocks(node));
    let moves = || node.read.stores().map(|stores| stores.move_generation());
    let (mut moved, mut clean) = (moves(), None);
    loop {
        let period = period(node);
        if is_further(pruned(node).await, seen, period) || moved != moves() {
            pause.follow(period);
        }
        let left = if period.is_zero() { LOOK } else { pause.left(clocks(node), period) };
        list(kept, left);
        if !left.is_zero() {
            tokio::select! {
                () = tokio::time::sleep(left.min(LOOK)) => {}
                () = changes.next() => {}
            }
            continue;
        }
        moved = moves();
        if let Err(error) = collect(node, &mut clean).await {
            tracing::warn!(%error, "garbage collection failed");
            listed.fail(&error, AGAIN);
            tokio::time::sleep(AGAIN).await;
            continue;
        }
        pause = Pause::since(Duration::ZERO, share, clocks(node));
        (kept.since, kept.has_run) = (node.read.now(), true);
        kept.save(node).await;
        seen = pruned(node).await;
    }
}

/// Up to when history is pruned, by whichever node.
async fn pruned(node: &NodeState) -> Option<Timestamp> {
    let views = node.read.views.clone();
    blocking(move || views.names()?.pruned_before()).await.ok().flatten()
}

/// Whether another node has pruned history. The small advance of every routine run does not count.
fn is_further(now: Option<Timestamp>, seen: Option<Timestamp>, period: Duration) -> bool {
    match (now, seen) {
        (Some(now), Some(seen)) => now > after(seen, period / 2),
        (now, _) => now.is_some(),
    }
}

/// The log positions and the number of blocks. While they stay the same, only expiring history makes garbage.
type Contents = (Vec<u64>, u64);

fn contents(node: &NodeState) -> Contents {
    let views = &node.read.views;
    let positions = views.tenants().into_iter().map(|tenant| views.position(&tenant));
    (positions.collect(), node.read.store.stat().blocks)
}

/// `clean` is the state in which the last run left no garbage. An idle node skips the run, so its disks can sleep.
async fn collect(node: &NodeState, clean: &mut Option<Contents>) -> Result<(), ApiError> {
    let before = contents(node);
    let cutoff = node.clock.cutoff(retention(node)?);
    let has_history = || {
        node.read
            .views
            .names()?
            .tenants()?
            .iter()
            .try_fold(false, |any, names| Ok::<_, ApiError>(any || names.has_history_before(cutoff)?))
    };
    let is_unchanged = clean.take().as_ref() == Some(&before)
        && !has_history()?
        && !erasure::Progress::read(node)?.is_pending();
    if is_unchanged && buckets::expired(node).await?.is_empty() {
        *clean = Some(before);
        tracing::info!("garbage collection skipped: nothing has changed");
        return Ok(());
    }
    let done = run_as_member(node, wire::Collect::default()).await?;
    let (after, events) = (contents(node), |contents: &Contents| contents.0.iter().sum::<u64>());
    // The only new event may be the run's own.
    let undisturbed =
        events(&after) == events(&before) + u64::from(done.pruned) && after.1 + done.deleted == before.1;
    *clean = (undisturbed && done.protected + done.unreadable == 0).then_some(after);
    tracing::info!(deleted = done.deleted, freed_bytes = done.freed_bytes, "garbage collection finished");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const DAY: Duration = Duration::from_secs(86_400);
    const NOW: Timestamp = Timestamp::from_micros(1_795_132_800_000_000);

    fn at(minutes: u32) -> Timestamp {
        after(NOW, MINUTE * minutes)
    }

    #[test]
    fn a_little_more_that_is_pruned_is_nothing_to_follow() {
        assert!(!is_further(None, None, DAY) && !is_further(Some(at(60)), Some(NOW), DAY));
        assert!(is_further(Some(NOW), None, DAY) && is_further(Some(at(13 * 60)), Some(NOW), DAY));
    }

    #[test]
    fn what_is_written_down_is_read_back_and_rubbish_says_nothing() {
        let data = tempfile::tempdir().unwrap();
        let write = |text: &[u8]| std::fs::write(data.path().join(FILE), text).unwrap();
        assert_eq!(SavedSchedule::load(data.path(), at(1)).since, at(1));
        write(&serde_json::to_vec(&SavedSchedule { has_run: true, since: NOW }).unwrap());
        assert_eq!(SavedSchedule::load(data.path(), at(1)).since, NOW);
        write(b"rubbish");
        assert_eq!(SavedSchedule::load(data.path(), at(1)).since, at(1));
    }
}
