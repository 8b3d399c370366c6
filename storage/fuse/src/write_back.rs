//! Commits the buffer of a write-back mount, and reports the changes that the node refuses.
//!
//! One flush runs at a time. It sends the tree level by level, so the entries of a level are independent and their
//! requests can overlap. Changes to directories go last, because a new entry changes its directory's mtime.

mod refusals;

use crate::buffer::Selection;
use crate::mount::{Mount, Result, errno};
use fuser::{Errno, INodeNo};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use refusals::{Block, rescue};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_cli::output;
use stead_files::wire::{Description, MAX_BATCH_ENTRIES, Request};
use stead_files::{Change, Error, ErrorKind, Kind, MAX_NAME_BYTES, Node};
use stead_runtime::Rng;
use tokio::sync::Notify;

const POLL: Duration = Duration::from_millis(100);
/// Stays below 1 MiB, the default limit of proxies on request bodies.
const MAX_REQUEST_BYTES: usize = 1000 << 10;
const PARALLEL_REQUESTS: usize = 3;
/// A batch is sent again this often before an I/O error of the node counts as a refusal.
const IO_ERROR_RETRIES: u32 = 5;
const IO_ERROR_DELAY: Duration = Duration::from_secs(2);
const CONFLICT_MARK: &str = ".conflict-";

#[derive(Default)]
pub struct WriteBack {
    /// Signalled after each buffered change.
    pub changed: Notify,
    flushing: tokio::sync::Mutex<()>,
    refusals: Mutex<Refusals>,
    /// Whether the quotas and the disk leave ample room in a directory, and when to ask again.
    has_room: Mutex<HashMap<INodeNo, (bool, Instant)>>,
}

#[derive(Default)]
struct Refusals {
    /// The first refusal that lost a file. It is never cleared, because any process can sync a directory.
    loss: Option<Errno>,
    /// The first refusal since the last `fsync` of a directory.
    unreported: Option<Errno>,
    block: Option<Block>,
    count: usize,
}

impl Mount {
    /// Commits changes in the background, for as long as the mount lives.
    pub async fn write_back(self: Arc<Self>) {
        loop {
            if self.buffer.lock().is_empty() {
                self.writer.changed.notified().await;
            }
            tokio::time::sleep(POLL).await;
            if self.buffer.lock().is_due(self.clock.instant()) {
                // After an outage the changes are still buffered.
                let _ = self.flush_buffer(false).await;
            }
        }
    }

    /// Waits until the node has committed or refused every change made so far. Fails if it stays unavailable.
    pub async fn barrier(&self) -> Result<()> {
        if self.buffer.lock().is_empty() {
            return Ok(());
        }
        self.flush_buffer(true).await
    }

    /// The node's name for an inode, which is committed first if necessary.
    pub async fn settle(&self, number: INodeNo) -> Result<Node> {
        if self.is_buffered(number) {
            self.barrier().await?;
        }
        Ok(self.node(number))
    }

    pub fn is_buffered(&self, number: INodeNo) -> bool {
        self.buffer.lock().get(number).is_some()
    }

    /// Waits for memory before a change is buffered.
    pub async fn reserve(&self) -> Result<()> {
        self.writer.changed.notify_one();
        if self.buffer.lock().is_full() {
            self.barrier().await?;
        }
        Ok(())
    }

    /// Handles `fsync` of a directory. It fails if a file was ever lost, or another change was refused since the last one.
    pub async fn sync_directory(&self) -> Result<()> {
        self.barrier().await?;
        let mut refusals = self.writer.refusals.lock();
        refusals.unreported.take().or(refusals.loss).map_or(Ok(()), Err)
    }

    /// Stops buffering and commits the rest. Returns the number of changes in the mount's life that were not saved as made.
    pub async fn finish_write_back(&self) -> usize {
        self.buffer.lock().is_enabled = false;
        let _ = self.barrier().await;
        self.buffer.lock().len() + self.writer.refusals.lock().count
    }

