//! The background task of a primary: it writes checkpoints, replaces the journal when members change, and detaches.

use crate::primary::Primary;
use crate::snapshot::{Record, Snapshot};
use crate::state::{Attached, Checkpointed, Database, Detached, Image};
use crate::{Databases, Error, METRICS, history};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use stead_block::Written;
use stead_event::Timestamp;
use stead_journal::Descriptor;
use stead_module::state::{StateError, Transaction};
use stead_runtime::scaled;
use stead_sparse_image::tree::PAGE_BYTES;

const TICK: Duration = Duration::from_millis(500);
/// The longest time between checkpoints of a database with changes. Each adds an event to the log.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
/// Metrics change every minute, also on an idle node, whose disk would otherwise write mostly their checkpoints.
const METRICS_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1800);
/// A primary without sessions detaches after this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
const REVIEW_BACKOFF: Duration = Duration::from_secs(5);

/// The action to take with a checkpoint.
pub enum Then {
    Continue,
    Switch(Descriptor),
    Detach,
}

/// A checkpoint that is ready to commit.
pub struct Change<'a> {
    /// The image, journal and sequence number that the database must still have.
    pub from: (Image, &'a Descriptor, u64),
    /// The new image, whose blocks are pinned, and the time of its last transaction.
    pub to: Option<(Image, Timestamp)>,
    pub pins: &'a [Arc<Written>],
    pub records: &'a [Bytes],
    pub then: Then,
}

impl Databases {
    /// Stores the state that `records` led to, and commits it. Returns `None` if the database has changed meanwhile.
    pub(crate) async fn checkpoint(
        &self,
        name: &str,
        journal: &Descriptor,
        snapshot: &Snapshot,
        records: &[Bytes],
        then: Then,
    ) -> Result<Option<Image>, Error> {
        let (mut to, mut pins) = (None, None);
        if let Some(last) = records.last() {
            let bytes = snapshot.changed_pages() * PAGE_BYTES + records.iter().map(Bytes::len).sum::<usize>();
            if !self.host.context().space.admits_checkpoint(bytes as u64) {
                self.host.context().make_space(bytes as u64).await;
            }
            let (root, written) = self.storage.checkpoint(snapshot.base.root, snapshot.overlay()).await?;
            (to, pins) =
                (Some((Image { size: snapshot.size, root }, Record::time(last)?)), Some(Arc::new(written)));
        }
        let from = (snapshot.base, journal, snapshot.end - records.len() as u64);
        let committed = self.commit(name, Change { from, to, pins: pins.as_slice(), records, then }).await?;
        Ok(committed.then(|| to.map_or(snapshot.base, |(image, _)| image)))
    }

    fn commit<'a>(&'a self, name: &'a str, change: Change<'a>) -> BoxFuture<'a, Result<bool, Error>> {
        Box::pin(async move {
            let (base, journal, start) = change.from;
            let sequence = start + change.records.len() as u64;
            let earliest = history::times(change.records)?.into_iter().min();
            let superseded = tokio::sync::OnceCell::new();
            loop {
                let current = match self.current(name).await {
                    Err(error) if error.is("3D000") => return Ok(false),
                    current => current?,
                };
                let Database { image, attachment, .. } = &current.database;
                if *image != base
                    || !attachment.as_ref().is_some_and(|at| at.journal == *journal && at.sequence == start)
                {
                    return Ok(false);
                }
                let mut transaction: Transaction = self.host.state().transaction(&self.system);
                transaction.reuse(
                    name,
                    current.revision,
                    change.to.and_then(|(image, _)| Some(image.root?.cid)),
                );
                change.pins.iter().for_each(|pins| transaction.keep_pinned(pins));
                if let Some((image, time)) = change.to {
                    let tree = self.storage.tree.clone();
                    let measure =
                        || stead_runtime::blocking(move || tree.superseded_bytes(base.root, image.root));
                    let superseded = *superseded.get_or_try_init(measure).await?;
                    let history_bytes =
                        superseded + change.records.iter().map(Bytes::len).sum::<usize>() as u64;
                    let (keep_from, records) = (
                        self.keep_from(&current, history_bytes)?,
                        history::store(&mut transaction, change.records).await?,
                    );
                    transaction.append(
                        name,
                        &Checkpointed {
                            image,
                            sequence,
                            time,
                            earliest: earliest.unwrap_or(time),
                            records,
                            history_bytes,
                            keep_from,
                        },
                    )?;
                }
                match &change.then {
                    Then::Continue => {}
                    Then::Switch(journal) => {
                        transaction.append(name, &Attached { journal: journal.clone(), sequence })?
                    }
                    Then::Detach => transaction.append(name, &Detached {})?,
                }
                drop(current);
                match transaction.commit().await {
                    Err(StateError::Conflict) => {}
                    result => return Ok(result.map(|_| true)?),
                }
            }
        })
    }
}

