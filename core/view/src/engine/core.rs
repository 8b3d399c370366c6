//! The engine's state, and the atomic application of a batch.

use super::{EngineOptions, Paths, preconditions};
use crate::PurgedEvents;
use crate::applied;
use crate::database::{self, Points, Progress};
use crate::error::ViewError;
use crate::folders::changes_folder;
use crate::projection::Projections;
use crate::purge::Purged;
use crate::shared::{Fault, Shared};
use crate::tables::Tables;
use bytes::Bytes;
use redb::{Durability, WriteTransaction};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, ErrorKind};
use std::sync::Arc;
use stead_block::{BlockStore, Pin};
use stead_event::{Body, Cid, Tenant};
use stead_log::purge::Purge;
use stead_log::{
    Append, Appended, Committed, LogPoint, Marker, Outcome, Precondition, Rejection, SegmentError,
    SegmentOptions, SegmentWriter,
};

/// The free space that a batch needs (8 MiB), so that a full disk is detected before the batch starts.
const MIN_FREE_BYTES: u64 = 8 << 20;
/// A checkpoint needs this much free space. One that runs out of it closes the views, which stops reads.
const CHECKPOINT_ROOM: u64 = 2 << 20;

/// The engine's state.
pub(crate) struct Core {
    pub(super) options: EngineOptions,
    pub(super) paths: Paths,
    pub(super) store: BlockStore,
    pub(crate) shared: Arc<Shared>,
    pub(super) writers: BTreeMap<Tenant, SegmentWriter>,
    pub(super) purged: Purged,
    pub(super) purged_events: PurgedEvents,
    pub(crate) marker: Marker,
    /// The progress from which a restart would resume.
    pub(super) durable: Progress,
    /// Set if a failed batch could not be rolled back. No further writes are allowed.
    pub(super) broken: Option<String>,
    /// Another node's views, which the next snapshot installs.
    pub(super) staged: Option<Arc<redb::Database>>,
}

/// The work that remains after a batch's transaction commits.
struct Written {
    outcomes: Vec<Vec<Outcome>>,
    touched: BTreeSet<Tenant>,
    purged: Purged,
    /// Whether a bucket was created, deleted or configured.
    configured: bool,
    changes_folder: bool,
    /// The blocks are the collector's to take until the views that name them can be read.
    _pin: Pin,
}

/// One batch under way.
struct Batch<'t> {
    tables: Tables<'t>,
    projections: Projections,
    blocks: Vec<(Cid, Bytes)>,
    touched: BTreeSet<Tenant>,
    purged: Purged,
    configured: bool,
    changes_folder: bool,
}

impl Core {
    /// The end of each tenant's log.
    pub(super) fn points(&self) -> Points {
        self.writers.iter().map(|(tenant, writer)| (tenant.clone(), writer.point())).collect()
    }

    /// The applied progress.
    pub(super) fn progress(&self) -> Progress {
        Progress { marker: self.marker.clone(), points: self.points(), purged: self.purged.clone() }
    }

    /// Applies entries in order, all or (on error) none.
    pub(super) fn apply(&mut self, entries: &[Committed]) -> Result<Vec<Vec<Outcome>>, ViewError> {
        // Entries without events, such as a new leader's first, write nothing and must not block a start.
        let empty = entries.iter().all(|entry| entry.appends.is_empty());
        if !empty && !self.options.space.has(MIN_FREE_BYTES) {
            let source = Error::from(ErrorKind::StorageFull);
            return Err(ViewError::Io { what: "apply".into(), source });
        }
        self.ready()?;
        self.check_order(entries)?;
        match self.apply_batch(entries) {
            // Rebuild the damaged views, and then retry the batch.
            Err(error) if error.is_of_database() => {
                tracing::warn!(%error, "a write to the view database failed; rebuilding it from the log");
                if self.shared.remember(&error) == Fault::None {
                    self.shared.remember(&ViewError::Damaged(error.to_string()));
                }
                self.ready()?;
                self.apply_batch(entries)
            }
            other => other,
        }
    }

    /// An entry that was applied already would be in the log twice.
    fn check_order(&self, entries: &[Committed]) -> Result<(), ViewError> {
        let mut last = self.marker.index;
        for entry in entries {
            if entry.marker.index <= last {
                let what = format!("received entry {} out of order after entry {last}", entry.marker.index);
                return Err(ViewError::Diverged(what));
            }
            last = entry.marker.index;
        }
        Ok(())
    }

