//! The primary's part: it admits strings to the memtable, and journals merges.

use super::merge::{Merged, has_plain_schema, merge};
use super::{Entry, Memtable};
use crate::Error;
use crate::primary::Primary;
use crate::queue::WRITERS;
use crate::snapshot::{Content, PAGE, Record, SCHEMA_COOKIE, Snapshot};
use bytes::Bytes;
use std::time::Duration;
use stead_runtime::TaskKind;
use tokio::sync::MutexGuard;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// A merge of fewer keys costs more than the memtable has saved.
const SMALL_MERGE_KEYS: usize = 256;
/// After so many small merges in a row, strings take the usual path for a [`PAUSE`].
const MAX_SMALL_MERGES: u32 = 3;
const PAUSE: Duration = Duration::from_millis(100);
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// Decides whether strings may enter the memtable.
#[derive(Default)]
pub struct Admission {
    /// The last schema cookie that was checked, and whether that schema is plain.
    schema: Option<([u8; 4], bool)>,
    small_merges: u32,
    paused_until: Option<Instant>,
    running: Option<Running>,
}

/// A merge in progress. It only computes; the next owner of the admission lock journals its result.
struct Running {
    task: JoinHandle<Result<Merged, Error>>,
    /// The strings that have arrived since its start. The head's memtable has them too.
    later: Memtable,
}

impl Primary {
    /// Commits strings as one record, and returns the position to confirm. After `None`, nothing has changed.
    /// `on_commit` gets the new version just before the commit.
    pub async fn append_strings(&self, entries: &[Entry], on_commit: impl FnOnce(u64)) -> Option<u64> {
        let fits = entries.iter().all(Entry::fits) && Memtable::default().has_room(entries);
        if entries.is_empty() || !fits || self.is_behind(2) {
            return None;
        }
        let mut admission = self.admission.lock().await;
        let _write_lock = self.admit(&mut admission, entries).await.unwrap_or_else(|error| {
            tracing::warn!(database = self.name, %error, "cannot use the memtable; will retry");
            admission.paused_until = Some(Instant::now() + FAILURE_PAUSE);
            None
        })?;
        let mut record = Record::header(Content::Strings, self.now(), self.head().snapshot.size);
        entries.iter().for_each(|entry| entry.encode(&mut record));
        on_commit(self.version() + 1);
        let mut state = self.state.lock();
        if self.stopped.is_cancelled() {
            return None;
        }
        self.seal(&mut state);
        let (sequence, record) = self.journal.append(&[&record]);
        // The decoded entries share the record's memory, instead of keeping the clients' buffers.
        let decoded = Record::decode(&record).map_or_else(|_| entries.to_vec(), |record| record.strings);
        let later = admission.running.as_mut().map(|running| &mut running.later);
        for memtable in later.into_iter().chain([&mut state.head.memtable]) {
            memtable.insert(&decoded);
            memtable.end = sequence + 1;
        }
        state.records.push(record);
        self.hold_space(&mut state);
        self.announce(&state);
        drop(state);
        self.databases.monitor.memtable_writes.inc_by(entries.len() as u64);
        self.request_checkpoint();
        Some(sequence + 1)
    }

