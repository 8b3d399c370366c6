//! The task of an attached volume: it writes checkpoints, replaces the journal when members change, and detaches.

use crate::attach::Claim;
use crate::disk::{CHECKPOINT_BYTES, Disk};
use crate::service::{Current, Volumes};
use crate::state::{Attached, Checkpointed, Detached, VOLUMES, Volume};
use std::sync::Arc;
use std::time::Duration;
use stead_journal::Descriptor;
use stead_module::state::Transaction;
use stead_module::{Failure, codes};
use stead_runtime::scaled;

const TICK: Duration = Duration::from_secs(1);
/// The longest time between checkpoints of a volume with changes. Each adds an event to the log.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
const REVIEW_INTERVAL: Duration = Duration::from_secs(3);
const REVIEW_BACKOFF: Duration = Duration::from_secs(15);
const FINAL_FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// What follows a checkpoint.
#[derive(Clone, Copy)]
enum Then<'a> {
    Continue,
    Switch(&'a Descriptor),
    Detach,
}

fn uses(volume: &Volume, journal: &Descriptor) -> bool {
    volume.attachment.as_ref().is_some_and(|attachment| attachment.journal == *journal)
}

/// Runs until the attachment has ended, and then releases the claim.
pub async fn run(volumes: Arc<Volumes>, disk: Arc<Disk>, claim: Claim) {
    let mut shutdown = volumes.host.tasks().shutdown_signal();
    let maintain = maintain(&volumes, &disk);
    tokio::pin!(maintain);
    tokio::select! {
        () = &mut maintain => {}
        () = shutdown.wait() => {
            disk.stop("the node is stopping");
            maintain.await;
        }
    }
    crate::rbd::close(&disk).await;
    match checkpoint(&volumes, &disk, Then::Detach).await {
        Ok(()) => volumes.journals.remove(disk.journal.descriptor()),
        Err(failure) => {
            tracing::warn!(
                volume = disk.name,
                error = failure.message,
                "the final checkpoint failed; the journal will be replayed"
            );
            let _ = tokio::time::timeout(FINAL_FLUSH_TIMEOUT, disk.journal.flush(disk.journal.pending().end))
                .await;
        }
    }
    drop(claim);
}

async fn maintain(volumes: &Volumes, disk: &Disk) {
    let clock = &volumes.host.context().clock;
    let mut clean_at = clock.instant();
    let mut review_at = clock.instant() + scaled(REVIEW_INTERVAL);
    loop {
        let _ = tokio::time::timeout(TICK, disk.wake.notified()).await;
        let local = volumes
            .host
            .state()
            .read_local(&volumes.system)
            .and_then(|tables| tables.get(&VOLUMES, &disk.name));
        if local.is_ok_and(|volume| !volume.is_some_and(|volume| uses(&volume, &disk.journal.descriptor()))) {
            disk.stop("another node has taken over");
        }
        if disk.is_stopped() {
            return;
        }
        let now = clock.instant();
        let pending = disk.journal.pending();
        let wanted = disk.state.lock().wanted > pending.start;
        if pending.is_empty() {
            clean_at = now;
        } else if wanted
            || disk.is_full()
            || disk.journal.backlog() >= CHECKPOINT_BYTES
            || now >= clean_at + CHECKPOINT_INTERVAL
        {
            match checkpoint(volumes, disk, Then::Continue).await {
                Ok(()) => clean_at = now,
                Err(failure) => {
                    tracing::warn!(volume = disk.name, error = failure.message, "cannot checkpoint a volume");
                    tokio::time::sleep(TICK).await;
                }
            }
        }
        if now >= review_at {
            let problem = review(volumes, disk).await.err();
            if let Some(failure) = &problem {
                tracing::warn!(
                    volume = disk.name,
                    error = failure.message,
                    "cannot replace a volume's journal; will retry"
                );
            }
            review_at =
                clock.instant() + scaled(problem.as_ref().map_or(REVIEW_INTERVAL, |_| REVIEW_BACKOFF));
            disk.state.lock().degraded = problem;
        }
    }
}

