//! Verifies what stands in for archived segments: the state checkpoint and the archive.

use super::{Archives, installed, last_record, reinstall};
use crate::heal::{self, is_intact};
use crate::state::NodeState;
use std::collections::BTreeMap;
use std::path::PathBuf;
use stead_client::wire::{LogCheck, LogsVerified};
use stead_event::{Cid, Position, Tenant};
use stead_log::archive;
use stead_module::api::{ApiError, Progress, wire};
use stead_module::log_archive::{Archive, unreadable};
use stead_runtime::blocking;
use stead_view::check_replay;
use tokio::task::block_in_place;

/// The checks that run only on request.
#[derive(Clone, Copy)]
pub(crate) struct Extra {
    pub archive: bool,
    pub replay: bool,
}

/// Adds the checks beyond the local segments to their result.
pub(crate) async fn verify(
    node: &NodeState,
    mut verified: LogsVerified,
    extra: Extra,
    progress: Progress,
) -> LogsVerified {
    let mut results = Vec::new();
    let mut local_starts = BTreeMap::new();
    if let Some(result) = block_in_place(|| checkpoint(node)).transpose() {
        results.push(("state checkpoint".to_owned(), result));
    }
    for tenant in verified.logs.iter().filter_map(|log| log.tenant.parse::<Tenant>().ok()) {
        let archived = archive::archived(&node.read.tail, &tenant);
        if archived == 0 {
            continue;
        }
        local_starts.insert(tenant.to_string(), archived + 1);
        if extra.archive {
            results.push((format!("archive of {tenant}"), segments(node, &tenant).await));
        }
    }
    if extra.replay {
        results.push(("replay".to_owned(), replay(node, progress).await));
    }
    let checks = Vec::from_iter(results.into_iter().map(|(name, result)| LogCheck {
        name,
        ok: result.is_ok(),
        message: result.unwrap_or_else(|error| error.body.detail),
    }));
    verified.ok &= checks.iter().all(|check| check.ok);
    LogsVerified { local_starts, checks, ..verified }
}

/// Checks this node's checkpoint against its signed event. `None` if the cluster has none. Blocking.
fn checkpoint(node: &NodeState) -> Result<Option<String>, ApiError> {
    let Some((_, record)) = last_record(node)? else {
        return Ok(None);
    };
    record.verify().map_err(ApiError::log_damaged)?;
    let path = archive::path(&node.log_dir(), &record);
    if is_intact(&path, &record.root).map_err(ApiError::log_damaged)? {
        return Ok(Some(format!("{} has the root that node {} signed", path.display(), record.node.short())));
    }
    // Until a node has installed the latest one, it keeps the previous one and all segments since.
    let previous = node.read.tail.checkpoint().filter(|_| installed(node) < Some(record.position()));
    let covered = |tenant| previous.as_ref().map_or(0, |file| file.span(tenant).archived.seq);
    let has_lines = |tenant| {
        archive::first_point(&node.log_dir(), tenant).is_ok_and(|start| start.head.seq <= covered(tenant))
    };
    if !path.exists() && record.logs.keys().all(has_lines) {
        previous.iter().try_for_each(|file| file.verify()).map_err(ApiError::log_damaged)?;
        return Ok(Some(
            "this node has not installed the latest one yet, and keeps the segments before it".into(),
        ));
    }
    Err(ApiError::log_damaged(format_args!(
        "{} is missing or damaged; `stead scrub` restores it, and `stead log checkpoint --state` replaces it",
        path.display()
    )))
}

