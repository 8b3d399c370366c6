//! Chooses the segments that exceed a limit of age or size.

use super::{Policy, refused, tenant_logs};
use crate::root;
use crate::state::NodeState;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use stead_event::body::LogSealed;
use stead_event::{ChainHead, Tenant, Timestamp};
use stead_log::archive::{self, Destination};
use stead_module::api::ApiError;
use stead_module::log_archive::{open_target, read_segment};
use stead_objects::ObjectError;
use stead_view::LogParts;
use tokio::task::block_in_place;

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub age_secs: Option<u64>,
    /// The space of all tenants' segments on one node.
    pub keep_bytes: Option<u64>,
}

impl Limits {
    fn cutoff(self, node: &NodeState) -> Option<Timestamp> {
        self.age_secs.map(|secs| node.clock.cutoff(Duration::from_secs(secs)))
    }
}

#[derive(Default)]
pub(super) struct Selection {
    /// The last selected line of each log.
    pub heads: BTreeMap<Tenant, ChainHead>,
    pub segments: u64,
    pub bytes: u64,
    /// The segments that exceed a limit, but are not in the backup target.
    pub waiting: u64,
}

struct Candidate<'a> {
    tenant: &'a Tenant,
    head: ChainHead,
    closed: Timestamp,
    /// The space that it takes on a node.
    bytes: u64,
    /// `None` for the open segment, in a dry run.
    sealed: Option<&'a LogSealed>,
}

/// Takes the oldest segments of all logs, each log from its start, until neither limit is exceeded.
fn oldest(
    mut logs: Vec<VecDeque<Candidate<'_>>>,
    mut bytes: u64,
    cutoff: Option<Timestamp>,
    keep_bytes: Option<u64>,
) -> Vec<Candidate<'_>> {
    let mut taken = Vec::new();
    while let Some(log) = logs.iter_mut().filter(|log| !log.is_empty()).min_by_key(|log| log[0].closed)
        && let Some(next) = log.pop_front()
        && (Some(next.closed) <= cutoff || keep_bytes.is_some_and(|keep| bytes > keep))
    {
        bytes = bytes.saturating_sub(next.bytes);
        taken.push(next);
    }
    taken
}

/// The logs whose open segment must end, because it exceeds a limit itself. A quiet log would never fill it.
fn overdue<'a>(
    node: &NodeState,
    logs: &'a [LogParts],
    limits: Limits,
) -> Result<Vec<&'a LogParts>, ApiError> {
    let open_bytes: u64 = logs.iter().map(|log| log.end.offset).sum();
    let share = limits.keep_bytes.filter(|keep| open_bytes > *keep).map(|keep| keep / logs.len() as u64);
    let cutoff = limits.cutoff(node);
    let mut overdue = Vec::new();
    // A segment with a single line may have only the event that began it.
    for log in logs.iter().filter(|log| log.end.head.seq > log.end.segment) {
        let mut is_overdue = share.is_some_and(|share| log.end.offset > share);
        if let Some(cutoff) = cutoff {
            let first = archive::line(&node.read.tail, &log.tenant, log.end.segment)
                .map_err(ApiError::log_damaged)?;
            is_overdue |= first.is_some_and(|line| line.event().is_ok_and(|event| event.at <= cutoff));
        }
        overdue.extend(is_overdue.then_some(log));
    }
    Ok(overdue)
}

/// Begins a new segment in the [`overdue`] logs.
pub(super) async fn rotate(node: &NodeState, limits: Limits) -> Result<(), ApiError> {
    let logs = tenant_logs(node)?;
    for log in block_in_place(|| overdue(node, &logs, limits))? {
        let body = archive::rotation_body().map_err(refused)?;
        let appended = root::append(&node.running()?.write, log.tenant.clone(), Vec::new(), body).await;
        appended.map_err(ObjectError::from)?;
    }
    Ok(())
}

