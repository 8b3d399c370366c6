//! The primary's part: it admits strings to the memtable, and journals merges.

use super::merge::{has_plain_schema, merge};
use super::{Entry, Memtable};
use crate::primary::Primary;
use crate::queue::WRITERS;
use crate::snapshot::{Content, Record, SCHEMA_COOKIE, Snapshot};
use crate::state::MemtablesEnabled;
use crate::{Databases, Error};
use bytes::Bytes;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_module::state::{EventKind, feature};
use tokio::time::Instant;

/// A merge of fewer keys costs more than the memtable has saved.
const SMALL_MERGE_KEYS: usize = 256;
/// After a request has forced a small merge, strings take the usual path for this long.
const PAUSE: Duration = Duration::from_millis(100);

/// Decides whether strings may enter the memtable. Its lock is held for every change of the memtable.
#[derive(Default)]
pub struct Admission {
    /// The last schema cookie that was checked, and whether that schema is plain.
    schema: Option<([u8; 4], bool)>,
    paused_until: Option<Instant>,
}

impl Databases {
    /// Whether every member can replay the records of a memtable. The event keeps older releases from joining.
    async fn enable_memtables(&self, name: &str) -> Result<bool, Error> {
        let required = feature(self.host.name(), MemtablesEnabled::KIND);
        if !self.host.cluster().members_lacking(&required).is_empty() {
            return Ok(false);
        }
        if !self.has_memtables.load(Ordering::Relaxed) {
            let state = self.host.state();
            if !state.read_local(&self.system)?.has_kind(MemtablesEnabled::KIND) {
                let mut transaction = state.transaction(&self.system);
                transaction.append(name, &MemtablesEnabled {})?;
                transaction.commit().await?;
            }
            self.has_memtables.store(true, Ordering::Relaxed);
        }
        Ok(true)
    }
}

impl Primary {
    /// Commits strings as one record, and returns the position to confirm. After `None` or an error, nothing has
    /// changed. `on_commit` gets the new version just before the commit.
    pub async fn append_strings(
        &self,
        entries: &[Entry],
        on_commit: impl FnOnce(u64),
    ) -> Result<Option<u64>, Error> {
        let fits = entries.iter().all(Entry::fits) && Memtable::default().has_room(entries);
        if entries.is_empty() || !fits || self.is_behind(2) {
            return Ok(None);
        }
        let Ok(_write_lock) = self.write_lock.try_lock() else {
            return Ok(None);
        };
        let mut admission = self.admission.lock().await;
        if admission.paused_until.is_some_and(|until| Instant::now() < until)
            || !self.has_plain_schema(&mut admission).await?
            || !self.databases.enable_memtables(&self.name).await?
        {
            return Ok(None);
        }
        if !self.state.lock().head.memtable.has_room(entries) {
            self.merge_locked(&mut admission).await?;
        }
        let (size, pages) = {
            let head = &self.state.lock().head;
            (head.snapshot.size, head.memtable.pages())
        };
        let mut record = Record::header(Content::Strings, self.now(), size);
        entries.iter().for_each(|entry| entry.encode(&mut record));
        // A merge is never refused, so its space is checked here. Near a limit, the usual path decides exactly.
        let pages = pages + 2 * entries.len() + record.len().div_ceil(stead_image::tree::PAGE_BYTES);
        let growth = pages * stead_image::tree::PAGE_BYTES;
        if self
            .databases
            .storage
            .require_space(self.space_for(pages))
            .is_err()
            || self.databases.check_quota(growth as u64).is_err()
        {
            return Ok(None);
        }
        on_commit(self.version() + 1);
        let mut state = self.state.lock();
        if self.stopped.is_cancelled() {
            return Ok(None);
        }
        let (sequence, record) = self.journal.append(&[&record]);
        // The decoded entries share the record's memory, instead of keeping the clients' buffers.
        let decoded = Record::decode(&record).map_or_else(|_| entries.to_vec(), |record| record.strings);
        state.head.memtable.insert(decoded);
        state.records.push(record);
        self.hold_space(&mut state);
        self.announce(&state);
        drop(state);
        self.databases
            .monitor
            .memtable_writes
            .inc_by(entries.len() as u64);
        self.request_checkpoint();
        Ok(Some(sequence + 1))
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
            self.merge_locked(&mut admission).await?;
            if head.memtable.entries.size() < SMALL_MERGE_KEYS {
                admission.paused_until = Some(Instant::now() + PAUSE);
            }
            Ok(())
        };
        Box::pin(merge).await
    }

    /// The latest state without a memtable, and the records that lead to it from the last checkpoint.
    pub async fn merged_state(&self) -> Result<(Snapshot, Vec<Bytes>), Error> {
        let mut admission = self.admission.lock().await;
        self.merge_locked(&mut admission).await?;
        let state = self.state.lock();
        Ok((state.head.snapshot.clone(), state.records.clone()))
    }

    /// No transaction is writing: it would have merged first, and strings need the write lock.
    async fn merge_locked(&self, _lock: &mut Admission) -> Result<(), Error> {
        let (head, last) = {
            let state = self.state.lock();
            (state.head.clone(), state.records.last().cloned())
        };
        let Some(last) = last.filter(|_| head.memtable.records > 0) else {
            return Ok(());
        };
        let tree = self.databases.storage.tree.clone();
        let encode = move || {
            let (size, pages) = merge(&tree, &head.snapshot, &head.memtable)?;
            // A merge changes no data, so it has the time of the last commit.
            let records = head
                .snapshot
                .encode_in_parts(&tree, Record::time(&last)?, size, &pages)?;
            Ok::<_, Error>((records, size, pages))
        };
        let (records, size, pages) = WRITERS.run(encode).await.inspect_err(|error| {
            tracing::error!(database = self.name, %error, "cannot merge Redis keys; the journal will be replayed");
            self.stop();
        })?;
        // This may follow `stop`, because the final checkpoint needs it.
        let mut state = self.state.lock();
        let memtable = std::mem::take(&mut state.head.memtable);
        state.head.version += memtable.records;
        state.head.snapshot.end += memtable.records + records.len() as u64 - 1;
        state.head.snapshot.advance(size, pages);
        for record in records {
            state.records.push(self.journal.append(&[&record]).1);
        }
        self.hold_space(&mut state);
        drop(state);
        self.databases.monitor.memtable_merges.inc();
        self.request_checkpoint();
        Ok(())
    }
}