    fn apply_batch(&mut self, entries: &[Committed]) -> Result<Vec<Vec<Outcome>>, ViewError> {
        let database = self.shared.database()?;
        let before = self.points();
        let mut transaction = database.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let written = self.write(&transaction, entries);
        let tail = self.shared.tail.clone();
        let publication = tail.begin_publication();
        let committed = match written {
            Ok(written) => self.shared.commit(transaction).map(|()| written),
            Err(error) => {
                drop(transaction);
                Err(error)
            }
        };
        match committed {
            Ok(written) => {
                if let Some(last) = entries.last() {
                    self.marker = last.marker.clone();
                }
                self.shared.modules.released.commit();
                // Count after the commit and before any reply, so that a reader that sees the count also sees the
                // change.
                if written.configured {
                    self.shared.count_configured();
                }
                if written.changes_folder {
                    self.shared.count_folder_change();
                }
                for tenant in &written.touched {
                    if let Some(writer) = self.writers.get(tenant) {
                        tail.publish(tenant, writer.head());
                    }
                }
                self.forget(written.purged);
                Ok(written.outcomes)
            }
            Err(error) => {
                drop(publication);
                if let Err(worse) = self.roll_back(&before) {
                    self.broken = Some(worse.to_string());
                    return Err(worse);
                }
                Err(error)
            }
        }
    }

    fn roll_back(&mut self, before: &Points) -> Result<(), ViewError> {
        for (tenant, writer) in &mut self.writers {
            let to = before.get(tenant).copied().unwrap_or_default();
            if writer.point() != to {
                writer.rollback(to).map_err(ViewError::log(tenant))?;
            }
        }
        Ok(())
    }

    fn write(&mut self, transaction: &WriteTransaction, entries: &[Committed]) -> Result<Written, ViewError> {
        let mut batch = Batch {
            tables: Tables::new(transaction),
            projections: Projections::new(&self.shared.modules),
            blocks: Vec::new(),
            touched: BTreeSet::new(),
            purged: Purged::new(),
            configured: false,
            changes_folder: false,
        };
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            let each = entry.appends.iter().map(|append| self.append(&mut batch, entry.term, append));
            outcomes.push(each.collect::<Result<_, _>>()?);
        }
        batch.projections.finish(&mut batch.tables)?;
        if let Some(last) = entries.last() {
            database::set_marker(&mut batch.tables, &last.marker)?;
        }
        for tenant in &batch.touched {
            let Some(writer) = self.writers.get_mut(tenant) else {
                continue;
            };
            writer.flush().map_err(ViewError::log(tenant))?;
            database::set_point(&mut batch.tables, tenant, &writer.point())?;
        }
        let pin = match &batch.blocks[..] {
            [] => Pin::default(),
            blocks => self.store.append_unsynced(blocks)?,
        };
        Ok(Written {
            outcomes,
            touched: batch.touched,
            purged: batch.purged,
            configured: batch.configured,
            changes_folder: batch.changes_folder,
            _pin: pin,
        })
    }

    /// One append: rejected without a trace, or in lines and views.
    fn append(&mut self, batch: &mut Batch<'_>, term: u64, append: &Append) -> Result<Outcome, ViewError> {
        let before = self.writers.get(&append.tenant).map(SegmentWriter::point).unwrap_or_default();
        batch.projections.select(&mut batch.tables, &append.tenant)?;
        let failed = preconditions::first_failing(&batch.tables, (before.head.seq, term), append)?;
        if let Some(failed) = failed {
            return Ok(Err(Rejection(failed)));
        }
        // Reject an invalid append instead of blocking all later ones.
        let impossible = || Ok(Err(Rejection(Precondition::LogAt(before.head.seq))));
        if let Err(error) = append.check() {
            tracing::error!(%error, "rejected an invalid append");
            return impossible();
        }
        let node = append.node.clone().unwrap_or_else(|| self.options.node.clone());
        let writer = self.writer(&append.tenant)?;
        let mut events = Vec::with_capacity(append.events.len());
        for draft in &append.events {
            match writer.push(draft.clone(), &node) {
                Ok(event) => events.push(event),
                Err(SegmentError::Event(error)) => {
                    tracing::error!(%error, "rejected an append: cannot encode an event");
                    writer.rollback(before).map_err(ViewError::log(&append.tenant))?;
                    return impossible();
                }
                Err(error) => return Err(ViewError::log(&append.tenant)(error)),
            }
        }
        let last = writer.head().seq;
        for event in &events {
            batch.configured |= configures(&event.body);
            batch.changes_folder |= changes_folder(&event.body);
            batch.projections.fold(&mut batch.tables, &append.tenant, event)?;
            if let Some(Purge { tenant, position }) = Purge::decode(&append.tenant, &event.body) {
                batch.touched.remove(&tenant);
                batch.purged.entry(tenant).or_insert(position);
            }
        }
        batch.blocks.extend(append.blocks.iter().cloned());
        if !batch.touched.contains(&append.tenant) {
            batch.touched.insert(append.tenant.clone());
        }
        Ok(Ok(Appended { first: before.head.seq + 1, last }))
    }

    pub(super) fn writer(&mut self, tenant: &Tenant) -> Result<&mut SegmentWriter, ViewError> {
        if !self.writers.contains_key(tenant) {
            let writer = self.open_writer(tenant, LogPoint::default())?;
            self.writers.insert(tenant.clone(), writer);
        }
        Ok(self.writers.get_mut(tenant).expect("it was inserted above"))
    }

    pub(super) fn open_writer(&self, tenant: &Tenant, at: LogPoint) -> Result<SegmentWriter, ViewError> {
        let options = SegmentOptions { rotate_bytes: self.options.rotate_bytes };
        SegmentWriter::open(&self.paths.log, tenant, at, options, &self.options.mirror)
            .map_err(ViewError::log(tenant))
    }

    /// Syncs the lines and blocks, which must precede making the views durable.
    pub(super) fn sync_log_and_blocks(&mut self) -> Result<(), ViewError> {
        for (tenant, writer) in &mut self.writers {
            writer.flush().and_then(|()| writer.sync()).map_err(ViewError::log(tenant))?;
        }
        Ok(self.store.checkpoint()?)
    }

    /// Makes all applied entries durable: first the lines and blocks, then the views that refer to them, and last the
    /// file `log/applied`.
    pub(super) fn checkpoint(&mut self) -> Result<Marker, ViewError> {
        self.ready()?;
        let progress = self.progress();
        if progress == self.durable {
            return Ok(self.marker.clone());
        }
        if !self.options.space.has(CHECKPOINT_ROOM) {
            return Err(ViewError::Io { what: "checkpoint".into(), source: ErrorKind::StorageFull.into() });
        }
        self.sync_log_and_blocks()?;
        let database = self.shared.database()?;
        let committed = database::commit_durably(&database, &progress);
        self.shared.expire();
        if let Err(error) = committed {
            drop(database);
            if self.shared.remember(&error) == Fault::None {
                return Err(error);
            }
            // Ends with everything durable.
            self.ready()?;
            return Ok(self.marker.clone());
        }
        self.record_durable(progress)?;
        Ok(self.marker.clone())
    }

    pub(super) fn record_durable(&mut self, progress: Progress) -> Result<(), ViewError> {
        applied::write(&self.options.mirror, &self.paths.applied, &progress)?;
        self.durable = progress;
        Ok(())
    }
}

