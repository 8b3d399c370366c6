//! The I/O path of a volume that is attached to this node.

use crate::DETACHED;
use crate::overlay::{Extent, Overlay, relative};
use crate::service::block_failure;
use crate::state::Volume;
use crate::tree::{Link, PAGE_BYTES, Tree};
use bytes::Bytes;
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_journal::{JournalError, Writer};
use stead_module::{Failure, Host, codes};
use stead_runtime::Threads;
use stead_store_ceph::RbdImage;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// A checkpoint starts at this journal backlog.
pub const CHECKPOINT_BYTES: usize = 32 << 20;
/// Writes wait at this backlog.
const MAX_BACKLOG_BYTES: usize = 2 * CHECKPOINT_BYTES;
const RECORD_BYTES: usize = 1 << 20;
/// A request that stalls for this long ends the attachment, so that the client can try another node.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Reads may wait for peers, so they do not use the shared pool.
pub static READERS: Threads = Threads::new(16);

pub struct Disk {
    pub name: String,
    pub size: u64,
    pub write_back: bool,
    pub tree: Arc<Tree>,
    pub journal: Writer,
    /// Replaces the tree and the journal's records for a volume in Ceph.
    pub rbd: OnceLock<Arc<RbdImage>>,
    pub state: Mutex<State>,
    /// Wakes the checkpoint task.
    pub wake: Notify,
    /// Signals the end of a checkpoint attempt or of a pause.
    pub changed: watch::Sender<()>,
    /// Why the attachment has ended.
    stopped: watch::Sender<Option<Failure>>,
    host: Host,
}

#[derive(Default)]
pub struct State {
    pub root: Option<Link>,
    pub overlay: Overlay,
    /// Holds writes back while the journal is replaced.
    pub paused: bool,
    /// A snapshot or backup is waiting for a checkpoint of the records before this one.
    pub wanted: u64,
    /// The error of the last checkpoint.
    pub failure: Option<Failure>,
    /// Why a journal with too few replicas could not be replaced.
    pub degraded: Option<Failure>,
}

/// Reads a range of a tree with `changes` on top, which are ordered and within the range.
pub async fn read(
    tree: Arc<Tree>,
    root: Option<Link>,
    range: Range<u64>,
    changes: Vec<Extent>,
) -> Result<Bytes, Failure> {
    let base = range.start;
    let mut next = range.start;
    let mut gaps = Vec::new();
    let mut buffer = vec![0; (range.end - base) as usize];
    for extent in changes {
        gaps.push(next..extent.range.start);
        next = extent.range.end;
        if let Some(data) = extent.data {
            buffer[relative(&extent.range, base)].copy_from_slice(&data);
        }
    }
    gaps.push(next..range.end);
    gaps.retain(|gap| !gap.is_empty());
    if gaps.is_empty() || root.is_none() {
        return Ok(buffer.into());
    }
    let fill = move || {
        gaps.iter().try_for_each(|gap| tree.read(root, gap.start, &mut buffer[relative(gap, base)]))?;
        Ok(buffer.into())
    };
    READERS.run(fill).await.map_err(block_failure)
}

fn is_zero(data: &[u8]) -> bool {
    static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];
    data.chunks(PAGE_BYTES).all(|page| ZEROS.starts_with(page))
}

impl Disk {
    pub fn new(name: &str, volume: &Volume, host: Host, journal: Writer) -> Self {
        Self {
            name: name.to_owned(),
            size: volume.image.size,
            write_back: volume.write_back,
            tree: Arc::new(Tree::new(host.context().store.clone())),
            journal,
            rbd: OnceLock::new(),
            state: Mutex::new(State { root: volume.image.root, ..State::default() }),
            wake: Notify::new(),
            changed: watch::Sender::new(()),
            stopped: watch::Sender::new(None),
            host,
        }
    }

    /// Ends the attachment: all current and later requests fail. Returns their error.
    pub fn stop(&self, reason: &str) -> Failure {
        let failure = Failure::new(DETACHED, format!("volume {} was detached: {reason}", self.name));
        // With the state locked, so that no write is queued after the final checkpoint has started.
        let _state = self.state.lock();
        self.stopped.send_modify(|stopped| _ = stopped.get_or_insert_with(|| failure.clone()));
        self.wake.notify_one();
        failure
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.borrow().is_some()
    }

    pub async fn stopped(&self) -> Failure {
        let mut stopped = self.stopped.subscribe();
        let failure = stopped.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
        failure.expect("the sender outlives this borrow")
    }

    /// Runs a step that waits for other nodes, until it stalls or the attachment ends.
    async fn bounded<T>(&self, step: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::select! {
            biased;
            failure = self.stopped(), if self.is_stopped() => Err(failure),
            result = step => result,
            failure = self.stopped() => Err(failure),
            () = tokio::time::sleep(STALL_TIMEOUT) => Err(self.stop("a request timed out")),
        }
    }