/// With `with_open`, the segments that [`rotate`] would end count as sealed now.
fn exceeding<'a>(
    node: &NodeState,
    logs: &'a [LogParts],
    policy: &Policy,
    with_open: bool,
) -> Result<Vec<Candidate<'a>>, ApiError> {
    let open = if with_open { overdue(node, logs, policy.limits)? } else { Vec::new() };
    let mut candidates = Vec::new();
    for log in logs {
        let movable = log.chain().filter(|(_, place)| place.is_none() || policy.to == Destination::Drop);
        let mut own = VecDeque::from_iter(movable.map(|(segment, place)| Candidate {
            tenant: &log.tenant,
            head: ChainHead { seq: segment.last, cid: Some(segment.head) },
            closed: segment.signed_at,
            bytes: if place.is_none() { 2 * segment.size } else { 0 },
            sealed: Some(segment),
        }));
        own.extend(open.iter().filter(|open| open.tenant == log.tenant).map(|_| Candidate {
            tenant: &log.tenant,
            head: log.end.head,
            closed: node.read.now(),
            bytes: log.end.offset,
            sealed: None,
        }));
        candidates.push(own);
    }
    let bytes = logs.iter().map(LogParts::local_bytes).sum();
    Ok(oldest(candidates, bytes, policy.limits.cutoff(node), policy.limits.keep_bytes))
}

/// Whether a run would rotate or archive anything.
pub(super) fn is_due(node: &NodeState, policy: &Policy) -> Result<bool, ApiError> {
    let logs = tenant_logs(node)?;
    Ok(!overdue(node, &logs, policy.limits)?.is_empty() || !exceeding(node, &logs, policy, false)?.is_empty())
}

/// Selects the segments to archive. A backup target must already have them, which is checked by reading them back.
pub(super) async fn segments(
    node: &NodeState,
    policy: &Policy,
    dry_run: bool,
) -> Result<Selection, ApiError> {
    let target = match &policy.to {
        Destination::Backup(target) => Some(open_target(&node.registry, target).await?),
        _ => None,
    };
    block_in_place(|| {
        let logs = tenant_logs(node)?;
        let mut selection = Selection::default();
        let mut incomplete = Vec::new();
        for candidate in exceeding(node, &logs, policy, dry_run)? {
            if let Some(stores) = &target {
                let sealed =
                    candidate.sealed.filter(|sealed| stores.iter().any(|store| store.contains(&sealed.cid)));
                let Some(sealed) = sealed.filter(|_| !incomplete.contains(&candidate.tenant)) else {
                    incomplete.push(candidate.tenant);
                    selection.waiting += 1;
                    continue;
                };
                read_segment(stores, sealed, None, |_| Ok(())).map_err(|error| {
                    refused(format_args!(
                        "the backup target has a damaged segment of {}: {error}",
                        sealed.tenant
                    ))
                })?;
            }
            selection.heads.insert(candidate.tenant.clone(), candidate.head);
            selection.segments += 1;
            selection.bytes += candidate.bytes;
        }
        Ok(selection)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_segments_go_until_both_limits_hold() {
        let tenant = Tenant::main();
        let take = |cutoff: Option<i64>, keep| {
            let log = |times: &[i64]| {
                VecDeque::from_iter(times.iter().map(|time| Candidate {
                    tenant: &tenant,
                    head: ChainHead::default(),
                    closed: Timestamp::from_micros(*time),
                    bytes: 10,
                    sealed: None,
                }))
            };
            // The clock went back in the second log, which must still leave no gap.
            let logs = vec![log(&[1, 4]), log(&[3, 2, 5])];
            let taken = oldest(logs, 55, cutoff.map(Timestamp::from_micros), keep);
            Vec::from_iter(taken.iter().map(|segment| segment.closed.as_micros()))
        };
        assert!(take(None, Some(55)).is_empty());
        assert_eq!(take(Some(2), None), [1]);
        assert_eq!(take(None, Some(30)), [1, 3, 2]);
        assert_eq!(take(Some(4), Some(50)), [1, 3, 2, 4]);
        assert_eq!(take(None, Some(0)), [1, 3, 2, 4, 5]);
    }
}