/// Whether an event changes a bucket itself, and not its contents.
fn configures(body: &Body) -> bool {
    matches!(
        body,
        Body::BucketCreated(_)
            | Body::BucketDeleted(_)
            | Body::BucketVersioned(_)
            | Body::BucketConfigured(_)
    )
}

impl Drop for Core {
    /// redb syncs its last commits when it closes, so the lines and blocks must be durable first.
    fn drop(&mut self) {
        let checkpoint = match self.shared.fault() {
            Fault::None => self.checkpoint().map(drop),
            // A repair can wait for the next start, which has everything that it needs.
            Fault::Closed | Fault::Damaged => Err(ViewError::Rebuilding),
        };
        if let Err(error) = checkpoint {
            tracing::warn!(%error, "the shutdown checkpoint failed; the next start replays the write-ahead log");
            if let Ok(database) = self.shared.database() {
                std::mem::forget(database);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::testing::{create, open};
    use stead_event::Tenant;
    use stead_log::Machine;

    #[test]
    fn a_position_found_in_a_view_is_readable_in_the_log() {
        let data = tempfile::tempdir().unwrap();
        let (mut engine, views, tail) = open(data.path(), "aa");
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for number in 1..=250 {
                    engine.apply(vec![create(number)]).unwrap();
                }
            });
            while !writer.is_finished() {
                let position = views.names().unwrap().position().unwrap();
                if position > tail.head(&Tenant::main()).seq {
                    let lines = tail.read(&Tenant::main(), position, 1).unwrap();
                    assert_eq!(lines.first().map(|line| line.seq), Some(position));
                }
            }
        });
        assert_eq!(tail.head(&Tenant::main()).seq, 250);
    }
}
