//! Appends records and replicates them with group commit.
//!
//! Records stay in memory until a checkpoint covers them, so a replica that was offline can catch up. Nothing is sent
//! before a flush asks for it. Each replica has one request in flight, so a busy journal cannot starve the others.

use crate::rpc::Operation;
use crate::{Descriptor, JournalError, Journals, frame};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Heartbeats per lease. The writer's lease also ends one heartbeat before the replicas', to allow for clock drift.
const HEARTBEATS: u32 = 6;

const RETRY: Duration = Duration::from_millis(250);

/// A remote replica that responded after the quorum waits this long, so that its next request and sync cover several
/// commits. If a faster replica then stalls, a commit is delayed by at most this time.
const SPARE_REPLICA_DELAY: Duration = Duration::from_millis(10);

const BATCH_BYTES: usize = 2 << 20;
/// Larger batches gain little from a delay, and their replica could fall behind.
const SMALL_BATCH_BYTES: usize = 256 << 10;
/// The least that a record adds to the backlog. This also bounds the number of records.
pub(crate) const MIN_RECORD_COST: usize = 4096;

/// The writing end of a journal. Dropping it stops replication and lets the lease expire.
pub struct Writer {
    shared: Arc<Shared>,
    senders: Mutex<Vec<AbortOnDropHandle<()>>>,
}

struct Shared {
    journals: Arc<Journals>,
    state: Mutex<State>,
    /// The highest end that a flush has asked for.
    requested: watch::Sender<u64>,
    progressed: watch::Sender<()>,
}

struct State {
    journal: Descriptor,
    /// The sequence number of the first frame.
    checkpoint: u64,
    frames: VecDeque<Bytes>,
    backlog: usize,
    replicas: Vec<Progress>,
    /// When replication to `journal` began.
    started: Instant,
}

#[derive(Clone, Default)]
struct Progress {
    /// The checkpoint that the last request carried.
    checkpoint: u64,
    end: u64,
    /// When the last request that renewed the lease was sent.
    renewed: Option<Instant>,
    error: Option<JournalError>,
}

impl State {
    fn end(&self) -> u64 {
        self.checkpoint + self.frames.len() as u64
    }

    fn count(&self, condition: impl Fn(&Progress) -> bool) -> usize {
        self.replicas.iter().filter(|replica| condition(replica)).count()
    }

    /// Fails if so many replicas report `error` that no write quorum is left.
    fn check(&self, error: JournalError) -> Result<(), JournalError> {
        match self.count(|replica| replica.error.as_ref() == Some(&error)) < self.journal.read_quorum() {
            true => Ok(()),
            false => Err(error),
        }
    }

    fn has_lease(&self, journals: &Journals) -> bool {
        let (now, lease) = (journals.now(), journals.lease);
        let valid =
            |replica: &Progress| replica.renewed.is_some_and(|at| now < at + lease - lease / HEARTBEATS);
        self.count(valid) >= self.journal.write_quorum()
    }

    /// The records before this one are durable.
    fn durable_end(&self) -> u64 {
        let ends = self.replicas.iter().map(|replica| replica.end);
        ends.filter(|end| self.count(|replica| replica.end >= *end) >= self.journal.write_quorum())
            .fold(self.checkpoint, u64::max)
    }

    /// The next request for a replica that ends at `end`.
    fn batch(&self, end: u64, requested: u64) -> (u64, Vec<Bytes>) {
        let (first, mut bytes) = (end.max(self.checkpoint), 0);
        let unsent = self.frames.iter().skip((first - self.checkpoint) as usize);
        let frames = unsent.take_while(|frame| {
            let fits = first < requested && bytes < BATCH_BYTES;
            bytes += frame.len();
            fits
        });
        (first, frames.cloned().collect())
    }
}

impl Writer {
    /// Starts writing a new journal at sequence number 0. Its descriptor must be committed.
    pub fn start(journals: Arc<Journals>, journal: Descriptor) -> Self {
        let state = State {
            journal: journal.clone(),
            checkpoint: 0,
            frames: VecDeque::new(),
            backlog: 0,
            replicas: Vec::new(),
            started: journals.now(),
        };
        let writer = Self {
            shared: Arc::new(Shared {
                journals,
                state: Mutex::new(state),
                requested: watch::Sender::new(0),
                progressed: watch::Sender::new(()),
            }),
            senders: Mutex::default(),
        };
        writer.switch(journal);
        writer
    }

    /// Continues in a new journal, whose descriptor was committed with a checkpoint of all records so far. Append
    /// nothing from that checkpoint until the outcome of the commit is known.
    pub fn switch(&self, journal: Descriptor) {
        let mut state = self.shared.state.lock();
        state.replicas = vec![Progress::default(); journal.replicas.len()];
        state.journal = journal.clone();
        state.started = self.shared.journals.now();
        drop(state);
        let senders = (0..journal.replicas.len()).map(|index| {
            let sender = self.shared.clone().replicate(journal.clone(), index);
            AbortOnDropHandle::new(self.shared.journals.tasks.spawn(TaskKind::Core, "journal-sender", sender))
        });
        *self.senders.lock() = senders.collect();
    }

    /// Stops replication, as dropping the writer does.
    pub fn close(&self) {
        self.senders.lock().clear();
    }

    /// The current journal.
    pub fn descriptor(&self) -> Descriptor {
        self.shared.state.lock().journal.clone()
    }

