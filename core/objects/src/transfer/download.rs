//! Streams blocks to a client within the budget: with read-ahead while memory is plentiful, on demand otherwise.

use super::spool::Spool;
use super::{Budget, FRAME_BYTES, Lease, leased};
use crate::ObjectError;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, TryStreamExt};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use stead_runtime::{TaskKind, Tasks};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

/// Batches that are read before the client asks for them.
const READ_AHEAD: u64 = 2;
/// A download counts as fast after this many batches, which is more than socket buffers absorb.
const FAST_AFTER_BATCHES: u64 = 6;
/// A fast download asks for the next batch within this time.
const FAST_INTERVAL: Duration = Duration::from_millis(500);
/// Frames from a temporary file are small, because a stalled connection holds one more than its write buffer fits.
const SPOOL_FRAME_BYTES: usize = FRAME_BYTES / 2;

/// About one block of a response.
pub struct Batch {
    /// The bytes, in order.
    pub pieces: Vec<Bytes>,
    /// The memory that the pieces keep allocated. A slice keeps its whole block.
    pub memory: usize,
    /// The work lease under which they were read.
    pub work: Lease,
}

type Frames = Result<Vec<Bytes>, ObjectError>;

/// Moves batches out of the work pool, into the client pool or a temporary file.
struct Producer {
    budget: Budget,
    source: BoxStream<'static, Result<Batch, ObjectError>>,
    spool: Option<Spool>,
    batches: u64,
    last_batch: Instant,
}

impl Producer {
    /// The next frames; none at the end.
    async fn next(&mut self) -> Frames {
        if let Some(spool) = self.spool.take() {
            return self.read_spool(spool).await;
        }
        let is_fast = self.batches >= FAST_AFTER_BATCHES && self.last_batch.elapsed() < FAST_INTERVAL;
        let Some(Batch { pieces, memory, work }) = self.source.try_next().await? else {
            return Ok(Vec::new());
        };
        self.batches += 1;
        self.last_batch = Instant::now();
        let length = pieces.iter().map(Bytes::len).sum();
        if length <= FRAME_BYTES {
            return Ok(vec![pieces.concat().into()]);
        }
        let fast_pool = || is_fast.then(|| self.budget.0.fast.try_acquire(memory))?;
        let lease = match self.budget.0.client.try_acquire(memory).or_else(fast_pool) {
            Some(lease) => lease,
            None => match write_spool(&self.budget, pieces.clone(), length).await {
                Ok(spool) => {
                    drop((pieces, work));
                    return self.read_spool(spool).await;
                }
                // Reads must keep working on a full disk.
                Err(error) => {
                    tracing::warn!(%error, "cannot spool a download; waiting for memory");
                    self.budget.wait_for_client_pool(memory).await?
                }
            },
        };
        let lease = Arc::new(lease);
        Ok(pieces.into_iter().map(|piece| leased(piece, lease.clone())).collect())
    }

    async fn read_spool(&mut self, mut spool: Spool) -> Frames {
        let frame = spool.read(SPOOL_FRAME_BYTES).await?;
        self.spool = (spool.remaining() > 0).then_some(spool);
        Ok(vec![frame.into()])
    }

    async fn run(mut self, out: &mpsc::Sender<Frames>, mut requested: watch::Receiver<u64>) {
        for sent in 0_u64.. {
            let budget = &self.budget;
            let is_due =
                |&count: &u64| sent < count || (sent < count + READ_AHEAD && budget.allows_read_ahead());
            if requested.wait_for(is_due).await.is_err() {
                return;
            }
            let frames = self.next().await;
            let failed = frames.is_err();
            if frames.as_ref().is_ok_and(Vec::is_empty) || out.send(frames).await.is_err() || failed {
                return;
            }
        }
    }
}

async fn write_spool(budget: &Budget, pieces: Vec<Bytes>, length: usize) -> Result<Spool, ObjectError> {
    let mut spool = Spool::create(budget, length).await?;
    spool.write(pieces).await?;
    Ok(spool)
}

