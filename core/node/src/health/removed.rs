//! Finds the references that depend on one member, and imports their blocks after its removal.

use super::locate::Locator;
use super::references::{check, read_page, scan_with};
use super::verify::Verifier;
use super::walk::Walker;
use crate::Ambient;
use crate::config::Live;
use crate::directory::Directory;
use crate::opening::open_store;
use crate::state::NodeState;
use std::path::PathBuf;
use stead_client::wire::{Availability, ImportedBlocks, ReferenceReport, VerifiedReplicas};
use stead_module::api::ApiError;
use stead_module::{Failure, codes};
use stead_objects::ObjectError;
use stead_runtime::blocking;
use stead_view::names::{Reference, ReferenceCursor};

/// Verifies the replicas that remain without a member, and visits each reference that would be degraded, unverified
/// or lost. Also returns the first failure of a remaining member.
pub(crate) async fn visit_dependents(
    node: &NodeState,
    verifier: Verifier,
    mut visit: impl FnMut(Reference, Availability) + Send,
) -> Result<(VerifiedReplicas, Option<String>), ObjectError> {
    let mut with_member = Walker::new(Locator::new(node).await?);
    let mut without_member = Walker::new(Locator::new(node).await?);
    without_member.locator.verifier = Some(verifier);

    let mut already_lost = 0;
    let mut has_seen_all = true;
    let mut next = Some(ReferenceCursor::default());
    while let Some(cursor) = next {
        let views = node.read.views.clone();
        let (page, following) = blocking(move || read_page(&views, &cursor)).await?;
        next = following;

        let after = without_member.check(&page).await?;
        if after.iter().all(|state| *state < Availability::Degraded) {
            continue;
        }

        // The walk cannot reach the blocks below one that is unreadable.
        has_seen_all &= after.iter().all(|state| *state < Availability::Unverified);

        // Keeping the member would not help a reference that is lost with it too.
        let before = with_member.check(&page).await?;
        let may_have_more =
            without_member.locator.verifier.as_ref().is_some_and(Verifier::has_leaving_failed);
        for (index, (reference, _)) in page.into_iter().enumerate() {
            if before[index] == Availability::Lost && !may_have_more {
                already_lost += 1;
            } else if after[index] >= Availability::Degraded {
                visit(reference, after[index]);
            }
        }
    }

    let (totals, failure) = match without_member.locator.verifier {
        Some(verifier) => verifier.finish(has_seen_all).await,
        None => Default::default(),
    };
    Ok((VerifiedReplicas { already_lost, ..totals }, failure))
}

/// Checks all references before a disk is given up. For a block that this node lacks, a peer's replica counts only if
/// it reads back intact.
pub(crate) async fn check_with_verified_peers(node: &NodeState) -> Result<ReferenceReport, ObjectError> {
    let mut walker = Walker::new(Locator::new(node).await?);
    walker.locator.reads_on_peers = true;
    scan_with(node, &mut walker).await
}

/// Copies the referenced blocks that no member has from another data directory and its disks.
pub(crate) async fn import(node: &NodeState, path: PathBuf) -> Result<ImportedBlocks, ApiError> {
    node.running()?;
    if !path.is_absolute() {
        let failure = Failure::new(codes::INVALID, "the path must be absolute");
        return Err(failure.next("give the full path of the old data directory").into());
    }
    let mut walker = Walker::new(Locator::new(node).await?);
    if !walker.locator.is_conclusive() {
        let message = "cannot tell which blocks are lost while a member is offline";
        let next = "start, wake or remove the offline nodes in `stead node list`, then repeat the command";
        return Err(Failure::new(codes::UNAVAILABLE, message).next(next).into());
    }
    let registry = node.registry.clone();
    // The directory's lock keeps a node from starting there during the import.
    let (directory, live) = blocking(move || {
        let directory = Directory::open(&path)?;
        let live = Live::load(&path, &registry, &[])?;
        Ok::<_, Failure>((directory, live))
    })
    .await
    .map_err(|failure| {
        let next =
            "give the data directory of a stopped node; it must belong to the user that runs this node";
        Failure::new(codes::INVALID, failure.message).next(next)
    })?;
    let ambient = Ambient::new(&directory, live.initial());
    let source = open_store(directory.path(), live.initial(), &ambient, true).await?;
    walker.locator.backup = Some(source);
    scan_with(node, &mut walker).await?;
    let references = check(node).await?;
    Ok(ImportedBlocks {
        blocks: walker.locator.fetched_blocks,
        bytes: walker.locator.fetched_bytes,
        references,
    })
}
