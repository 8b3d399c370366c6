//! The worker that installs checkpoints on every node, and makes them on the leader.

use super::{Job, Policy, install, move_to_stores, run, select, store_class, tenant_logs};
use crate::doctor;
use crate::state::NodeState;
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::Check;
use stead_log::archive::{self, Destination};
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::ADVICE;
use stead_module::api::ApiError;
use stead_module::codes::Code;
use stead_module::log_archive::find_target;
use stead_runtime::blocking;
use tokio::task::block_in_place;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a failure, and after a run that had to leave segments for the next backup.
const RETRY_INTERVAL: Duration = Duration::from_secs(300);
/// How often the leader considers a checkpoint that archives nothing.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(3600);
/// Fewer events are replayed within seconds.
const MIN_EVENTS: u64 = 20_000;
/// After a run, the leader pauses this many times as long. A large state then costs a bounded share of its time.
const PAUSE_FACTOR: u32 = 3;
/// The pause ends early above this multiple of the budget. A run replays the events of the pause before it, so under
/// heavy writes each run and each pause would otherwise be longer than the last.
const URGENT_SHARE: f64 = 1.25;

/// The size budget in bytes, if one is set.
fn budget(keep_mib: u64) -> Option<f64> {
    (keep_mib > 0).then_some((keep_mib << 20) as f64)
}

/// The policy in the settings. Its size budget is multiplied by `share`.
fn policy(node: &NodeState, share: f64) -> Result<Option<Policy>, ApiError> {
    let settings = node.live.now().log;
    let mut age_secs = (settings.keep_days > 0).then_some(settings.keep_days * 86_400);
    if settings.archive.as_deref() == Some("drop") {
        // A lower age waits for the trash period.
        let in_force = node.live.retention(&node.read)?.log.in_force(&node.read).as_secs();
        age_secs = age_secs.and(Some(in_force)).filter(|secs| *secs < u64::MAX);
    }

    let keep_bytes = budget(settings.keep_mib).map(|budget| (budget * share) as u64);
    let to = settings.archive.filter(|_| age_secs.or(keep_bytes).is_some());
    to.map(|to| Policy::new(to, age_secs, keep_bytes)).transpose()
}

/// Fails if the settings name an unknown destination. The first segment may be due only months later.
fn check_destination(node: &NodeState) -> Result<(), ApiError> {
    match policy(node, 1.0)?.map(|policy| policy.to) {
        Some(Destination::Store(name)) => store_class(node, &name).map(drop),
        Some(Destination::Backup(name)) => find_target(&node.registry, &name).map(drop),
        _ => Ok(()),
    }
}

/// Whether a checkpoint would shorten a rebuild, or the last one still has the data of a purged tenant.
fn needs_checkpoint(node: &NodeState) -> Result<bool, ApiError> {
    let tail = &node.read.tail;
    let logs = tail.checkpoint().map(|file| file.manifest().logs.clone()).unwrap_or_default();
    let newer = |tenant| tail.head(&tenant).seq - logs.get(&tenant).map_or(0, |span| span.head.seq);
    if logs.keys().any(|tenant| tail.head(tenant).seq == 0) {
        return Ok(true);
    }
    let events: u64 = tail.tenants().into_iter().map(newer).sum();
    Ok(events >= MIN_EVENTS && events >= 2 * node.read.views.row_count()?)
}

/// The earliest times of the leader's next run.
struct Pacing {
    /// After a failure.
    retry: Instant,
    /// After any run, unless the log is far above its budget.
    round: Instant,
}

impl Pacing {
    /// `share` is the size of the logs as a multiple of their budget.
    fn is_due(&self, now: Instant, share: f64) -> bool {
        now >= self.retry && (share > URGENT_SHARE || now >= self.round)
    }

    /// The pacing after a run.
    fn after(started: Instant, now: Instant, is_complete: bool) -> Self {
        let round = now + (now - started) * PAUSE_FACTOR;
        let retry = match is_complete {
            true => now,
            false => round.max(now + RETRY_INTERVAL),
        };
        Self { retry, round }
    }
}

/// Does the leader's work. Returns false if segments must wait for the next backup.
async fn lead(node: &NodeState, next_checkpoint: &mut Instant) -> Result<bool, ApiError> {
    let is_due = |policy: Policy| block_in_place(|| select::is_due(node, &policy));
    // Going below the budget spreads a checkpoint's cost over several segments.
    if policy(node, 1.0)?.map(is_due).transpose()? == Some(true)
        && let Some(policy) = policy(node, 0.75)?
    {
        let result = run(node, Job::Archive(policy), false, Arc::new(|_| {})).await?;
        return Ok(result.waiting == 0);
    }
    if Instant::now() < *next_checkpoint {
        return Ok(true);
    }
    *next_checkpoint = Instant::now() + CHECKPOINT_INTERVAL;
    move_to_stores(node).await?;
    // This checkpoint is optional, so its failure is not a health problem.
    if needs_checkpoint(node)?
        && let Err(error) = run(node, Job::Checkpoint, false, Arc::new(|_| {})).await
    {
        tracing::warn!(error = error.body.detail, "skipped a state checkpoint");
    }
    Ok(true)
}

