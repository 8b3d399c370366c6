//! Tracks a connection's activity, so that the sweep can close idle and stalled connections.
//!
//! Connections have no timers. Reads, writes and requests record timestamps, which the sweep checks once a second. The
//! phase changes by compare-and-swap, so a connection that has timed out never starts a request.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use stead_runtime::Clock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Between requests.
const IDLE: u8 = 0;
/// Part of a request head has arrived.
const HEAD: u8 = 1;
/// A request is in progress.
const BUSY: u8 = 2;
/// Given up by the sweep.
const CLOSING: u8 = 3;

/// The marks of one connection.
pub(super) struct Activity {
    clock: Clock,
    start: Instant,
    phase: AtomicU8,
    /// The start of the phase and the time of the last transfer, in milliseconds after `start`.
    since: AtomicU64,
    moved: AtomicU64,
    /// Whether a write waits for the client.
    writing: AtomicBool,
    /// Whether the end of a response is still in the write buffer. hyper drops a body before it sends the last frame.
    unflushed: AtomicBool,
    /// Set by a response that switches protocols.
    pub(super) upgrade: std::sync::OnceLock<super::Upgrade>,
}

/// The timeout of each phase.
#[derive(Clone, Copy)]
pub(super) struct Timeouts {
    pub(super) idle: Duration,
    pub(super) head: Duration,
    pub(super) stall: Duration,
}

impl Activity {
    pub(super) fn new(clock: Clock) -> Arc<Self> {
        let start = clock.instant();
        Arc::new(Self {
            clock,
            start,
            phase: AtomicU8::new(IDLE),
            since: AtomicU64::new(0),
            moved: AtomicU64::new(0),
            writing: AtomicBool::new(false),
            unflushed: AtomicBool::new(false),
            upgrade: Default::default(),
        })
    }

    fn now(&self) -> u64 {
        self.clock.instant().duration_since(self.start).as_millis() as u64
    }

    fn enter(&self, from: u8, to: u8) -> bool {
        let entered = self.phase.compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire).is_ok();
        if entered {
            self.since.store(self.now(), Ordering::Release);
        }
        entered
    }

    /// Records a read. Returns false if the connection has timed out.
    fn read(&self) -> bool {
        self.moved.store(self.now(), Ordering::Release);
        self.enter(IDLE, HEAD) || self.phase.load(Ordering::Acquire) != CLOSING
    }

    fn wrote(&self, waits: bool) {
        if !waits {
            self.moved.store(self.now(), Ordering::Release);
        }
        self.writing.store(waits, Ordering::Release);
    }

    /// Whether a write is blocked on the client.
    pub(super) fn is_writing(&self) -> bool {
        self.writing.load(Ordering::Acquire)
    }

    /// Records a complete request head. The response body must hold the returned guard.
    pub(super) fn request(self: &Arc<Self>) -> RequestGuard {
        if !self.enter(HEAD, BUSY) {
            self.enter(IDLE, BUSY);
        }
        RequestGuard(self.clone())
    }

    /// Whether the sweep is to end the connection: it has no request, or none that moves.
    pub(super) fn overdue(&self, timeouts: Timeouts) -> bool {
        let now = self.now();
        let past = |mark: &AtomicU64, bound: Duration| {
            now.saturating_sub(mark.load(Ordering::Acquire)) > bound.as_millis() as u64
        };
        let stalled = self.writing.load(Ordering::Acquire) && past(&self.moved, timeouts.stall);
        match self.phase.load(Ordering::Acquire) {
            IDLE | HEAD if self.unflushed.load(Ordering::Acquire) => stalled,
            IDLE => past(&self.since, timeouts.idle) && self.enter(IDLE, CLOSING),
            HEAD => past(&self.since, timeouts.head) && self.enter(HEAD, CLOSING),
            BUSY => stalled,
            _ => true,
        }
    }
}

/// Marks a request as in progress until it is dropped.
pub(super) struct RequestGuard(Arc<Activity>);

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.unflushed.store(true, Ordering::Release);
        self.0.enter(BUSY, IDLE);
    }
}

/// A connection that leaves marks.
pub(super) struct TrackedStream<T> {
    pub(super) inner: T,
    pub(super) activity: Arc<Activity>,
}

impl<T: AsyncRead + Unpin> AsyncRead for TrackedStream<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.inner).poll_read(cx, buf);
        if buf.filled().len() > before && !self.activity.read() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        polled
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for TrackedStream<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.activity.wrote(polled.is_pending());
        polled
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.activity.wrote(polled.is_pending());
        polled
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // hyper flushes only after it has emptied its own buffer, but TLS may still hold records.
        let polled = Pin::new(&mut self.inner).poll_flush(cx);
        self.activity.writing.store(polled.is_pending(), Ordering::Release);
        if polled.is_ready() {
            self.activity.unflushed.store(false, Ordering::Release);
        }
        polled
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