impl NodeState {
    /// Replaces a damaged checkpoint from its blocks. Returns its file, and the error if that failed. With
    /// `restore_blocks`, an intact file also replaces its missing blocks.
    pub(crate) async fn heal_checkpoint(
        &self,
        restore_blocks: bool,
    ) -> Result<Option<(PathBuf, Option<String>)>, ApiError> {
        let _exclusive = self.log_upkeep.lock().await;
        let Some((_, record)) = block_in_place(|| last_record(self))? else {
            return Ok(None);
        };
        let path = archive::path(&self.log_dir(), &record);
        if block_in_place(|| checkpoint(self)).is_ok() {
            if restore_blocks && path.exists() {
                let restored = block_in_place(|| {
                    heal::restore_blocks(&self.read.store, &path, record.root, record.size)
                });
                restored.map_err(|error| ApiError::internal(error.to_string()))?;
            }
            return Ok(None);
        }
        let error = match reinstall(self).await {
            Ok(true) => None,
            Ok(false) => Some("the views are being rebuilt; scrub again afterwards".to_owned()),
            Err(error) => Some(error.body.detail),
        };
        Ok(Some((path, error)))
    }
}

/// Reads a log's archive, which must lead to its local segments. `each` receives the position and CID of every line.
async fn read(
    node: &NodeState,
    tenant: &Tenant,
    mut each: impl FnMut(Position, Cid),
) -> Result<std::ops::RangeInclusive<Position>, ApiError> {
    let stored = Archive::open(&node.registry, &node.read, tenant).await?;
    let positions = stored.positions();
    let end = block_in_place(|| {
        stored.read(|line| {
            each(line.seq, line.cid());
            Ok(())
        })
    });
    let end = end.map_err(unreadable)?.and_then(|head| head.cid);
    let next = archive::line(&node.read.tail, tenant, positions.end() + 1).map_err(ApiError::log_damaged)?;
    let expected = next.and_then(|line| line.event().ok()?.prev);
    if !positions.is_empty() && (end.is_none() || end != expected) {
        return Err(ApiError::log_damaged("the archive does not lead to the first local line"));
    }
    Ok(positions)
}

async fn segments(node: &NodeState, tenant: &Tenant) -> Result<String, ApiError> {
    let positions = read(node, tenant, |_, _| {}).await?;
    let (first, last) = (*positions.start(), *positions.end());
    Ok(match (first, positions.is_empty()) {
        (_, true) => format!("empty; positions 1 to {last} were dropped"),
        (1, _) => format!("positions 1 to {last} verified"),
        _ => format!("positions {first} to {last} verified; earlier ones were dropped"),
    })
}

/// The CID of an archived line, which the archive's hash chain links to the local log.
pub(crate) async fn signed_line(
    node: &NodeState,
    tenant: &Tenant,
    position: Position,
) -> Result<Cid, ApiError> {
    let mut found = None;
    read(node, tenant, |seq, cid| found = found.or((seq == position).then_some(cid))).await?;
    found.ok_or_else(|| ApiError::invalid("the line was dropped, so only a later checkpoint can be checked"))
}

/// Compares the views with a replay from the checkpoint, and with one from position 1. Together, these show that the
/// checkpoint is the result of the lines before it.
async fn replay(node: &NodeState, progress: Progress) -> Result<String, ApiError> {
    node.running()?;
    // The archive must not change between its listing and the replay.
    let _exclusive = node.log_upkeep.lock().await;
    let archives = Archives::open(node).await?;
    let read = node.read.clone();
    blocking(move || {
        let reader = archives.reader();
        let mut notify = |done, total| progress(wire::Progress { done, total });
        let mut check =
            |archive| check_replay(&read.views, archive, &mut notify).map_err(ApiError::log_damaged);
        check(None)?;
        if read.tail.checkpoint().is_none() {
            return Ok("the whole log gives the present state".to_owned());
        }
        if archives.0.values().any(|archive| *archive.positions().start() > 1) {
            let message =
                "the checkpoint and the later lines give the present state; dropped lines cannot be replayed";
            return Ok(message.to_owned());
        }
        check(Some(&*reader))?;
        Ok("the checkpoint and a replay from position 1 both give the present state".to_owned())
    })
    .await
}