/// Runs until the node stops.
pub(crate) async fn maintain(node: &NodeState) {
    // A crash may have interrupted the removal.
    let tail = node.read.tail.clone();
    let mirror = node.read.mirror.clone();
    if let Err(error) = blocking(move || archive::remove_archived(&tail, &mirror)).await {
        tracing::warn!(%error, "cannot remove archived segments");
    }
    let mut pacing = Pacing { retry: Instant::now(), round: Instant::now() };
    let mut next_checkpoint = Instant::now() + CHECKPOINT_INTERVAL;
    let mut leader_problem = None;
    let mut has_destination = false;
    let mut settings = node.live.now().log;
    let mut pause = POLL_INTERVAL;
    let mut size = 0_u64;
    let local_bytes = Gauge::<i64>::default();
    node.read.metrics.register("log", |registry| {
        registry.register(
            "local_bytes",
            "Space that the segments of all tenants take on this node",
            local_bytes.clone(),
        );
    });
    loop {
        match tenant_logs(node) {
            Ok(logs) => size = logs.iter().map(|log| log.local_bytes()).sum(),
            Err(error) => tracing::debug!(%error, "cannot measure the logs"),
        }
        local_bytes.set(size as i64);
        tokio::time::sleep(pause).await;
        let installed = async {
            let _exclusive = node.log_upkeep.lock().await;
            install(node).await
        };
        let own_problem = installed.await.err().map(|error| error.body.detail);
        // Each attempt fetches the whole checkpoint.
        pause = if own_problem.is_some() { RETRY_INTERVAL.min(2 * pause) } else { POLL_INTERVAL };
        let leads = node.running.as_ref().is_some_and(|running| running.write.is_leader());
        let is_changed = std::mem::replace(&mut settings, node.live.now().log) != settings;
        let share = budget(settings.keep_mib).map_or(0.0, |budget| size as f64 / budget);
        let is_time = pacing.is_due(Instant::now(), share);
        has_destination &= !is_changed;
        if !leads {
            leader_problem = None;
        } else if pause == RETRY_INTERVAL {
            // The checkpoint has been unusable for minutes. Backups are incomplete until another replaces it.
            if let Err(error) = run(node, Job::Checkpoint, false, Arc::new(|_| {})).await {
                tracing::warn!(error = error.body.detail, "cannot replace the state checkpoint");
            }
        } else if own_problem.is_none() && (is_changed || is_time) {
            let started = Instant::now();
            let mut result = lead(node, &mut next_checkpoint).await;
            if result.is_ok() && !has_destination {
                result = check_destination(node).and(result);
                has_destination = result.is_ok();
            }
            leader_problem = result.as_ref().err().map(|error| error.body.detail.clone());
            pacing = Pacing::after(started, Instant::now(), matches!(result, Ok(true)));
        }
        let problem = own_problem.or(leader_problem.clone());
        if std::mem::replace(&mut *node.archive_problem.lock(), problem.clone()) != problem
            && let Some(error) = problem
        {
            tracing::warn!(error, "cannot archive the log; will retry");
        }
    }
}

/// The health check. It exists only while the worker fails.
pub(crate) fn check(node: &NodeState) -> Option<(Code, Check)> {
    let problem = node.archive_problem.lock().clone()?;
    let next = "check the `log` settings; if the checkpoint is lost, run `stead scrub` or `stead log checkpoint --state`";
    // An upgrade must not halt on it, because members of different releases are one of its causes.
    Some((ADVICE.code, doctor::warn("log archive", problem, next)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_far_above_its_budget_ends_the_pause_but_not_the_wait_after_a_failure() {
        let started = Instant::now();
        let at = |seconds| started + Duration::from_secs(seconds);
        let complete = Pacing::after(started, at(10), true);
        assert!(!complete.is_due(at(39), 1.2));
        assert!(complete.is_due(at(40), 1.2));
        assert!(complete.is_due(at(10), 1.3));
        let failed = Pacing::after(started, at(10), false);
        assert!(!failed.is_due(at(309), 2.0));
        assert!(failed.is_due(at(310), 0.0));
    }
}
