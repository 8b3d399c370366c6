//! The worker that installs checkpoints on every node, and makes them on the leader.

use super::{Policy, install, move_to_stores, run, select, tenant_logs};
use crate::state::NodeState;
use crate::{collect, doctor};
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::Check;
use stead_log::internal::archive::{self, CHECKPOINTED};
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::api::ApiError;
use stead_module::codes::Code;
use stead_module::internal::ADVICE;
use stead_runtime::blocking;
use stead_view::internal::row_count;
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

/// The policy in the settings. Its size budget is multiplied by `share`.
fn policy(node: &NodeState, share: f64) -> Result<Option<Policy>, ApiError> {
    let settings = node.live.now().log;
    let age_secs = (settings.keep_days > 0).then_some(settings.keep_days * 86_400);
    let keep_bytes = (settings.keep_mib > 0).then_some(((settings.keep_mib << 20) as f64 * share) as u64);
    let to = settings.archive.filter(|_| age_secs.or(keep_bytes).is_some());
    to.map(|to| Policy::new(to, age_secs, keep_bytes)).transpose()
}

/// Whether a checkpoint would shorten a rebuild, or the last one still has the data of a purged tenant.
fn needs_checkpoint(node: &NodeState) -> Result<bool, ApiError> {
    let tail = &node.read.tail;
    let logs = archive::checkpoint(tail)
        .map(|file| file.manifest().logs.clone())
        .unwrap_or_default();
    let newer = |tenant| tail.head(&tenant).seq - logs.get(&tenant).map_or(0, |span| span.head.seq);
    if logs.keys().any(|tenant| tail.head(tenant).seq == 0) {
        return Ok(true);
    }
    let events: u64 = tail.tenants().into_iter().map(newer).sum();
    Ok(events >= MIN_EVENTS && events >= 2 * row_count(&node.read.views)?)
}

/// Does the leader's work, and returns the pause until the next round.
async fn lead(node: &NodeState, next_checkpoint: &mut Instant) -> Result<Duration, ApiError> {
    let started = Instant::now();
    let is_due = |policy: Policy| block_in_place(|| select::is_due(node, &policy));
    let mut wanted = None;
    if policy(node, 1.0)?.map(is_due).transpose()? == Some(true) {
        // Going below the budget spreads a checkpoint's cost over several segments.
        wanted = Some(policy(node, 0.75)?);
    } else if started >= *next_checkpoint {
        *next_checkpoint = started + CHECKPOINT_INTERVAL;
        move_to_stores(node).await?;
        // Nobody has asked for it, so it waits quietly for old members to be upgraded.
        if needs_checkpoint(node)? && collect::obstacle(node, CHECKPOINTED).await?.is_none() {
            wanted = Some(None);
        }
    }
    let Some(policy) = wanted else {
        return Ok(Duration::ZERO);
    };
    let result = run(node, policy, false, Arc::new(|_| {})).await?;
    Ok(if result.waiting > 0 {
        RETRY_INTERVAL
    } else {
        started.elapsed() * PAUSE_FACTOR
    })
}

/// Runs until the node stops.
pub(crate) async fn maintain(node: &NodeState) {
    // A crash may have interrupted the removal.
    let tail = node.read.tail.clone();
    if let Err(error) = blocking(move || archive::remove_archived(&tail)).await {
        tracing::warn!(%error, "cannot remove archived segments");
    }
    let mut next_round = Instant::now();
    let mut next_checkpoint = Instant::now() + CHECKPOINT_INTERVAL;
    let mut leader_problem = None;
    let mut settings = node.live.now().log;
    let mut pause = POLL_INTERVAL;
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
            Ok(logs) => _ = local_bytes.set(logs.iter().map(|log| log.local_bytes() as i64).sum()),
            Err(error) => tracing::debug!(%error, "cannot measure the logs"),
        }
        tokio::time::sleep(pause).await;
        let installed = async {
            let _exclusive = node.log_upkeep.lock().await;
            install(node).await
        };
        let own_problem = installed.await.err().map(|error| error.to_string());
        // Each attempt fetches the whole checkpoint.
        pause = if own_problem.is_some() {
            RETRY_INTERVAL.min(2 * pause)
        } else {
            POLL_INTERVAL
        };
        let leads = node.running.as_ref().is_some_and(|running| running.write.leads());
        let is_changed = std::mem::replace(&mut settings, node.live.now().log) != settings;
        if !leads {
            leader_problem = None;
        } else if own_problem.is_none() && (is_changed || Instant::now() >= next_round) {
            let result = lead(node, &mut next_checkpoint).await;
            leader_problem = result.as_ref().err().map(ToString::to_string);
            next_round = Instant::now() + result.unwrap_or(RETRY_INTERVAL);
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
    let next = "the log keeps growing until this is fixed; see `stead log archive` and the `log` settings";
    // An upgrade must not halt on it, because members of different releases are one of its causes.
    Some((ADVICE.code, doctor::warn("log archive", problem, next)))
}