    async fn flush_buffer(&self, is_barrier: bool) -> Result<()> {
        let _only_flush = self.writer.flushing.lock().await;
        let selection = match is_barrier {
            true => Selection::All,
            false => Selection::Due(self.clock.instant()),
        };
        let selected = self.buffer.lock().select(selection);
        loop {
            let level = self.buffer.lock().next_level(&selected);
            if level.is_empty() {
                break;
            }
            self.create_level(level).await?;
        }
        let deferred = self.buffer.lock().select_deferred(selection);
        for changes in deferred.chunks(MAX_BATCH_ENTRIES) {
            self.set_all(changes).await?;
        }
        Ok(())
    }

    /// After a failure, it only waits for the requests that are in flight.
    async fn create_level(&self, mut level: BTreeSet<INodeNo>) -> Result<()> {
        let (mut requests, mut result) = (FuturesUnordered::new(), Ok(()));
        loop {
            while result.is_ok()
                && requests.len() < PARALLEL_REQUESTS
                && let Some((numbers, request)) = self.next_batch(&mut level)
            {
                requests.push(self.create_all(numbers, request));
            }
            match requests.next().await {
                Some(next) => result = result.and(next),
                None => return result,
            }
        }
    }

    /// Takes as many frozen entries as fit one request.
    fn next_batch(&self, level: &mut BTreeSet<INodeNo>) -> Option<(Vec<INodeNo>, Request)> {
        let (buffer, mut numbers, mut entries, mut total) = (self.buffer.lock(), Vec::new(), Vec::new(), 0);
        while let Some(&number) = level.first().filter(|_| entries.len() < MAX_BATCH_ENTRIES) {
            if let Some(entry) = buffer.get(number) {
                let (new, bytes) = entry.to_request(self.token(number));
                total += bytes;
                if total > MAX_REQUEST_BYTES {
                    break;
                }
                numbers.push(number);
                entries.push((self.node(entry.parent), entry.name.clone(), new));
            }
            level.pop_first();
        }
        (!numbers.is_empty()).then_some((numbers, Request::CreateAll(entries)))
    }

    /// Lets the node recognize an entry that is sent again. Consecutive values compress well in the log.
    fn token(&self, number: INodeNo) -> u64 {
        self.session.wrapping_add(number.0)
    }

    /// Returns one result for each change. After an error it is unknown which were committed.
    async fn send_batch<T: serde::de::DeserializeOwned>(
        &self,
        request: &Request,
        count: usize,
    ) -> Result<Vec<stead_files::Result<T>>> {
        let mut response = self.retrying::<Vec<stead_files::Result<T>>>(request).await;
        for _ in 0..IO_ERROR_RETRIES {
            let is_io = |error: &Error| error.kind == ErrorKind::Io;
            let any_io = |results: &Vec<stead_files::Result<T>>| {
                results.iter().any(|one| one.as_ref().is_err_and(is_io))
            };
            if !response.as_ref().map_or_else(is_io, any_io) {
                break;
            }
            tokio::time::sleep(IO_ERROR_DELAY).await;
            response = self.retrying(request).await;
        }
        match response {
            Ok(results) if results.len() == count => Ok(results),
            Ok(_) => Err(self.report(ErrorKind::Io.with("the node's response to a batch is incomplete"))),
            Err(error) if error.kind == ErrorKind::Unavailable => Err(self.report(error)),
            Err(error) => Ok((0..count).map(|_| Err(error.clone())).collect()),
        }
    }

    async fn create_all(&self, numbers: Vec<INodeNo>, request: Request) -> Result<()> {
        let results = self.send_batch::<Description>(&request, numbers.len()).await?;
        let now = self.clock.instant();
        for (number, result) in numbers.into_iter().zip(results) {
            match result {
                Ok(description) => self.committed(number, &description, now),
                Err(error) => self.refused(number, &error).await,
            }
        }
        Ok(())
    }