/// The consumer's end of a running [`Producer`].
struct Feed {
    frames: mpsc::Receiver<Frames>,
    requested: watch::Sender<u64>,
    received: u64,
}

/// The bytes of a response. Fails if their length differs from the announced one.
#[derive(Default)]
pub struct Download {
    remaining: Option<u64>,
    ready: VecDeque<Bytes>,
    feed: Option<Feed>,
}

impl Download {
    /// Bytes that are already in memory, outside the budget.
    pub fn of(bytes: Bytes) -> Self {
        Self {
            remaining: Some(bytes.len() as u64),
            ready: VecDeque::from_iter((!bytes.is_empty()).then_some(bytes)),
            feed: None,
        }
    }

    /// Reads the first batch, so that an error there can still become a status, and continues in a task.
    pub async fn start(
        source: BoxStream<'static, Result<Batch, ObjectError>>,
        length: Option<u64>,
        budget: &Budget,
        tasks: &Tasks,
    ) -> Result<Self, ObjectError> {
        let mut producer = Producer {
            budget: budget.clone(),
            source: source.fuse().boxed(),
            spool: None,
            batches: 0,
            last_batch: Instant::now(),
        };
        let ready = producer.next().await?;
        let first: u64 = ready.iter().map(|frame| frame.len() as u64).sum();
        let feed = length.is_none_or(|length| first < length).then(|| {
            let (out, frames) = mpsc::channel(READ_AHEAD as usize);
            let (requested, demand) = watch::channel(0);
            tasks.spawn(TaskKind::Connection, "read-ahead", async move {
                tokio::select! {
                    () = producer.run(&out, demand) => {}
                    () = out.closed() => {}
                }
            });
            Feed { frames, requested, received: 0 }
        });
        Ok(Self { remaining: length, ready: ready.into(), feed })
    }

    /// The number of remaining bytes, if the length is known.
    pub fn remaining(&self) -> Option<u64> {
        self.remaining
    }

    /// Whether all frames were taken.
    pub fn is_finished(&self) -> bool {
        self.ready.is_empty() && (self.feed.is_none() || self.remaining == Some(0))
    }

    /// The next frame, if it is in memory.
    pub fn peek(&self) -> Option<&Bytes> {
        self.ready.front()
    }

    /// Takes everything, if it is a single frame in memory.
    pub fn take_whole(&mut self) -> Option<Bytes> {
        (self.feed.is_none() && self.ready.len() <= 1).then(|| {
            self.remaining = Some(0);
            self.ready.pop_front().unwrap_or_default()
        })
    }

    /// Polls for a frame of at most `max` bytes.
    pub fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
        max: usize,
    ) -> Poll<Option<Result<Bytes, ObjectError>>> {
        loop {
            if let Some(mut frame) = self.ready.pop_front() {
                if self.remaining.is_some_and(|left| left < frame.len() as u64) {
                    return self.fail(ObjectError::Damaged("the file's tree is too long".into()));
                }
                if frame.len() > max {
                    self.ready.push_front(frame.split_off(max));
                }
                self.remaining = self.remaining.map(|left| left - frame.len() as u64);
                return Poll::Ready(Some(Ok(frame)));
            }
            let Some(feed) = &mut self.feed else {
                return Poll::Ready(None);
            };
            let next = feed.received + 1;
            feed.requested.send_if_modified(|count| std::mem::replace(count, next) != next);
            match ready!(feed.frames.poll_recv(cx)) {
                Some(Ok(frames)) => (feed.received, self.ready) = (next, frames.into()),
                Some(Err(error)) => return self.fail(error),
                None if self.remaining.is_some_and(|left| left > 0) => {
                    return self.fail(ObjectError::Damaged("the file's tree is too short".into()));
                }
                None => self.feed = None,
            }
        }
    }

    fn fail(&mut self, error: ObjectError) -> Poll<Option<Result<Bytes, ObjectError>>> {
        *self = Self::of(Bytes::new());
        Poll::Ready(Some(Err(error)))
    }
}

impl Stream for Download {
    type Item = Result<Bytes, ObjectError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_frame(cx, usize::MAX)
    }
}