    fn journal_failure(&self, error: JournalError) -> Failure {
        match error {
            JournalError::Sealed => self.stop("another node has taken over"),
            error => error.into(),
        }
    }

    /// Waits until no other node can be attached.
    pub async fn lease(&self) -> Result<(), Failure> {
        self.bounded(async { self.journal.lease().await.map_err(|error| self.journal_failure(error)) }).await
    }

    pub async fn read(&self, range: Range<u64>) -> Result<Bytes, Failure> {
        self.lease().await?;
        if let Some(image) = self.rbd.get().cloned() {
            let read = move |image: &RbdImage| image.read(range.start, (range.end - range.start) as usize);
            return crate::rbd::request(self, image, read).await.map(Bytes::from);
        }
        loop {
            let (root, changes) = {
                let state = self.state.lock();
                (state.root, state.overlay.within(range.clone()).collect())
            };
            let result = read(self.tree.clone(), root, range.clone(), changes).await;
            // GC may have freed the blocks of a root that a checkpoint has just replaced.
            if result.is_ok() || self.state.lock().root == root {
                return result;
            }
        }
    }

    /// Queues data, or zeros. Later reads see the change; [`Self::flush`] makes it durable.
    pub async fn write(&self, change: Extent) -> Result<(), Failure> {
        let Range { mut start, end } = change.range;
        let step = if change.data.is_some() { RECORD_BYTES as u64 } else { end - start };
        while start < end {
            let mut part = change.clip(&(start..start + step));
            if let Some(data) = &part.data {
                self.require_space(data.len()).await?;
            }
            // Databases fill each new log file with zeros, whose bytes need not be replicated.
            part.data = part.data.filter(|data| !is_zero(data));
            let mut changed = self.changed.subscribe();
            let deadline = Instant::now() + STALL_TIMEOUT;
            while !self.try_write(&part)? {
                // A slow checkpoint is backpressure; only a failing one is a stall.
                if Instant::now() > deadline && self.state.lock().failure.is_some() {
                    return Err(self.stop("its checkpoints keep failing"));
                }
                tokio::select! {
                    _ = changed.changed() => {}
                    failure = self.stopped() => return Err(failure),
                }
            }
            start += step;
        }
        Ok(())
    }

    async fn require_space(&self, bytes: usize) -> Result<(), Failure> {
        // The backlog needs space in the journal and again as blocks.
        let needed = || 2 * (self.journal.backlog() + bytes) as u64;
        if self.host.context().store.has_space_for(needed()) {
            return Ok(());
        }
        // A checkpoint empties the backlog, and releases the blocks that it overwrites.
        if self.state.lock().failure.is_none() {
            self.sync().await?;
        }
        if !self.host.context().store.has_space_for(needed()) {
            self.journal.wait_truncated().await;
        }
        match self.host.context().make_space(needed()).await {
            true => Ok(()),
            false => Err(Failure::new(codes::DISK_FULL, "the node's disk is full")),
        }
    }

    /// Returns false if the write must wait.
    fn try_write(&self, change: &Extent) -> Result<bool, Failure> {
        let data = change.data.as_deref().unwrap_or_default();
        let backlog = self.journal.backlog();
        let mut state = self.state.lock();
        if state.paused || self.is_stopped() {
            return Ok(false);
        }
        if backlog >= MAX_BACKLOG_BYTES {
            return state
                .failure
                .clone()
                .filter(|failure| failure.is(codes::DISK_FULL))
                .map_or(Ok(false), Err);
        }
        let (sequence, record) = self.journal.append(&[&change.header(), data]);
        state.overlay.insert(Extent::decode(sequence, &record).expect("the record was just encoded"));
        if backlog >= CHECKPOINT_BYTES {
            self.wake.notify_one();
        }
        Ok(true)
    }

    /// Waits until the records before `end` are durable.
    pub async fn flush(&self, end: u64) -> Result<(), Failure> {
        self.bounded(async {
            match self.journal.flush(end).await {
                // This node accepts only discards now, so the checkpoints cannot exhaust the reserve.
                Err(JournalError::Full) if self.is_full() => self.sync().await,
                result => result.map_err(|error| self.journal_failure(error)),
            }
        })
        .await
    }

    /// Whether the node's disk lacks the space for the backlog.
    pub fn is_full(&self) -> bool {
        !self.host.context().store.has_space_for(self.journal.backlog() as u64)
    }

    /// Waits for a checkpoint of all writes so far.
    pub async fn sync(&self) -> Result<(), Failure> {
        let mut changed = self.changed.subscribe();
        let end = self.journal.pending().end;
        {
            let mut state = self.state.lock();
            state.wanted = state.wanted.max(end);
        }
        self.wake.notify_one();
        while self.journal.pending().start < end {
            tokio::select! {
                _ = changed.changed() => self.state.lock().failure.clone().map_or(Ok(()), Err)?,
                failure = self.stopped() => return Err(failure),
            }
        }
        Ok(())
    }
}