    fn committed(&self, number: INodeNo, description: &Description, now: Instant) {
        let Some(entry) = self.buffer.lock().committed(number) else {
            return;
        };
        let (stat, parent) = (&description.stat, self.node(entry.parent));
        self.alias(number, stat.node);
        let widened = stat.mode.unwrap_or(0o755) & !entry.stat.mode.unwrap_or(0o777) & 0o077;
        if stat.kind == Kind::Directory && stat.token != Some(self.token(number)) && widened != 0 {
            let cause = format!("the mode of {:?}: another client created the directory first", entry.name);
            self.record_refusal(&ErrorKind::Exists.with(cause), "", 1);
        }
        let mut cache = self.cache.lock();
        cache.learn(description, now);
        cache.learn_name(parent, &entry.name, Some(stat.node), now);
        cache.stats.invalidate(parent, now);
        // A directory with another token is another client's, and may have entries.
        if stat.kind == Kind::Directory && stat.token == Some(self.token(number)) {
            cache.listed(stat.node, now, true);
        }
    }

    /// Drops a refused entry and everything below it. Returns their numbers, and the end of the error message.
    async fn lose(&self, number: INodeNo, errno: Errno) -> (Vec<INodeNo>, String) {
        self.writer.refusals.lock().loss.get_or_insert(errno);
        self.writer.refusals.lock().block = Some(Block { errno, until: None });
        // The entries stay in the buffer meanwhile, so that barriers and the mount's exit wait for the copy.
        let files = self.buffer.lock().freeze_contents(number);
        let mut outcome = rescue(files).await;
        let dropped = self.buffer.lock().discard(number);
        if dropped.len() > 1 {
            outcome = format!("; the {} entries below it are refused too{outcome}", dropped.len() - 1);
        }
        (dropped, outcome)
    }

    async fn refused(&self, number: INodeNo, error: &Error) {
        let place = self.buffer.lock().get(number).map(|entry| (entry.parent, entry.name.clone()));
        let Some((parent, name)) = place else { return };
        let (numbers, outcome) = match conflict_name(&name).filter(|_| error.kind == ErrorKind::Exists) {
            Some(other) => {
                let outcome = format!("; saving it as {other:?}");
                self.buffer.lock().divert(number, other, self.now());
                (vec![number], outcome)
            }
            None => self.lose(number, Errno::from_i32(errno(error.kind))).await,
        };
        let errno = self.record_refusal(error, &outcome, numbers.len());
        for number in numbers {
            self.fail_handles(number, errno);
        }
        self.cache.lock().learn_name(self.node(parent), &name, None, self.clock.instant());
        self.forget_name(parent, &name);
    }

    fn record_refusal(&self, error: &Error, outcome: &str, count: usize) -> Errno {
        output::notice(format_args!("error: cannot save {error}{outcome}"));
        let (errno, mut refusals) = (Errno::from_i32(errno(error.kind)), self.writer.refusals.lock());
        refusals.unreported.get_or_insert(errno);
        refusals.count += count;
        errno
    }

    async fn set_all(&self, changes: &[(INodeNo, Change)]) -> Result<()> {
        let nodes = changes.iter().map(|(number, change)| (self.node(*number), change.clone()));
        let request = Request::SetAll(nodes.collect());
        let results = self.send_batch::<()>(&request, changes.len()).await?;
        let now = self.clock.instant();
        for ((number, change), result) in changes.iter().zip(results) {
            self.buffer.lock().deferred_sent(*number, change, now);
            self.cache.lock().stats.invalidate(self.node(*number), now);
            // A directory that another client has removed needs no attributes.
            if let Some(error) = result.err().filter(|error| error.kind != ErrorKind::Stale) {
                self.record_refusal(&error, "", 1);
            }
        }
        Ok(())
    }
}

/// Another name for an entry whose own is taken.
fn conflict_name(name: &str) -> Option<String> {
    let suffix = format!("{CONFLICT_MARK}{}", hex::encode(Rng::system().bytes::<4>()));
    let end = (0..=name.len().min(MAX_NAME_BYTES - suffix.len())).rfind(|end| name.is_char_boundary(*end))?;
    Some(format!("{}{suffix}", &name[..end]))
}
