//! The reference check: finds every object whose blocks are missing, on a running node or a stopped directory.

use super::locate::Locator;
use super::walk::Walker;
use crate::state::NodeState;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stead_block::BlockStore;
use stead_client::wire::{AffectedObject, Availability, ReferenceReport};
use stead_cluster::DEFAULT_REPLICAS;
use stead_module::{BackupSource, BackupSources};
use stead_objects::ObjectError;
use stead_objects::bucket_redundancy;
use stead_runtime::blocking;
use stead_view::names::{Reference, ReferenceCursor, ReferenceKind};
use stead_view::{ViewError, Views};
use tokio::time::Instant;

const PAGE_SIZE: usize = 1000;
/// Names that a report lists for each state.
const MAX_LISTED: u64 = 1000;
/// Time for the last replica of a write to arrive after a quorum has acknowledged it.
const REPLICATION_DELAY: Duration = Duration::from_secs(1);

/// References with the replica counts of their policies.
type Page = Vec<(Reference, usize)>;

/// Checks all references and records the outcome in the node's findings.
pub(crate) async fn check(node: &NodeState) -> Result<ReferenceReport, ObjectError> {
    let _exclusive = node.findings.checking.lock().await;
    let result = scan(node, None).await;
    let outcome = result.as_ref().map(|report| Arc::new(report.clone())).map_err(ToString::to_string);
    node.findings.record_references(outcome).await;
    result
}

/// Returns once the findings hold an outcome from this process.
pub(super) async fn first_check(node: &NodeState) {
    let mut latest = node.findings.latest.subscribe();
    // A stopped directory has no monitor to run the check.
    if node.running.is_none() && latest.borrow().is_none() {
        let _ = check(node).await;
    }
    let _ = latest.wait_for(Option::is_some).await;
}

/// Fetches lost blocks from the backup targets. It opens one at a time, and only while something is lost.
///
/// This can take hours, so it neither records findings nor holds their lock.
pub(crate) async fn repair_from_backups(node: &NodeState) -> Result<(), ObjectError> {
    let Some(service) = node.registry.service::<BackupSources>() else {
        return Ok(());
    };
    let sources = service.0();
    // A drill must not contact the original's targets.
    if sources.is_empty() || node.registry.is_drill() {
        return Ok(());
    }
    let mut lost = scan(node, None).await?.lost;
    for BackupSource { target: name, open } in sources {
        if lost == 0 {
            break;
        }
        let result = match open.await {
            Ok(backup) => scan(node, Some(backup)).await.map_err(|error| error.to_string()),
            Err(failure) => Err(failure.message),
        };
        match result {
            Ok(report) => {
                let repaired = lost.saturating_sub(report.lost);
                lost = report.lost;
                tracing::warn!(%name, repaired, lost, "searched a backup target for lost objects");
            }
            Err(error) => tracing::warn!(%name, %error, "cannot repair from a backup target"),
        }
    }
    Ok(())
}

async fn scan(node: &NodeState, backup: Option<BlockStore>) -> Result<ReferenceReport, ObjectError> {
    let mut walker = Walker::new(Locator::new(node).await?);
    walker.locator.backup = backup;
    scan_with(node, &mut walker).await
}

pub(super) async fn scan_with(node: &NodeState, walker: &mut Walker) -> Result<ReferenceReport, ObjectError> {
    let end = node.read.views.names()?.position()?;
    let replicated_at = Instant::now() + REPLICATION_DELAY;
    let mut report = ReferenceReport::default();
    let mut next = Some(ReferenceCursor::default());
    while let Some(cursor) = next {
        let (views, started) = (node.read.views.clone(), Instant::now());
        let mut page;
        (page, next) = blocking(move || read_page(&views, &cursor)).await?;
        page.retain(|(reference, _)| reference.position.is_none_or(|position| position <= end));
        let mut states = walker.check(&page).await?;
        let has_findings = states.iter().any(|state| *state >= Availability::Degraded);
        if has_findings && walker.locator.has_peers() && started < replicated_at {
            tokio::time::sleep_until(replicated_at).await;
            states = walker.check(&page).await?;
        }
        let views = node.read.views.clone();
        report = blocking(move || add_page(report, &views, page, states)).await?;
    }
    report.affected.sort_by_key(|object| Reverse(object.state));
    Ok(report)
}

#[allow(clippy::result_large_err)] // the views' own error type
pub(super) fn read_page(
    views: &Views,
    cursor: &ReferenceCursor,
) -> Result<(Page, Option<ReferenceCursor>), ViewError> {
    let names = views.names()?;
    let (references, next) = names.references(cursor, PAGE_SIZE)?;
    let mut policies = HashMap::new();
    let mut page = Vec::with_capacity(references.len());
    for reference in references {
        if !policies.contains_key(&reference.bucket) {
            let policy = bucket_redundancy(&names, &reference.bucket)?;
            policies
                .insert(reference.bucket.clone(), policy.map_or(DEFAULT_REPLICAS, |policy| policy.copies()));
        }
        let replicas = match reference.kind {
            // These share their data blocks with objects, whose own check covers redundancy.
            ReferenceKind::Publication | ReferenceKind::Pin => 1,
            _ => policies[&reference.bucket],
        };
        page.push((reference, replicas.into()));
    }
    Ok((page, next))
}

#[allow(clippy::result_large_err)] // the views' own error type
fn add_page(
    mut report: ReferenceReport,
    views: &Views,
    page: Page,
    states: Vec<Availability>,
) -> Result<ReferenceReport, ViewError> {
    use ReferenceKind::{History, Publication, Segment};
    let names = views.names()?;
    for ((reference, _), state) in page.into_iter().zip(states) {
        // A reference that was deleted and collected during the check is not a loss.
        if state >= Availability::Degraded && !names.has_reference(&reference)? {
            continue;
        }
        report.total += 1;
        let count = match state {
            Availability::Intact => continue,
            Availability::Skipped => &mut report.skipped,
            Availability::Degraded => &mut report.degraded,
            Availability::Unverified => &mut report.unverified,
            Availability::Lost => {
                report.lost_live += u64::from(!matches!(reference.kind, History | Publication | Segment));
                &mut report.lost
            }
        };
        *count += 1;
        if state != Availability::Skipped && *count <= MAX_LISTED {
            report.affected.push(AffectedObject {
                state,
                kind: reference.kind.name().to_owned(),
                bucket: reference.bucket,
                key: reference.key,
                id: reference.id,
                position: reference.position,
                cid: reference.root.to_string(),
            });
        }
    }
    Ok(report)
}
