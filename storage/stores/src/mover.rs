//! The leader's loop that brings data to where it belongs.
//!
//! It follows the log for new objects, and scans all references after the placement has changed. Both cursors are in
//! the log, so any member resumes where the last leader stopped.

use crate::placement::Placement;
use crate::state::{
    LEADER_SUBJECT, LeaderStarted, OBJECTS, ObjectsMoved, PLACEMENT, Progressed, STORES, ScanRequested,
    StoreRemoved, store_subject,
};
use crate::transfer::{Target, Transfer, is_outage};
use crate::worker::Worker;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Body, Cid, Position};
use stead_module::log_archive::read_kept;
use stead_module::state::StateError;
use stead_runtime::blocking;
use stead_view::names::ReferenceCursor;
use tokio::time::Instant;

/// Small objects that arrive within this time share a pack.
const INTERVAL: Duration = Duration::from_secs(5);
/// Batches grow or shrink to take about this long, which bounds the work that an interruption repeats.
const BATCH_TIME: Duration = Duration::from_secs(2);
/// While a store is unavailable.
const RESCAN_INTERVAL: Duration = Duration::from_secs(600);
const MAX_BATCH: usize = 4096;
/// Events without work after which the cursor is recorded anyway.
const MAX_UNRECORDED: u64 = 100_000;

/// The mover's place in the log. It is ahead of the recorded one if the events in between needed no work.
#[derive(Default)]
pub struct Cursor {
    /// The placement revision under which that was found.
    revision: Position,
    followed: Position,
    /// The sizes of the next batches of events and of references.
    batches: [usize; 2],
    /// The last outage for which objects were skipped.
    outage: Option<Outage>,
}

struct Outage {
    error: String,
    at: Instant,
    failing_stores: usize,
}

impl Outage {
    /// Whether another scan may move the skipped objects.
    fn is_over(&self, failing_stores: usize) -> bool {
        let pause = if failing_stores == 0 { 2 * INTERVAL } else { RESCAN_INTERVAL };
        failing_stores < self.failing_stores || self.at.elapsed() > pause
    }
}

/// Turns an outage into `skipped`, so that it does not hold up the data of other stores.
fn defer<T>(result: Result<T, StateError>, skipped: T, outage: &mut Option<String>) -> Result<T, StateError> {
    match result {
        Err(error) if is_outage(&error) => {
            *outage = Some(error.to_string());
            Ok(skipped)
        }
        result => result,
    }
}

/// An object or part in the log.
pub struct NewObject {
    pub position: Position,
    pub bucket: String,
    pub root: Cid,
}

fn adapt(batch: &mut usize, started: Instant) {
    let grown = if started.elapsed() < BATCH_TIME { *batch * 4 } else { *batch / 4 };
    *batch = grown.clamp(1, MAX_BATCH);
}

impl Worker {
    pub async fn move_data(self: Arc<Self>) {
        let mut started = false;
        loop {
            let step = async {
                started = started || self.begin_term().await?;
                self.step(&mut *self.cursor.lock().await, false).await
            };
            let result = step.await;
            let error = result
                .as_ref()
                .err()
                .filter(|error| !matches!(error, StateError::Conflict))
                .map(ToString::to_string);
            let error = error.or(self.cursor.lock().await.outage.as_ref().map(|outage| outage.error.clone()));
            if std::mem::replace(&mut self.mover.lock().error, error.clone()) != error
                && let Some(error) = &error
            {
                tracing::warn!(error, "cannot move data between stores; will retry");
            }
            match result {
                Ok(true) | Err(StateError::Conflict) => {}
                Ok(false) => drop(tokio::time::timeout(INTERVAL, self.wake_mover.notified()).await),
                Err(_) => tokio::time::sleep(INTERVAL).await,
            }
        }
    }

    /// Marks the log as this instance's, and forgets the stores of a cluster that this one was restored from. Returns
    /// false while there is no store.
    async fn begin_term(&self) -> Result<bool, StateError> {
        let rows = self.catalog.tables()?.scan(&STORES, b"", None, usize::MAX)?;
        if rows.is_empty() {
            return Ok(false);
        }
        let mut transaction = self.transaction();
        transaction.append(LEADER_SUBJECT, &LeaderStarted {})?;
        for (_, row) in rows.iter().filter(|(_, row)| row.id <= self.catalog.restored_at) {
            transaction.append(
                &store_subject(row.id),
                &StoreRemoved { store: row.id, name: Some(row.name.clone()) },
            )?;
        }
        if self.catalog.refresh()?.progress.failed > 0 {
            transaction.append(PLACEMENT, &ScanRequested {})?;
        }
        transaction.commit().await?;
        self.probe_everywhere(false).await;
        Ok(true)
    }