impl Primary {
    /// Moves all transactions so far into blocks.
    pub async fn checkpoint(&self) -> Result<(), Error> {
        self.checkpoint_and(Then::Continue).await
    }

    fn checkpoint_and(&self, then: Then) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let _lock = self.checkpoint_lock.lock().await;
            let (snapshot, records) = self.merged_state().await?;
            if records.is_empty() && matches!(then, Then::Continue) {
                return Ok(());
            }
            let journal = self.journal.descriptor();
            let image = self.databases.checkpoint(&self.name, &journal, &snapshot, &records, then).await?;
            // Another node has taken over, or an attempt that timed out has committed. Recovery handles both.
            let image = image.ok_or_else(|| self.stop())?;
            let mut state = self.state.lock();
            state.head.snapshot.rebase(&self.databases.storage.tree, image, snapshot.end);
            state.records.drain(..records.len());
            self.hold_space(&mut state);
            self.journal.truncate(snapshot.end);
            self.databases.monitor.checkpoints.inc();
            Ok(())
        })
    }

    /// Commits a large transaction. The caller holds the write lock, and started from a checkpoint of all records.
    pub async fn commit_image(&self, image: Image, pins: &[Arc<Written>]) -> Result<(), Error> {
        let _lock = self.checkpoint_lock.lock().await;
        let (snapshot, journal) = (self.head().snapshot, self.journal.descriptor());
        let change = Change {
            from: (snapshot.base, &journal, snapshot.end),
            to: Some((image, self.now())),
            pins,
            records: &[],
            then: Then::Continue,
        };
        match self.databases.commit(&self.name, change).await {
            Ok(true) => {
                let mut state = self.state.lock();
                state.head.snapshot = self.databases.storage.snapshot(image, snapshot.end);
                self.publish(&mut state);
                Ok(())
            }
            Ok(false) => Err(self.stop()),
            Err(error) => {
                self.stop();
                Err(Error::unknown_outcome(error))
            }
        }
    }

    /// Runs until the primary has stopped and detached.
    pub async fn run(self: &Arc<Self>) {
        let mut shutdown = self.databases.host.tasks().shutdown_signal();
        let supervise = async {
            tokio::select! {
                () = self.supervise() => {}
                () = self.stopped.cancelled() => {}
                () = shutdown.wait() => {}
            }
            self.stop();
            self.backends.lock().drain().for_each(|(_, backend)| backend.cancel());
        };
        tokio::join!(supervise, self.write_checkpoints(), self.review_journal());
        match self.checkpoint_and(Then::Detach).await {
            Ok(()) => self.databases.journals.remove(self.journal.descriptor()),
            Err(error) => {
                tracing::info!(database = self.name, %error, "no final checkpoint; the journal will be replayed");
                let _ = tokio::time::timeout(TICK, self.journal.flush(self.journal.pending().end)).await;
            }
        }
        // Idle sessions may keep this primary in memory.
        self.journal.close();
        let mut state = self.state.lock();
        (state.head.snapshot.guard, state.hold) = Default::default();
    }

    /// Expires sessions. Returns when the database is idle, or no longer attached to this node.
    async fn supervise(&self) {
        let (host, mut used) = (&self.databases.host, (0, tokio::time::Instant::now()));
        loop {
            tokio::time::sleep(TICK).await;
            // A checkpoint returns the space of the journal.
            let backlog = self.journal.backlog();
            if backlog > 0 && self.databases.storage.require_space(backlog).is_err() {
                self.wake.notify_one();
            }
            let is_ours = self.databases.is_writer(&self.name, self.id, &host.context().node);
            let mut backends = self.backends.lock();
            backends.retain(|_, backend| backend.expire(Arc::strong_count(&self.waiters) > 1));
            if !backends.is_empty() || used.0 != *self.versions.borrow() {
                used = (*self.versions.borrow(), tokio::time::Instant::now());
            }
            if !is_ours || used.1.elapsed() >= IDLE_TIMEOUT {
                return;
            }
        }
    }

    /// Returns false if the primary has stopped.
    async fn pause(&self, wait: impl Future) -> bool {
        self.stopped.run_until_cancelled(wait).await.is_some()
    }

    /// Returns whether `result` is a failure.
    fn report(&self, activity: &'static str, result: Result<(), Error>) -> bool {
        if let Err(error) = &result {
            tracing::warn!(database = self.name, %error, "cannot {activity} a database");
        }
        let mut problems = self.problems.lock();
        problems.remove(activity);
        problems.extend(result.err().map(|error| (activity, error)));
        problems.contains_key(activity)
    }

    async fn write_checkpoints(&self) {
        let usual = match self.name == METRICS {
            true => METRICS_CHECKPOINT_INTERVAL,
            false => CHECKPOINT_INTERVAL,
        };
        let mut interval = usual;
        while self.pause(tokio::time::timeout(interval, self.wake.notified())).await {
            let failed = self.report("checkpoint", self.checkpoint().await);
            interval = if failed { REVIEW_INTERVAL } else { usual };
            // Transactions during the checkpoint have asked for it again.
            if !self.is_behind(1) || failed {
                futures::FutureExt::now_or_never(self.wake.notified());
            }
        }
    }

    async fn review_journal(&self) {
        let mut interval = REVIEW_INTERVAL;
        while self.pause(tokio::time::sleep(scaled(interval))).await {
            if self.databases.successor().await.is_some() {
                tracing::info!(database = self.name, "handing a database over to another node");
                // A transaction that is writing may finish first.
                let _lock = tokio::time::timeout(REVIEW_BACKOFF, self.write_lock.lock()).await;
                self.stop();
                return;
            }
            let failed = self.report("add journal replicas to", self.replace_journal().await);
            interval = if failed { REVIEW_BACKOFF } else { REVIEW_INTERVAL };
        }
    }

    /// Moves to a new journal if that has better replicas.
    async fn replace_journal(&self) -> Result<(), Error> {
        let journals = &self.databases.journals;
        let new = journals.create_replacement(&self.databases.host, &self.name, &self.journal);
        let Some(new) = self.stopped.run_until_cancelled(new).await.transpose()?.flatten() else {
            return Ok(());
        };
        self.switch_journal(new).await
    }

    /// Writes a checkpoint, continues in a new journal, and removes the old one.
    pub async fn switch_journal(&self, new: Descriptor) -> Result<(), Error> {
        let journals = &self.databases.journals;
        // This first attempt may fail harmlessly, and leaves little for the one that holds writers back.
        let lock = async { self.checkpoint().await.and(self.lock().await) };
        let lock = self.stopped.run_until_cancelled(lock).await.unwrap_or_else(|| Err(self.moved()));
        let _lock = lock.inspect_err(|_| journals.remove(new.clone()))?;
        let old = self.journal.descriptor();
        // After a failed commit, either journal may become current.
        self.checkpoint_and(Then::Switch(new.clone())).await.inspect_err(|_| drop(self.stop()))?;
        tracing::info!(database = self.name, "replaced a database's journal");
        self.journal.switch(new);
        journals.remove(old);
        Ok(())
    }
}