    /// Queues the concatenation of `parts` as one record, and returns its sequence number and bytes.
    ///
    /// # Panics
    /// If the record is empty or exceeds [`MAX_RECORD_BYTES`](crate::MAX_RECORD_BYTES).
    pub fn append(&self, parts: &[&[u8]]) -> (u64, Bytes) {
        let mut state = self.shared.state.lock();
        let sequence = state.end();
        let frame = frame::encode(sequence, parts);
        state.backlog += frame.len().max(MIN_RECORD_COST);
        state.frames.push_back(frame.clone());
        (sequence, frame.slice(frame::HEADER_BYTES..))
    }

    /// The sequence numbers of the records that no checkpoint covers.
    pub fn pending(&self) -> std::ops::Range<u64> {
        let state = self.shared.state.lock();
        state.checkpoint..state.end()
    }

    /// The memory that those records use, in bytes. The owner applies backpressure to limit it.
    pub fn backlog(&self) -> usize {
        self.shared.state.lock().backlog
    }

    /// Releases the records before `checkpoint`, once a committed checkpoint covers them.
    pub fn truncate(&self, checkpoint: u64) {
        let mut state = self.shared.state.lock();
        while state.checkpoint < checkpoint
            && let Some(frame) = state.frames.pop_front()
        {
            state.backlog -= frame.len().max(MIN_RECORD_COST);
            state.checkpoint += 1;
        }
        drop(state);
        self.shared.progressed.send_replace(());
    }

    /// Waits briefly for the replicas to free the disk space of truncated records. They do so at the next heartbeat.
    pub async fn wait_truncated(&self) {
        let all = self.wait(|state| Ok(state.count(|replica| replica.checkpoint < state.checkpoint) == 0));
        let _ = tokio::time::timeout(2 * self.shared.journals.lease / HEARTBEATS, all).await;
    }

    /// Waits until the records before `end` are durable. Waits indefinitely while a quorum is offline.
    pub async fn flush(&self, end: u64) -> Result<(), JournalError> {
        self.shared.requested.send_if_modified(|requested| {
            let raised = end > *requested;
            *requested = end.max(*requested);
            raised
        });
        self.wait(|state| {
            if end <= state.durable_end() {
                return Ok(true);
            }
            state.check(JournalError::Full).map(|()| false)
        })
        .await
    }

    /// Waits until the lease is valid. No other writer exists then, so the owner may serve a read.
    pub async fn lease(&self) -> Result<(), JournalError> {
        self.wait(|state| Ok(state.has_lease(&self.shared.journals))).await
    }

    /// The end of the durable records, if the lease is valid. A read of only those records need not wait.
    pub fn readable_end(&self) -> Option<u64> {
        let state = self.shared.state.lock();
        state.has_lease(&self.shared.journals).then(|| state.durable_end())
    }

    /// The replicas that have not responded for a whole lease, if the journal has no quorum without them.
    pub(crate) fn stalling_replicas(&self) -> Vec<NodeId> {
        let (state, journals) = (self.shared.state.lock(), &self.shared.journals);
        let now = journals.now();
        let is_silent = |replica: &Progress| now >= replica.renewed.unwrap_or(state.started) + journals.lease;
        let stalled = state.count(is_silent) >= state.journal.read_quorum();
        let replicas = state.journal.replicas.iter().zip(&state.replicas);
        replicas
            .filter(|(node, replica)| stalled && **node != journals.node && is_silent(replica))
            .map(|(node, _)| node.clone())
            .collect()
    }

    /// The number of replicas whose last request failed.
    pub fn failing_replicas(&self) -> usize {
        self.shared.state.lock().count(|replica| replica.error.is_some())
    }

    async fn wait(&self, done: impl Fn(&State) -> Result<bool, JournalError>) -> Result<(), JournalError> {
        let mut progressed = self.shared.progressed.subscribe();
        loop {
            {
                let state = self.shared.state.lock();
                if done(&state)? {
                    return Ok(());
                }
                state.check(JournalError::Sealed)?;
            }
            let _ = progressed.changed().await;
        }
    }
}

impl Shared {
    async fn replicate(self: Arc<Self>, journal: Descriptor, index: usize) {
        let (mut requested, mut progress) = (self.requested.subscribe(), Progress::default());
        loop {
            let wanted = *requested.borrow();
            let (checkpoint, (first, frames)) = {
                let state = self.state.lock();
                (state.checkpoint, state.batch(progress.end, wanted))
            };
            let frames = match &frames[..] {
                [only] => only.clone(),
                frames => frames.concat().into(),
            };
            let may_delay = journal.replicas[index] != self.journals.node
                && (1..SMALL_BATCH_BYTES).contains(&frames.len());
            let (sent, append) = (self.journals.now(), Operation::Append { first, frames, checkpoint });
            let outcome = self.journals.request(&journal.replicas[index], &journal.id, append).await;
            if matches!(outcome, Ok(_) | Err(JournalError::Full)) {
                progress.renewed = Some(sent);
            }
            progress.checkpoint = checkpoint;
            let was_healthy = progress.error.is_none();
            progress.error = outcome.map(|response| progress.end = response.end).err();
            let was_spare = {
                let mut state = self.state.lock();
                if state.journal.id != journal.id {
                    return;
                }
                let durable_end = state.durable_end();
                state.replicas[index] = progress.clone();
                progress.end <= durable_end
            };
            self.progressed.send_replace(());
            if let Some(error) = &progress.error {
                if was_healthy {
                    tracing::warn!(journal = journal.id, node = %journal.replicas[index], %error, "cannot append to a journal replica");
                }
                tokio::time::sleep(RETRY).await;
            } else {
                let behind = async {
                    if was_spare && may_delay {
                        tokio::time::sleep(SPARE_REPLICA_DELAY).await;
                    }
                    requested.wait_for(|requested| *requested > progress.end).await.map(drop)
                };
                let _ = tokio::time::timeout(self.journals.lease / HEARTBEATS, behind).await;
            }
        }
    }
}