    /// Handles one batch of events and one of references. Returns whether there may be more to do. With `record`, the
    /// cursor is saved even if nothing was moved.
    pub async fn step(&self, cursor: &mut Cursor, record: bool) -> Result<bool, StateError> {
        if self.catalog.is_empty() {
            return Ok(false);
        }
        let placement = self.catalog.refresh()?;
        let recorded = &placement.progress;
        if cursor.revision != placement.revision || cursor.followed < recorded.followed {
            (cursor.revision, cursor.followed) = (placement.revision, recorded.followed);
        }
        let failing_stores =
            || placement.stores.values().filter(|store| store.check_writable().is_err()).count();
        if !recorded.deferred {
            cursor.outage = None;
        } else if recorded.scan.is_none()
            && cursor.outage.as_ref().is_none_or(|outage| outage.is_over(failing_stores()))
        {
            let mut transaction = self.fenced(placement.revision);
            transaction.append(PLACEMENT, &ScanRequested {})?;
            return transaction.commit().await.map(|_| true);
        }
        let (mut transfer, mut outage) = (Transfer::new(self, &placement), None);
        let started = Instant::now();
        let (objects, followed) = self.new_objects(cursor.followed, cursor.batches[0].max(16)).await?;
        let mut complete = true;
        for NewObject { position, bucket, root } in objects {
            // The objects of a deleted bucket stay in its store. A scan finds them if it was restored under another name.
            let Some(record) = self.host.context().views.names()?.bucket_at(&bucket, position)? else {
                complete = false;
                continue;
            };
            let target = Target::Store(placement.store_of(&bucket, Some(record.id), position)?);
            complete &= defer(transfer.copy_tree(root, target).await, true, &mut outage)?;
        }
        adapt(&mut cursor.batches[0], started);
        let mut progress =
            Progressed { scan: None, followed, checked: 0, failed: 0, bytes: 0, deferred: false };
        if let Some(from) = &recorded.scan {
            let started = Instant::now();
            self.scan(&placement, &mut transfer, (from, cursor.batches[1]), &mut progress, &mut outage)
                .await?;
            adapt(&mut cursor.batches[1], started);
        }
        defer(transfer.flush().await, (), &mut outage)?;
        (progress.bytes, progress.deferred) = (transfer.bytes, outage.is_some());
        if let Some(error) = outage {
            cursor.outage = Some(Outage { error, at: Instant::now(), failing_stores: failing_stores() });
        }
        let unrecorded = followed - recorded.followed;
        if transfer.bytes > 0
            || recorded.scan.is_some()
            || !complete
            || progress.deferred && !recorded.deferred
            || unrecorded > if record { 1 } else { MAX_UNRECORDED }
        {
            let mut transaction = self.fenced(placement.revision);
            transaction.append(PLACEMENT, &progress)?;
            // The object may have been deleted and collected since. Only a scan can tell.
            if !complete {
                transaction.append(PLACEMENT, &ScanRequested {})?;
            }
            cursor.revision = transaction.commit().await?;
        }
        self.mover.lock().followed = followed;
        Ok(std::mem::replace(&mut cursor.followed, followed) != followed || recorded.scan.is_some())
    }

    /// The objects among the next `limit` events, and the position of the last of those events.
    pub async fn new_objects(
        &self,
        after: Position,
        limit: usize,
    ) -> Result<(Vec<NewObject>, Position), StateError> {
        let context = self.host.context().clone();
        blocking(move || {
            // The line of every object that still exists outlasts its segment.
            let lines =
                read_kept(&context.tail, &context.tenant, after + 1, limit).map_err(StateError::invalid)?;
            let mut objects = Vec::new();
            for line in &lines {
                let (bucket, root) = match line.event().map_err(StateError::invalid)?.body {
                    Body::ObjectPut(put) => (put.bucket, put.cid),
                    Body::UploadPart(part) => (part.bucket, part.cid),
                    _ => continue,
                };
                objects.push(NewObject { position: line.seq, bucket, root });
            }
            Ok((objects, lines.last().map_or(after, |line| line.seq)))
        })
        .await
    }

    async fn scan(
        &self,
        placement: &Placement,
        transfer: &mut Transfer<'_>,
        (from, limit): (&[u8], usize),
        progress: &mut Progressed,
        outage: &mut Option<String>,
    ) -> Result<(), StateError> {
        let views = &self.host.context().views;
        let (references, next) = views.names()?.references(&ReferenceCursor::from_bytes(from), limit)?;
        let is_draining = placement.stores.values().any(|store| store.row.draining);
        for reference in references {
            let target = match placement.store_of_reference(&reference)? {
                Some(store) => Target::Store(store),
                None if is_draining => Target::Anywhere { partial: reference.partial },
                None => continue,
            };
            progress.checked += 1;
            if !defer(transfer.copy_tree(reference.root, target).await, true, outage)?
                && views.names()?.has_reference(&reference)?
            {
                tracing::warn!(
                    object = reference.label(),
                    "cannot move an object, because a block is lost or damaged"
                );
                progress.failed += 1;
            }
        }
        progress.scan = next.map(|next| next.to_bytes().into());
        Ok(())
    }

    /// Copies objects to a store, and then records that they belong there. Returns their number.
    pub async fn transition(&self, store: u64, objects: Vec<(Position, Cid)>) -> Result<u64, StateError> {
        let (mut pending, mut total) = (objects.into_iter().peekable(), 0);
        while pending.peek().is_some() {
            let _exclusive = self.cursor.lock().await;
            let (placement, started, mut objects) = (self.catalog.refresh()?, Instant::now(), Vec::new());
            let mut transfer = Transfer::new(self, &placement);
            while started.elapsed() < BATCH_TIME
                && let Some((position, root)) = pending.next()
            {
                let is_there = placement.tables.get(&OBJECTS, position.to_be_bytes())? == Some(store);
                if !is_there && transfer.copy_tree(root, Target::Store(store)).await? {
                    objects.push(position);
                }
            }
            transfer.flush().await?;
            total += objects.len() as u64;
            if !objects.is_empty() {
                let (mut transaction, progress) = (self.fenced(placement.revision), &placement.progress);
                let (scan, followed, bytes) = (progress.scan.clone(), progress.followed, transfer.bytes);
                transaction.append(
                    PLACEMENT,
                    &Progressed { scan, followed, checked: 0, failed: 0, bytes, deferred: false },
                )?;
                transaction.append(PLACEMENT, &ObjectsMoved { store, objects })?;
                transaction.commit().await?;
            }
        }
        Ok(total)
    }
}