/// Moves to a new journal if that has better replicas.
async fn review(volumes: &Volumes, disk: &Disk) -> Result<(), Failure> {
    let Some(new) = volumes.journals.create_replacement(&volumes.host, &disk.name, &disk.journal).await?
    else {
        return Ok(());
    };
    let old = disk.journal.descriptor();
    disk.state.lock().paused = true;
    // After a failed commit, either journal may become current. Writes must stay paused until that is known.
    while let Err(failure) = checkpoint(volumes, disk, Then::Switch(&new)).await {
        if keep_journal(volumes, disk, &old).await.is_ok() {
            volumes.journals.remove(new);
            resume(disk);
            return Err(failure);
        }
        if disk.is_stopped() {
            return Err(failure);
        }
        tokio::time::sleep(TICK).await;
    }
    tracing::info!(volume = disk.name, replicas = new.replicas.len(), "replaced a volume's journal");
    disk.journal.switch(new);
    volumes.journals.remove(old);
    resume(disk);
    Ok(())
}

fn resume(disk: &Disk) {
    disk.state.lock().paused = false;
    disk.changed.send_replace(());
}

/// Advances the volume's revision, so that no earlier attempt to switch can commit.
async fn keep_journal(volumes: &Volumes, disk: &Disk, journal: &Descriptor) -> Result<(), Failure> {
    let keep = |current: &Current, transaction: &mut Transaction| {
        let attachment =
            current.volume.attachment.clone().filter(|attachment| attachment.journal == *journal);
        let sequence = attachment.ok_or_else(retry)?.sequence;
        Ok(transaction.append(&disk.name, &Attached { journal: journal.clone(), sequence })?)
    };
    volumes.change(&volumes.system, &disk.name, keep).await
}

fn retry() -> Failure {
    Failure::new(codes::UNAVAILABLE, "an earlier checkpoint committed late")
}

async fn checkpoint(volumes: &Volumes, disk: &Disk, then: Then<'_>) -> Result<(), Failure> {
    let result = try_checkpoint(volumes, disk, then).await;
    if let Err(failure) = &result
        && failure.is(crate::NOT_FOUND)
    {
        disk.stop("it was deleted");
    }
    disk.state.lock().failure = result.clone().err();
    disk.changed.send_replace(());
    result
}

async fn try_checkpoint(volumes: &Volumes, disk: &Disk, then: Then<'_>) -> Result<(), Failure> {
    let (overlay, pending) = {
        let state = disk.state.lock();
        (state.overlay.clone(), disk.journal.pending())
    };
    let sequence = pending.end;
    let journal = disk.journal.descriptor();
    // The committed root may be newer than ours if an earlier attempt timed out. Merging again is idempotent.
    let volume = volumes.current(&disk.name).await?.volume;
    let root = match then {
        Then::Switch(new) if uses(&volume, new) => volume.image.root,
        _ if !uses(&volume, &journal) => return Err(disk.stop("another node has taken over")),
        _ => {
            let (root, pins) = volumes.store(disk.tree.clone(), volume.image.root, overlay).await?;
            let commit = volumes.change(&volumes.system, &disk.name, |current, transaction| {
                if current.volume.attachment != volume.attachment
                    || current.volume.image.root != volume.image.root
                {
                    return Err(retry());
                }
                if !pending.is_empty() {
                    transaction.keep_pinned(&pins);
                    current.reuse(transaction, root);
                    transaction.append(&disk.name, &Checkpointed { root, sequence })?;
                }
                match then {
                    Then::Continue => {}
                    Then::Switch(new) => {
                        transaction.append(&disk.name, &Attached { journal: new.clone(), sequence })?
                    }
                    Then::Detach => transaction.append(&disk.name, &Detached {})?,
                }
                Ok(())
            });
            commit.await?;
            volumes.monitor.checkpoints.inc();
            root
        }
    };
    let mut state = disk.state.lock();
    state.root = root;
    state.overlay.truncate(sequence);
    disk.journal.truncate(sequence);
    Ok(())
}