    /// Returns the write lock if the memtable may take the entries now.
    async fn admit(
        &self,
        admission: &mut Admission,
        entries: &[Entry],
    ) -> Result<Option<MutexGuard<'_, ()>>, Error> {
        if admission.paused_until.is_some_and(|until| Instant::now() < until) {
            return Ok(None);
        }
        self.make_room(admission, entries).await?;
        // Waiting could deadlock, because the owner of the write lock may need a merge.
        let Ok(write_lock) = self.write_lock.try_lock() else {
            return Ok(None);
        };
        // A merge is never refused, so its space is checked here. Near a limit, the usual path decides exactly.
        let pages = self.state.lock().head.memtable.pages_with(entries);
        let has_space = self.databases.storage.require_space(self.space_for(pages)).is_ok()
            && self.databases.check_quota(pages as u64 * PAGE).is_ok();
        let is_admitted = has_space && self.has_plain_schema(admission).await?;
        Ok(is_admitted.then_some(write_lock))
    }

    /// Starts a merge if the memtable is full. Waits for it only if the strings after it fill another.
    async fn make_room(&self, admission: &mut Admission, entries: &[Entry]) -> Result<(), Error> {
        if let Some(running) = &admission.running
            && (running.task.is_finished() || !running.later.has_room(entries))
        {
            self.finish_merge(admission).await?;
        }
        if admission.running.is_none() && !self.state.lock().head.memtable.has_room(entries) {
            admission.running = Some(self.start_merge());
            admission.small_merges = 0;
        }
        Ok(())
    }

    async fn has_plain_schema(&self, admission: &mut Admission) -> Result<bool, Error> {
        let (tree, snapshot) = (self.databases.storage.tree.clone(), self.head().snapshot);
        let mut cookie = [0; 4];
        if snapshot.read_cached(&tree, SCHEMA_COOKIE, &mut cookie).is_some()
            && let Some((checked, is_plain)) = admission.schema
            && checked == cookie
        {
            return Ok(is_plain);
        }
        let check = move || {
            snapshot.read(&tree, SCHEMA_COOKIE, &mut cookie)?;
            Ok::<_, Error>((cookie, has_plain_schema(&tree, &snapshot)?))
        };
        Ok(admission.schema.insert(WRITERS.run(check).await?).1)
    }

    /// Moves the strings that were committed so far into pages. It is cancel-safe.
    pub async fn merge(&self) -> Result<(), Error> {
        let wanted = {
            let head = &self.state.lock().head;
            if head.memtable.records == 0 {
                return Ok(());
            }
            head.latest().version
        };
        let merge = async {
            let mut admission = self.admission.lock().await;
            let head = self.head();
            if head.version >= wanted {
                return Ok(());
            }
            let is_small = head.memtable.keys() < SMALL_MERGE_KEYS;
            while self.head().version < wanted {
                self.finish_merge(&mut admission).await?;
            }
            admission.small_merges = if is_small { admission.small_merges.saturating_add(1) } else { 0 };
            if admission.small_merges >= MAX_SMALL_MERGES {
                admission.paused_until = Some(Instant::now() + PAUSE);
            }
            Ok(())
        };
        Box::pin(merge).await
    }

    /// The latest state without a memtable, and the records that lead to it from the last checkpoint.
    pub async fn merged_state(&self) -> Result<(Snapshot, Vec<Bytes>), Error> {
        let mut admission = self.admission.lock().await;
        while self.head().memtable.records > 0 {
            self.finish_merge(&mut admission).await?;
        }
        let mut state = self.state.lock();
        self.seal(&mut state);
        Ok((state.head.snapshot.clone(), state.records.clone()))
    }

    /// The pages cannot change meanwhile, because a transaction first waits for an empty memtable.
    fn start_merge(&self) -> Running {
        let (tree, head) = (self.databases.storage.tree.clone(), self.head());
        let merge = async move { WRITERS.run(move || merge(&tree, &head.snapshot, &head.memtable)).await };
        Running {
            task: self.databases.host.tasks().spawn(TaskKind::Connection, "database-merge", merge),
            later: Memtable::default(),
        }
    }

    /// Completes the running merge, or a new one. It may follow [`Self::stop`], because the final checkpoint needs it.
    async fn finish_merge(&self, admission: &mut Admission) -> Result<(), Error> {
        let running = admission.running.get_or_insert_with(|| self.start_merge());
        let result = (&mut running.task).await;
        let later = std::mem::take(&mut running.later);
        admission.running = None;
        let merged = result.map_err(Error::internal).flatten().inspect_err(|error| {
            tracing::error!(database = self.name, %error, "cannot merge Redis keys; the journal will be replayed");
            self.stop();
        })?;
        let mut state = self.state.lock();
        // A merge changes no data, so it has the time of the last commit.
        let time = state.records.last().map_or_else(|| Ok(self.now()), Record::time)?;
        for record in merged.records(time) {
            let (sequence, record) = self.journal.append(&[&record]);
            state.records.push(record);
            state.head.snapshot.end = sequence;
        }
        state.head.snapshot.advance(merged.size, merged.pages);
        state.head.version += merged.included;
        state.head.memtable = later;
        self.hold_space(&mut state);
        drop(state);
        self.databases.monitor.memtable_merges.inc();
        self.request_checkpoint();
        Ok(())
    }
}
